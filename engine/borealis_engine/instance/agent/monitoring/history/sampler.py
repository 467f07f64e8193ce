"""Samples a server's active sessions once a second, while sampling is enabled."""

import logging
import time
from collections.abc import Callable
from contextlib import aclosing
from typing import Final

from borealis_engine.instance.agent.monitoring.history.load import LoadHistory
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.server import Server
from borealis_engine.service.grid import sleep_on_grid
from borealis_engine.service.host.errors import ServerDied, StatementFailed
from borealis_engine.service.rest import sleep_or_rest, stir
from borealis_engine.volume.transport.tasks import STEP_S, expect_within

log = logging.getLogger(__name__)
SAMPLE_S: Final = 1.0


async def sample_sessions(engine: SqlEngine, server: Server, history: LoadHistory) -> None:
    """Sample the server's active sessions into `history` whenever sampling is enabled, until cancelled.

    The server may terminate the sampling session at any time, so an error only leaves a gap. A persistent error is
    reported as a fault.
    """
    last_error = ""
    with expect_within("the sampling of sessions") as allow:
        while True:
            try:
                await _sample_while_enabled(engine, server, history, allow)
                allow(STEP_S)
            except (ServerDied, StatementFailed) as error:
                if str(error) != last_error and server.process.alive:
                    last_error = str(error)
                    log.info("could not sample the active sessions: %s", last_error)
            await sleep_or_rest(SAMPLE_S)


async def _sample_while_enabled(
    engine: SqlEngine, server: Server, history: LoadHistory, allow: Callable[[float], None]
) -> None:
    async with aclosing(server.observe_sessions()) as samples:
        while history.enabled:
            sessions = await anext(samples)
            if sessions:
                stir()
            history.add(sessions, engine.hide_literals, time.monotonic())
            allow(STEP_S)
            await sleep_on_grid(SAMPLE_S)
