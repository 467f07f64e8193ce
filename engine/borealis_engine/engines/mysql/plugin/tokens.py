"""Token authentication for MySQL.

Checks login tokens for Borealis's mysqld plugin (logins.c), and finds the roles that lack an account for such logins.
"""

import asyncio
import json
import logging
import secrets
from collections.abc import Mapping, Sequence
from typing import Final

from borealis_engine.engines.mysql.plugin.frames import read_fields, render_answer
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.instance.logins.attempts import CheckToken

log = logging.getLogger(__name__)
TOKEN_PLUGIN: Final = "AWSAuthenticationPlugin"
LONGEST: Final = 1 << 17  # bytes of a question; the plugin takes tokens of up to 64 KiB
_BY_TOKEN: Final = f"IDENTIFIED WITH {TOKEN_PLUGIN} AS 'RDS'"
_ACCOUNTS: Final = """
    select user, host, lower(plugin) = lower(%s), account_locked = 'Y' from mysql.user
    where json_contains(%s, json_quote(cast(user as char))) and host <> 'localhost' order by host <> '%%', host
"""


async def answer_token_checks(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, check: CheckToken) -> None:
    """Read a role and its login token from the mysqld plugin, verify the token, and reply with the result.

    Each connection carries one request. Raise ValueError or EOFError if it is malformed.
    """
    role, token = await read_fields(reader.readexactly, LONGEST)
    ticket = secrets.token_hex(8)
    attempt = await check(ticket, role.decode(), token.decode(errors="replace"))
    verdict = f"+{ticket}"
    if attempt.refusal:
        whose = f" of {attempt.identity}" if attempt.identity else ""
        verdict = f"-token{whose} refused ({attempt.refusal}): {attempt.message}"
        log.info("%s cannot log in: %s", attempt.role, verdict[1:])  # the client learns only that access is denied
    writer.write(render_answer(verdict))
    await writer.drain()


async def find_barred_roles(sessions: Sessions, roles: Sequence[str]) -> Mapping[str, str]:
    """Return the roles that have no unlocked token account, each with the SQL statement that would fix that."""
    accounts = await sessions.rows(_ACCOUNTS, (TOKEN_PLUGIN, json.dumps(list(roles))))
    remedies = {role: f"CREATE USER '{role}'@'%' {_BY_TOKEN}" for role in roles}
    for role, host, by_token, locked in reversed(accounts):
        changes = ([] if by_token else [_BY_TOKEN]) + (["ACCOUNT UNLOCK"] if locked else [])
        if role in remedies and changes:
            remedies[role] = f"ALTER USER '{role}'@'{host}' {' '.join(changes)}"
        else:
            remedies.pop(role, None)
    return remedies
