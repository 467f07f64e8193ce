"""Answers the plugin's questions about statements that could make replicas diverge, or that need an edit to run.

Invariant: a statement runs only after an answer that allows it. The plugin refuses it if anything fails here.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from typing import Final

from borealis_engine.engines.mysql.plugin import frames
from borealis_engine.engines.mysql.plugin.edits import find_edits
from borealis_engine.engines.mysql.plugin.questions import LONGEST, Question, Topic
from borealis_engine.engines.mysql.plugin.row_order import RowOrder
from borealis_engine.engines.mysql.plugin.transactions import explain_write
from borealis_engine.engines.mysql.plugin.vetting import ClusterTerms, StatementCheck
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.service.host.errors import ServerDied, StatementFailed
from borealis_engine.volume.transport.tasks import Tasks

log = logging.getLogger(__name__)
AT_ONCE: Final = 2  # questions of one topic that are answered concurrently; each may need a session of the agent
ANSWER_S: Final = 20.0  # less than TIMEOUT_S in channel.c
REFUSING: Final[bool] = True  # tests turn this off to observe how the refused statements affect replicas
UNCHECKED: Final = "Borealis could not check whether this statement keeps all copies equal: {}. Try again"


class Gatekeeper:
    """Serves the questions of one mysqld's plugin."""

    def __init__(
        self, sessions: Sessions, terms: ClusterTerms, on_definition: Callable[[int], Awaitable[None]] | None
    ) -> None:
        """`on_definition` gets the id of a session whose DDL has committed. The session waits until it returns."""
        self._sessions = sessions
        self._terms = terms
        self._on_definition = on_definition
        # By topic, because the check of a statement may wait for the locks of a session that asks about another topic
        self._turns = {topic: asyncio.Semaphore(AT_ONCE) for topic in Topic}
        self._answers = Tasks(lambda error: None)  # an exception is logged, and the plugin refuses only that statement

    def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Start a task that answers one question. The plugin keeps the connection until the statement has ended."""
        self._answers.spawn(self._answer(reader, writer)).add_done_callback(lambda task: writer.close())

    async def aclose(self) -> None:
        """Cancel all running checks."""
        await self._answers.aclose()

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with AsyncExitStack() as held:
                question = Question.parse(await frames.read_fields(reader.readexactly, LONGEST))
                order = RowOrder(self._sessions, question, held)
                try:
                    async with asyncio.timeout(ANSWER_S):
                        await held.enter_async_context(self._turns[question.topic])
                        answer = await self._decide(question, order)
                except (TimeoutError, ServerDied, StatementFailed) as error:
                    log.warning("could not check a client's %s: %r", question.topic, error)
                    answer = frames.render_answer(UNCHECKED.format(str(error) or "it took too long"))
                writer.write(answer)
                await order.hand_over(reader)
        except (EOFError, OSError, ServerDied, StatementFailed) as error:
            log.warning("could not finish checking whether a statement is safe to replicate: %r", error)

    async def _decide(self, question: Question, order: RowOrder) -> bytes:
        match question.topic:
            case Topic.TEXT:
                return frames.render_edits(await find_edits(self._sessions, question))
            case Topic.STATEMENT:
                answer = await StatementCheck(self._sessions, question, self._terms, order).decide()
                return frames.render_answer(answer if REFUSING or not answer else frames.KEYLESS)
            case Topic.WRITE:
                answer = await explain_write(self._sessions, question.query, is_new=self._terms.is_new)
                return frames.render_answer(answer if REFUSING else "")
            case Topic.DEFINITION:
                if self._on_definition is not None:
                    await self._on_definition(question.client)
                return frames.render_answer("")
