"""Reads from the old server what pg_upgrade would lose, and finds the blockers that it would report late or never."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from borealis_engine.contract.text import abridge
from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.postgres.extensions.descriptions import Installation
from borealis_engine.engines.postgres.slots.store import StoredSlot, read_slots
from borealis_engine.engines.postgres.sql.records import CARRIED, CatalogRecord, read_records
from borealis_engine.engines.postgres.sql.session import OWN_AGAIN, Session, SqlAddress, parse_integer, rows, session
from borealis_engine.engines.postgres.upgrade.statistics import DATABASES
from borealis_engine.service.paths import exists

SHOWN: Final = 5  # names in one message
_PREPARED: Final = "select quote_literal(gid) || ' in database ' || database from pg_prepared_xacts order by prepared"
# The OIDs in regclass, regrole and regtype are kept
_UNSTABLE: Final = """
    select attrelid::regclass || '.' || quote_ident(attname) from pg_attribute join pg_class c on c.oid = attrelid
        join pg_type t on t.oid = atttypid
    where c.oid >= 16384 and relkind in ('r', 'm') and not attisdropped
        and array[t.oid, typelem, typbasetype]::regtype[] && '{regcollation, regconfig, regdictionary, regnamespace,
            regoper, regoperator, regproc, regprocedure}'::regtype[]
    order by 1
"""
_UNLOGGED: Final = "select oid::regclass::text from pg_class where relkind = 'r' and relpersistence = 'u' order by 1"
_EXTENSIONS: Final = "select extname, extowner from pg_extension where oid >= 16384 order by oid"
_PUBLICATIONS: Final = """
    select pubname, pubowner from pg_publication join pg_roles r on r.oid = pubowner where puballtables and not rolsuper
"""
_OWN_FUNCTIONS: Final = """
    select pg_get_functiondef(p.oid), exists (select from pg_depend where refclassid = p.tableoid and refobjid = p.oid)
    from pg_proc p
    where pronamespace = 'pg_catalog'::regnamespace and p.oid >= 16384 and prokind = 'f' and proowner = 10
        and not exists (select from pg_depend where classid = p.tableoid and objid = p.oid and deptype = 'e')
"""
# Each index that sorts text by a library, with the recorded and the actual version of that order
SORTED: Final = """
    with used as materialized (
        select distinct indexrelid, unnest(indcollation::oid[]) as id from pg_index where indexrelid >= 16384
    ), versions as materialized (
        select c.oid as id, collname, case when c.oid = 100 then datcollversion else collversion end as recorded,
            case when c.oid = 100 then pg_database_collation_actual_version(d.oid)
                else pg_collation_actual_version(c.oid) end as actual
        from pg_collation c, pg_database d where datname = current_database() and c.oid in (select id from used)
    )
    select indexrelid::regclass::text, collname, recorded, actual from used join versions using (id) order by 1, 2
"""
_SUBSCRIPTIONS: Final = """
    select subname, subenabled,
        (select remote_lsn::text from pg_replication_origin_status where external_id = 'pg_' || s.oid),
        array(select srrelid::int8 from pg_subscription_rel where srsubid = s.oid and srsubstate = 'r'),
        exists (select from pg_subscription_rel where srsubid = s.oid and srsubstate <> 'r')
    from pg_subscription s where subdbid = (select oid from pg_database where datname = current_database())
"""


class SubscriptionState(NamedTuple):
    """The replication progress of one subscription on the old server."""

    name: str
    is_enabled: bool
    remote_lsn: str | None  # None before it has applied a transaction
    tables: list[int]  # OIDs of those that are synchronized
    is_copying: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class DatabaseSurvey:
    """The objects in one database of the old server that the upgrade must check or carry over."""

    extensions: Mapping[str, int]  # the OID of each one's owner
    publications: Mapping[str, int]  # the same for FOR ALL TABLES publications, unless a superuser owns them
    # The definitions of Borealis's own functions, which pg_dump omits, and whether a view uses each
    functions: Mapping[str, bool]
    orders: Mapping[tuple[str, str], str]  # the version that each index was built with, by index and collation
    subscriptions: tuple[SubscriptionState, ...]
    unstable: tuple[str, ...]  # columns whose values would name other objects after the upgrade
    unlogged: tuple[str, ...]  # tables


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerSurvey:
    """Everything on the old server that the upgrade must check or carry over."""

    databases: Mapping[str, DatabaseSurvey]
    slots: Mapping[str, StoredSlot]
    records: tuple[CatalogRecord, ...]  # Borealis's own, which pg_upgrade loses
    prepared: tuple[str, ...]
    most_relations: int  # of one database; pg_dump locks all of its tables at once


async def take_survey(sql_address: SqlAddress, origin: Lsn) -> ServerSurvey:
    """Collect from all databases of the old server what a major upgrade must check or carry over.

    `origin` is the LSN at which this cluster's WAL began. A stored logical slot with a different origin belongs to the
    cluster from which this one was cloned or restored, and is ignored.
    """
    async with session(sql_address) as connection:
        names = [str(name) for (name,) in await rows(connection, DATABASES)]
        slots = await read_slots(connection)
        records = [record for kind in CARRIED for record in await read_records(connection, kind)]
        prepared = await rows(connection, _PREPARED)
    databases = dict[str, DatabaseSurvey]()
    most = 0
    for name in names:
        async with session(sql_address, name) as connection:
            await connection.execute(OWN_AGAIN)
            databases[name] = await _survey_database(connection)
            most = max(most, parse_integer((await rows(connection, "select count(*) from pg_class"))[0][0]))
    return ServerSurvey(
        databases=databases,
        slots={name: slot for name, slot in slots.items() if slot.state.is_created and slot.origin == origin},
        records=tuple(records),
        prepared=tuple(str(each) for (each,) in prepared),
        most_relations=most,
    )


async def _survey_database(connection: Session) -> DatabaseSurvey:
    sorted_by = await rows(connection, SORTED)
    return DatabaseSurvey(
        extensions={str(name): parse_integer(owner) for name, owner in await rows(connection, _EXTENSIONS)},
        publications={str(name): parse_integer(owner) for name, owner in await rows(connection, _PUBLICATIONS)},
        functions={str(text): bool(is_used) for text, is_used in await rows(connection, _OWN_FUNCTIONS)},
        orders={(str(index), str(collation)): str(version) for index, collation, version, _ in sorted_by if version},
        subscriptions=tuple(map(SubscriptionState._make, await rows(connection, _SUBSCRIPTIONS))),
        unstable=tuple(str(column) for (column,) in await rows(connection, _UNSTABLE)),
        unlogged=tuple(str(table) for (table,) in await rows(connection, _UNLOGGED)),
    )


def list_blockers(survey: ServerSurvey, target: Installation, major: int) -> Iterator[str]:
    """Yield what keeps the databases from an upgrade to the `target` installation, each with its remedy."""
    if survey.prepared:
        yield f"transactions are prepared: {abridge(survey.prepared, SHOWN)}; run COMMIT PREPARED or ROLLBACK PREPARED"
    for name, database in survey.databases.items():
        if database.unstable:
            yield (
                f"in database {name}, columns have a reg* type whose OIDs an upgrade changes: "
                f"{abridge(database.unstable, SHOWN)}; change their type to text, or drop them"
            )
        for extension in database.extensions:
            if not exists(target.scripts / f"{extension}.control"):
                yield (
                    f"database {name} has extension {extension}, which the image of PostgreSQL {major} lacks; use an "
                    "image that has it, or drop the extension"
                )
        for each in database.subscriptions:
            if each.is_copying:
                yield f"in database {name}, subscription {each.name} still copies tables; wait for that, or drop it"


def list_emptied(survey: ServerSurvey) -> Iterator[str]:
    """Yield a note for each database whose unlogged tables lose their rows."""
    for name, database in survey.databases.items():
        if database.unlogged:
            tables = abridge(database.unlogged, SHOWN)
            yield f"in database {name}, unlogged tables are empty after the upgrade: {tables}"
