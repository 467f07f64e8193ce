"""Maintains the role and the function through which PgBouncer looks up clients' password verifiers (`auth_query`).

Invariants:
- The function answers only sessions of that role, and only while the role has the verifier that Borealis has set:
  before PostgreSQL 16, CREATEROLE is enough to set another one.
- It never answers for a superuser, a role of Borealis's own, or one that could not log in directly.
- It lies in pg_catalog, where no user can put another one in its place.
- Both are dropped when the proxy is disabled, so a clone or a restored cluster keeps nothing of its source's proxy.
"""

import hashlib
import logging
from pathlib import Path
from typing import Final

import psycopg
from psycopg import sql

from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.names import REPLICATION
from borealis_engine.contract.proxy import PROXY_ROLE
from borealis_engine.engines.postgres.sql.master_role import DISCREET, verifies
from borealis_engine.engines.postgres.sql.session import Session, rows

log = logging.getLogger(__name__)
DATABASE: Final = "postgres"  # no user owns it, so none can drop or close it
LOOKUP: Final = "pg_catalog.borealis_proxy_lookup"
_ROLE: Final = sql.Identifier(PROXY_ROLE)
_CREATE: Final = sql.SQL(f"""
    create or replace function {LOOKUP}(wanted text, out login text, out verifier text) returns setof record
    language sql stable security definer set search_path = pg_catalog, pg_temp as {{}}
""")
# It checks its caller by itself: pg_dump would copy a GRANT on a function of pg_catalog, but not the function
_BODY: Final = f"""
    select rolname::text, rolpassword from pg_authid
    where rolname = wanted::name and rolcanlogin and not rolsuper and rolpassword is not null
        and rolname not in ('{PROXY_ROLE}', '{REPLICATION}') and coalesce(rolvaliduntil > now(), true)
        and exists (
            select from pg_authid caller where caller.rolname = session_user and caller.rolname = '{PROXY_ROLE}'
                and encode(sha256(convert_to(caller.rolpassword, 'UTF8')), 'hex') = '{{seal}}'
        )
"""
_SOURCE: Final = f"select prosrc from pg_proc where oid = to_regprocedure('{LOOKUP}(text)')"
_STATE: Final = """
    select rolpassword, rolcanlogin and rolconnlimit = -1 and coalesce(rolvaliduntil = 'infinity', true)
    from pg_authid where rolname = %s
"""
_END_SESSIONS: Final = "select pg_terminate_backend(pid, 1000) from pg_stat_activity where usename = %s"
# What PostgreSQL checks or applies only at a login: kind, role, database and version. A null name stands for any.
# Names are bytes, since a role that was created in another database may have a name in that one's encoding.
LOGIN_STATE: Final = """
    select kind, namesend(role), namesend(database), version from (
        select 'role', rolname, null::name, oid::text from pg_roles where rolcanlogin
        union all
        select 'setting', rolname, datname, s.xmin::text from pg_db_role_setting s
            left join pg_roles r on r.oid = setrole left join pg_database d on d.oid = setdatabase
        union all
        select 'barred', rolname, datname, pid::text from pg_stat_get_activity(null)
            join pg_database d on d.oid = datid left join pg_roles r on r.oid = usesysid
        where usesysid is not null
            and (rolcanlogin and datallowconn and has_database_privilege(r.oid, d.oid, 'connect')) is not true
    ) state (kind, role, database, version)
""".strip()  # as pgaudit 17 logs it


async def keep_proxy_role(connection: Session, password: str) -> None:
    """Create or repair the proxy's role and lookup function, or drop them if `password` is empty. Idempotent."""
    source = await rows(connection, _SOURCE)
    if not password:
        if source:
            await _drop(connection)
        return
    body = _BODY.format(seal=hashlib.sha256((await _keep_login(connection, password)).encode()).hexdigest())
    if source != [(body,)]:
        await rows(connection, _END_SESSIONS, (PROXY_ROLE,))  # they may have come in by a password that a user has set
        await connection.execute(_CREATE.format(body))


async def _keep_login(connection: Session, password: str) -> str:
    """Create or repair the proxy's role, and return its SCRAM verifier. Any repair generates a new verifier."""
    found = await rows(connection, _STATE, (PROXY_ROLE,))
    if found and found[0][1] and verifies(str(found[0][0]), password):
        return str(found[0][0])
    verifier = connection.pgconn.encrypt_password(password.encode(), PROXY_ROLE.encode(), b"scram-sha-256").decode()
    change = sql.SQL("{} role {} login connection limit -1 valid until 'infinity' password {}")
    await connection.execute(DISCREET)
    await connection.execute(change.format(sql.SQL("alter" if found else "create"), _ROLE, verifier))
    return verifier


async def _drop(connection: Session) -> None:
    """Drop the proxy's role and lookup function. The function goes last, since it marks the role as Borealis's."""
    try:
        await connection.execute(sql.SQL("drop role if exists {}").format(_ROLE))
    except psycopg.errors.DependentObjectsStillExist:
        log.warning("could not drop role %s because other objects depend on it; disabling its login", PROXY_ROLE)
        await connection.execute(sql.SQL("alter role {} nologin password null").format(_ROLE))
    await connection.execute(f"drop function {LOOKUP}".encode())


async def connect_as_proxy(address: str, password: str, authorities: Path) -> Session:
    """Log in to the writer as the role with which PgBouncer looks up passwords. Raise psycopg.Error on failure.

    `authorities` is the file of CA certificates against which the server is verified.
    """
    return await psycopg.AsyncConnection.connect(
        host=address,
        port=POSTGRESQL.port,
        dbname=DATABASE,
        user=PROXY_ROLE,
        password=password,
        autocommit=True,
        sslmode="verify-ca",
        sslrootcert=str(authorities),
        connect_timeout=5,
        tcp_user_timeout=5000,
        keepalives_idle=5,
        keepalives_interval=1,
        application_name="borealis proxy",
        client_encoding="UTF8",
        options="-c statement_timeout=5s -c search_path=pg_catalog",
    )


async def try_lookup(address: str, password: str, authorities: Path) -> str:
    """Test the proxy's login and password lookup on the writer. Return the error, or an empty string on success.

    `authorities` is the file of CA certificates against which the server is verified.
    """
    try:
        async with await connect_as_proxy(address, password, authorities) as connection:
            await connection.execute(f"select from {LOOKUP}('')".encode())
    except psycopg.Error as error:
        return " ".join(str(error).split())[:400] or type(error).__name__
    return ""
