"""Enforces the login policy on this instance: configures the server's authentication, and runs the token checks.

Invariant: a new policy applies to tokens immediately, before the server has reloaded its configuration. If tokens
cannot be checked, a role with token authentication is refused; it never falls back to a password.
"""

import asyncio
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from borealis_engine.contract.logins import ENABLE_FIELD, MAPPINGS_FIELD, ROLE_NAME, LoginPolicy
from borealis_engine.instance.logins.attempts import LoginAttempt, LoginCounters
from borealis_engine.instance.logins.service import LoginService
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.log_sink import LogSink
from borealis_engine.instance.sql_engine.server import Server
from borealis_engine.instance.sql_engine.setup import Admission
from borealis_engine.service.host.errors import ServerDied, StatementFailed

ROLES_S: Final = 5.0  # interval between checks that the mapped roles can log in
LONGEST: Final = 400  # maximum length of an error text, which is sent with every status report


def require_well_formed(policy: LoginPolicy) -> None:
    """Raise ValueError for a policy that could break the server's configuration."""
    if not all(isinstance(role, str) and re.fullmatch(ROLE_NAME, role) for role in policy.token_roles):
        raise ValueError(f"each of token_roles must match {ROLE_NAME}")


class ClientLogins:
    """Enforces the login policy for all servers of one agent. Starts the token service when a role first needs it."""

    def __init__(self, engine: SqlEngine, counters: LoginCounters, logs: LogSink | None) -> None:
        self._engine = engine
        self._counters = counters
        self._logs = logs
        self._policy = LoginPolicy()
        self._service: LoginService | None = None
        self._blocker = ""  # why the server cannot have tokens checked, with the remedy
        self._barred: Mapping[str, str] = {}  # mapped roles that the server does not let in, with the remedies
        self._checked_roles: tuple[str, ...] = ()  # the roles that `_barred` was computed for
        self._changed = asyncio.Event()  # set when the policy changes

    @property
    def faults(self) -> Mapping[str, str]:
        """Return the errors that prevent token logins, by spec field. An empty text means not checked yet."""
        if not self._policy.token_roles:
            return {}
        if self._service is None:
            return {ENABLE_FIELD: self._blocker}
        if self._checked_roles != self._policy.token_roles:
            return {MAPPINGS_FIELD: "", **self._service.faults}
        barred = "; ".join(f"role {role} cannot log in: run {remedy}" for role, remedy in sorted(self._barred.items()))
        return {**({MAPPINGS_FIELD: barred[:LONGEST]} if barred else {}), **self._service.faults}

    def enforce(self, policy: LoginPolicy | None) -> None:
        """Apply `policy`, or the default for None, to later token checks. Raise OSError if no port is available."""
        self._policy = policy = policy or LoginPolicy()
        self._changed.set()
        if self._service is not None:
            self._service.enforce(policy)
        elif policy.token_roles and not self._blocker:
            self._blocker = self._engine.find_token_blocker()
            if not self._blocker:
                self._service = LoginService(self._engine.answer_token_checks, self._record_attempt, policy)

    def admission(self, policy: LoginPolicy | None) -> Admission:
        """Return the server's authentication settings for a login policy."""
        policy = policy or LoginPolicy()
        return Admission(
            tls_required=policy.tls_required,
            token_roles=policy.token_roles,
            check_port=self._service.port if self._service else 0,
            on_plaintext=self._counters.count_plaintext,
        )

    async def watch_roles(self, server: Server) -> None:
        """Check periodically whether the roles with token authentication can log in, until cancelled."""
        while True:
            self._changed.clear()
            if roles := self._policy.token_roles:
                with suppress(ServerDied, StatementFailed):  # keep the previous result
                    self._barred = await server.find_barred_roles(roles)
                    self._checked_roles = roles
            with suppress(TimeoutError):
                async with asyncio.timeout(ROLES_S if roles else None):
                    await self._changed.wait()

    def close(self) -> None:
        """Stop the token service's thread. This is optional at process exit."""
        if self._service is not None:
            self._service.close()

    def _record_attempt(self, ticket: str, attempt: LoginAttempt) -> None:
        self._counters.count(attempt)
        if self._logs is not None and attempt.refusal is None:
            self._logs.note_identity(ticket, str(attempt.identity))
