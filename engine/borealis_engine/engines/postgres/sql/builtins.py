"""Creates Borealis's own SQL functions in each database, and grants those of PostgreSQL that a DBA needs.

Borealis's functions are in pg_catalog, so every search path finds them, no user can replace them, and pg_dump omits
them. They have the default privileges, because pg_dump would copy a GRANT on them.
"""

import logging
from functools import partial
from typing import Final

import psycopg
from psycopg import sql

from borealis_engine.contract.names import DBA
from borealis_engine.engines.postgres.settings import STANDBY_NAME, TOPOLOGY
from borealis_engine.engines.postgres.sql.dba_role import grant_functions
from borealis_engine.engines.postgres.sql.session import OWN_AGAIN, Session, SqlAddress, rows, session
from borealis_engine.engines.postgres.sql.transaction_ids import with_transaction_id
from borealis_engine.service.host.errors import ServerDied

log = logging.getLogger(__name__)
_INSTANCE, _WRITER, _READERS = (f"nullif(current_setting('{name}', true), '')" for name in TOPOLOGY)
# A new writer reports itself immediately. The operator notifies the other instances a moment later
_REPLICA_STATUS: Final = f"""
    with known as (select case when pg_is_in_recovery() then nullif({_WRITER}, {_INSTANCE}) else {_INSTANCE} end writer)
    select name, case when name = writer then 'MASTER_SESSION_ID' else name end, null::real, null::real, now()
    from known, (select distinct unnest(array[{_INSTANCE}, {_WRITER}] || string_to_array({_READERS}, ',')) name) names
    where name is not null order by 1
"""
_FOR_DRIVERS: Final = {  # name and what follows it, and the body
    ("aurora_db_instance_identifier", "() returns text language sql stable"): f"select {_INSTANCE}",
    (
        "aurora_replica_status",
        """(out server_id text, out session_id text, out cpu real, out replica_lag_in_msec real,
        out last_update_timestamp timestamptz) returns setof record language sql stable rows 16""",
    ): _REPLICA_STATUS,
}
_PUBLISH: Final = ("borealis_publish_all_tables", "(publication name) returns void language plpgsql security definer")
_FOR_MASTER: Final = """
    declare
        master constant regrole = (select oid from pg_roles where rolname = {master});
    begin
        if pg_has_role(session_user, master, 'usage') is not true then
            raise insufficient_privilege using message = 'only the master user can call this function';
        end if;
        {statements}
    end
"""
_DROP: Final = ("borealis_drop_extension", "(extension name) returns void language plpgsql security definer")
_DROP_BODY: Final = """
        if extension in ('pgaudit', 'plpgsql') then
            raise dependent_objects_still_exist using message = format('Borealis needs extension %s', extension);
        end if;
        execute format('drop extension %I', extension);
"""
# PostgreSQL's function needs the attribute REPLICATION, which no role can get once transaction IDs have run out
_DROP_SLOT: Final = ("borealis_drop_replication_slot", "(slot name) returns void language plpgsql security definer")
_DROP_SLOT_BODY: Final = f"""
        if slot = '{STANDBY_NAME}' then
            raise object_in_use using message = format('Borealis needs replication slot %s', slot);
        end if;
        perform pg_drop_replication_slot(slot);
"""
# ALTER PUBLICATION would give such a publication only to a superuser
_PUBLISH_BODY: Final = """
        execute format('create publication %I for all tables', publication);
        update pg_publication set pubowner = master where pubname = publication;
        insert into pg_shdepend select d.oid, p.tableoid, p.oid, 0, 'pg_authid'::regclass, master, 'o'
            from pg_database d, pg_publication p where datname = current_database() and pubname = publication;
"""
_DATABASES: Final = """
    select oid, namesend(datname), current_setting('wal_level') = 'logical',
        (select sum(objid::int8) from pg_shdepend where dbid = d.oid and classid = 'pg_extension'::regclass)
    from pg_database d
    where datallowconn and datconnlimit <> -2 order by datistemplate desc, oid desc
"""  # -2 marks a database that is half dropped
_SOURCES: Final = (
    "select proname, prosrc from pg_proc where pronamespace = 'pg_catalog'::regnamespace and proname = any(%s)"
)


class Builtins:
    """Installs Borealis's SQL functions in every database.

    Each database is checked once per leadership, and again after a user has created an extension in it. A new database
    inherits the functions from template1.
    """

    def __init__(self, sql_address: SqlAddress) -> None:
        self._sql_address = sql_address
        self._checked = dict[object, object]()  # by OID: the sum of the OIDs of users' extensions at that time

    async def ensure(self, master: str) -> None:
        """Create or update Borealis's SQL functions in each database. `master` is the master user's name.

        A database in which that fails is retried at the next call.
        """
        async with session(self._sql_address) as connection:
            databases = await rows(connection, _DATABASES)
        for oid, raw_name, is_logical, extensions in databases:
            if (oid, extensions) in self._checked.items():
                continue
            assert isinstance(raw_name, bytes)
            name = raw_name.decode(errors="replace")  # it has the encoding of the session that has created it
            publish = {_PUBLISH: _render_body(master, _PUBLISH_BODY)} if is_logical else {}
            functions = {**_FOR_DRIVERS, **publish, _DROP_SLOT: _render_body(DBA, _DROP_SLOT_BODY)}
            try:
                async with session(self._sql_address, name) as connection:
                    await with_transaction_id(connection, partial(_create, connection, functions))
                    await with_transaction_id(connection, partial(grant_functions, connection))
            except (ServerDied, psycopg.Error) as error:
                log.warning("could not install Borealis's SQL functions in database %s, will retry: %s", name, error)
                continue
            self._checked[oid] = extensions


async def offer_drop(connection: Session, master: str) -> None:
    """Let the master user drop the extensions of this database that the superuser owns."""
    await _create(connection, {_DROP: _render_body(master, _DROP_BODY)})


def _render_body(master: str, statements: str) -> str:
    return _FOR_MASTER.format(master=sql.Literal(master).as_string(), statements=statements.strip())


async def _create(connection: Session, functions: dict[tuple[str, str], str]) -> None:
    await connection.execute(f"{OWN_AGAIN}; set session_replication_role = replica".encode())  # no event trigger fires
    present = await rows(connection, _SOURCES, ([name for name, _ in functions],))
    for (name, rest), body in functions.items():
        if (name, body) not in present:
            head = f"create or replace function pg_catalog.{name} {rest} set search_path = pg_catalog, pg_temp as "
            await connection.execute(head.encode() + sql.Literal(body).as_bytes(connection))
