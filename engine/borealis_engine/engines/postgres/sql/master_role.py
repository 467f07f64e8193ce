"""Repairs the master user's role so that the Secret's password always works, whatever SQL has done to the role.

Invariants: each fault has a repair of its own, so any combination is repaired. PostgreSQL gets a SCRAM verifier and
never the password, in a session whose statements it neither logs nor shows.
"""

import base64
import hashlib
import hmac
import logging
import unicodedata
from typing import Final

from psycopg import sql

from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.engines.postgres.sql.dba_role import keep_dba_role
from borealis_engine.engines.postgres.sql.session import Session, SqlAddress, persist, rows, sql_errors

log = logging.getLogger(__name__)
# Verifying blocks the agent, so verifiers with more iterations count as wrong; Borealis's own have 4096
ITERATIONS: Final = 100_000
ATTRIBUTES: Final = sql.SQL("createdb createrole nosuperuser nobypassrls")
_ROLE: Final = """
    select rolpassword, not rolcanlogin, coalesce(rolvaliduntil <= now(), false), rolconnlimit = 0
    from pg_authid where rolname = %s
"""
_REMEDIES: Final = (sql.SQL("login"), sql.SQL("valid until 'infinity'"), sql.SQL("connection limit -1"))
# Each would put a statement's text into the log, pg_stat_activity or pg_stat_statements. Reports of deadlocks and of
# crashes quote pg_stat_activity. `sql.SqlAddress.options` already turns off the logging of successful statements.
DISCREET: Final = """
    set log_min_error_statement = panic; set track_activities = off; set pg_stat_statements.track = none;
    set debug_print_parse = off; set debug_print_rewritten = off; set debug_print_plan = off
"""
# Settings that any user may make, and that end a session before its first statement. set_config knows the units.
_BARRIERS: Final = """
    select d.datname, name from pg_db_role_setting s left join pg_database d on d.oid = s.setdatabase,
        pg_options_to_table(s.setconfig) as option(name, value)
    where s.setrole = coalesce((select oid from pg_authid where rolname = %s), 0) and case name
        when 'local_preload_libraries' then trim(value, '" ') <> ''  -- it loads from `plugins` only
            and (pg_stat_file((select setting from pg_config where name = 'PKGLIBDIR') || '/plugins', true)) is null
        when 'client_encoding' then pg_char_to_encoding(value) = pg_char_to_encoding('MULE_INTERNAL')
        when 'idle_session_timeout' then set_config(name, value, true)::interval between '1 ms' and '999 ms'
    end order by 1, 2
"""


async def keep_role(connection: Session, spec: DatabaseSpec, verified: str = "") -> str:
    """Create the master user's role, or restore its login and password. Return its current SCRAM verifier.

    `verified` is a verifier already known to match the password, because a check takes milliseconds.
    """
    name = sql.Identifier(spec.master_username)
    if not await rows(connection, _ROLE, (spec.master_username,)):
        await connection.execute(sql.SQL("create role {}").format(name))
        await keep_dba_role(connection, spec.master_username)
    [(stored, *faults)] = await rows(connection, _ROLE, (spec.master_username,))
    changes: list[sql.Composable] = [remedy for remedy, wrong in zip(_REMEDIES, faults, strict=True) if wrong]
    verifier = str(stored)
    if not spec.inherited and verifier != verified and not verifies(verifier, spec.master_password):
        password = spec.master_password.encode()
        user = spec.master_username.encode()
        verifier = connection.pgconn.encrypt_password(password, user, b"scram-sha-256").decode()
        changes += [ATTRIBUTES, sql.SQL("password {}").format(sql.Literal(verifier))]
        await connection.execute(DISCREET)
    if changes:
        await connection.execute(sql.SQL("alter role {} {}").format(name, sql.SQL(" ").join(changes)))
    for database, setting in await find_barriers(connection, spec.master_username):
        where = sql.SQL("in database {}").format(sql.Identifier(database)) if database else sql.SQL("")
        await connection.execute(sql.SQL("alter role {} {} reset {}").format(name, where, sql.Identifier(setting)))
        log.warning("reset the master user's setting %s, which prevented it from connecting", setting)
    return verifier


async def has_password(sql_address: SqlAddress, role: str, password: str) -> bool:
    """Return whether `password` matches the role's SCRAM verifier.

    The password's Unicode-normalized form is tried too, because libpq normalizes before hashing (RFC 4013).
    """
    with sql_errors():
        found = await persist(sql_address, lambda connection: rows(connection, _ROLE, (role,)))
    forms = {password, unicodedata.normalize("NFKC", password)}
    return any(verifies(str(verifier), form) for verifier, *_ in found for form in forms)


async def find_barriers(connection: Session, role: str | None) -> list[tuple[str, str]]:
    """Return (database, parameter name) for each per-role setting that keeps `role` from logging in.

    An empty database name means that the setting applies in all databases. If `role` is None, examine the settings that
    apply to all roles instead.
    """
    return [(str(database or ""), str(name)) for database, name in await rows(connection, _BARRIERS, (role,))]


def verifies(verifier: str, password: str) -> bool:
    """Return whether a SCRAM verifier belongs to a password (RFC 5803).

    Its format is `SCRAM-SHA-256$iterations:salt$stored:server`. Both keys must match, because at login the server
    checks the first and the client the second. A verifier with an excessive iteration count is treated as a mismatch,
    because a user could choose a count that takes very long to compute.
    """
    try:
        scheme, parameters, keys = verifier.split("$")
        iterations, salt = parameters.split(":")
        if not 0 < int(iterations) <= ITERATIONS:
            return False
        found = b"".join(base64.b64decode(key) for key in keys.split(":"))
        salted = hashlib.pbkdf2_hmac("sha256", password.encode(), base64.b64decode(salt), int(iterations))
    except ValueError:
        return False
    client_key, server_key = (hmac.digest(salted, key, "sha256") for key in (b"Client Key", b"Server Key"))
    return scheme == "SCRAM-SHA-256" and hmac.compare_digest(hashlib.sha256(client_key).digest() + server_key, found)
