"""The agent's thread that verifies login tokens. The database server sends them to it on a loopback port.

Invariant: token checks never run on the main event loop, where they could delay the renewal of the writer's lease. The
thread has its own event loop, and each connection to it has a deadline. A server refuses the login if the thread does
not answer.
"""

import asyncio
import logging
import socket
import threading
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Final

import aiohttp

from borealis_engine.contract.logins import ENABLE_FIELD, LoginPolicy
from borealis_engine.instance.logins.attempts import CheckToken, LoginAttempt
from borealis_engine.service.trust import make_client_context
from borealis_engine.volume.transport.tasks import report_end

if TYPE_CHECKING:
    from borealis_engine.instance.logins.checker import TokenChecker

log = logging.getLogger(__name__)
HOST: Final = "127.0.0.1"
CONNECTION_S: Final = 8.0  # for all that a server asks on one connection; longer than `checker.CHECK_S`
CONNECTIONS: Final = 512  # maximum number of concurrent connections
NAME: Final = "the checking of tokens"
# Speaks the engine's protocol on one connection of its server. It raises ValueError or EOFError for a broken request
type Responder = Callable[[asyncio.StreamReader, asyncio.StreamWriter, CheckToken], Awaitable[None]]


class LoginService:
    """Verifies login tokens for the database server. It listens until it is closed or the process exits."""

    def __init__(
        self, respond: Responder, on_attempt: Callable[[str, LoginAttempt], None], policy: LoginPolicy
    ) -> None:
        """Start the thread that checks login tokens against `policy`.

        `on_attempt` is called on that thread before the database server gets its answer. It receives the login's
        ticket, which identifies the login in the server log, and the result of the check.
        """
        self._respond = respond
        self._on_attempt = on_attempt
        self._policy = policy  # the newest one; the thread's checker follows it
        self._socket = socket.create_server((HOST, 0), backlog=CONNECTIONS)
        self.port: int = self._socket.getsockname()[1]
        self._checker: TokenChecker | None = None  # None until the thread has loaded its libraries
        self._connections = 0
        self._closing = asyncio.Event()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run, name="logins", daemon=True)
        self._thread.start()

    @property
    def faults(self) -> Mapping[str, str]:
        """Return the errors that prevent the verification of login tokens, keyed by the DBCluster's spec field.

        Until the newest login policy has been applied, the result is one entry with an empty message, which means that
        the errors are not known yet.
        """
        checker = self._checker
        return checker.faults if checker and checker.policy is self._policy else {ENABLE_FIELD: ""}

    def enforce(self, policy: LoginPolicy) -> None:
        """Apply `policy` to every check that begins from now on."""
        self._policy = policy
        with suppress(RuntimeError):  # the thread has ended, which is a fault in the status
            self._loop.call_soon_threadsafe(self._pass_policy_on)

    def close(self) -> None:
        """Stop the thread, and wait for it to exit."""
        self._loop.call_soon_threadsafe(self._closing.set)
        self._thread.join()

    def _run(self) -> None:
        try:
            with self._socket, asyncio.Runner(loop_factory=lambda: self._loop) as runner:
                runner.run(self._serve())
        except Exception as error:  # noqa: BLE001 - it becomes a fault in the status
            report_end(NAME, error)

    async def _serve(self) -> None:
        # Imported here because its libraries would slow the start of every pod
        from borealis_engine.instance.logins.checker import TokenChecker

        connector = aiohttp.TCPConnector(ssl=make_client_context(system_roots=True))  # see `service.startup`
        async with aiohttp.ClientSession(connector=connector, cookie_jar=aiohttp.DummyCookieJar()) as session:
            self._checker = TokenChecker(session)
            self._pass_policy_on()
            async with await asyncio.start_server(self._answer, sock=self._socket, backlog=CONNECTIONS):
                await self._closing.wait()

    def _pass_policy_on(self) -> None:
        if self._checker is not None and self._checker.policy is not self._policy:
            self._checker.enforce(self._policy)

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._connections += 1
        try:
            if self._connections <= CONNECTIONS:
                async with asyncio.timeout(CONNECTION_S):
                    await self._respond(reader, writer, self._check)
        except (ValueError, EOFError, OSError) as error:
            log.debug("dropped a malformed or interrupted request to check a token: %s", type(error).__name__)
        finally:
            self._connections -= 1
            writer.close()

    async def _check(self, ticket: str, role: str, token: str) -> LoginAttempt:
        assert self._checker is not None
        self._pass_policy_on()
        attempt = await self._checker.check(role, token)
        self._on_attempt(ticket, attempt)
        if attempt.refusal is None:  # the server logs a refusal, with the message
            log.info("accepted the login token of %s for database role %s", attempt.identity, role)
        return attempt
