"""Lists the statistics collection tasks of readers and writers."""

from collections.abc import Callable, Coroutine
from dataclasses import replace
from typing import Any

from borealis_engine.contract.monitoring import DEFAULT_MONITORING
from borealis_engine.contract.status import Role
from borealis_engine.instance.agent.attachment import Attachment
from borealis_engine.instance.agent.monitoring.statistics.context import CollectionContext
from borealis_engine.instance.agent.monitoring.statistics.queries import run_queries
from borealis_engine.instance.agent.monitoring.statistics.sampling import FigureSampler
from borealis_engine.instance.agent.monitoring.statistics.survey import SchemaSurvey
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.volume.client.members import Members


def list_replica_collection(
    attachment: Attachment, replica: Replica, members: Members
) -> list[Coroutine[Any, Any, None]]:
    """Return the tasks that collect database statistics on every instance, whatever its role.

    A secondary region has no writer, so its readers also measure database sizes.
    """
    context = _make_context(attachment, replica)
    in_secondary = replace(context, role=lambda: context.role() if members.config.is_secondary else None)
    survey = _make_survey(in_secondary, replica, lambda: attachment.where)
    return [FigureSampler(context).run(), run_queries(context, Role.READER), survey.run()]


def list_writer_collection(
    attachment: Attachment, replica: Replica, log_end: Callable[[], object]
) -> list[Coroutine[Any, Any, None]]:
    """Return the tasks that collect database statistics on the writer only.

    They read users' objects, which could be what crashes the server, so the agent suspends them after repeated writer
    failures. `log_end` returns a value that changes whenever the log grows, so that an unchanged database is skipped.
    """
    context = _make_context(attachment, replica)
    return [run_queries(context, Role.WRITER), _make_survey(context, replica, log_end).run()]


def _make_context(attachment: Attachment, replica: Replica) -> CollectionContext:
    state = attachment.state
    return CollectionContext(
        source=replica.server.statistics,
        data=replica.data,
        collected=attachment.counters.statistics,
        settings=lambda: attachment.tuning.wanted.monitoring or DEFAULT_MONITORING,
        role=lambda: state.role if attachment.serving.is_set() and not state.paused else None,
    )


def _make_survey(context: CollectionContext, replica: Replica, log_end: Callable[[], object]) -> SchemaSurvey:
    return SchemaSurvey(context, replica.faults.deferred if replica.faults else None, log_end)
