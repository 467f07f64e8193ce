"""Sets up the database load and performance history endpoints of an instance pod from its environment."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext

from borealis_engine.contract import names
from borealis_engine.contract.insights import ENV_INSIGHTS_TOKEN, HISTORY
from borealis_engine.instance.agent.attachment import Attachment
from borealis_engine.instance.agent.monitoring.history.queries import InsightQueries, are_statements_public
from borealis_engine.instance.agent.monitoring.history.recorder import HistoryRecorder
from borealis_engine.main.environment import Environment
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.transport.control_server import ProbeQuery


def open_insights(
    pod: str, attachment: Attachment, members: Members, refresh: Callable[[], object]
) -> tuple[dict[str, ProbeQuery], AbstractAsyncContextManager[None]]:
    """Return the HTTP routes for database load and performance history, and a context manager that records the history.

    A pod without an access token for these routes, such as the materializer, records no history.

    `attachment` manages the instance's database server. `refresh` is called to update the agent's commit counters
    before they are recorded.
    """
    token = Environment().text(ENV_INSIGHTS_TOKEN, "", "")
    load = attachment.counters.load
    load.is_public = lambda: are_statements_public(attachment.tuning.wanted, members.config)
    recorder = HistoryRecorder(pod, attachment, members, refresh)
    queries = InsightQueries(token, load, recorder)
    if not token:
        return {names.LOAD: queries.read_load}, nullcontext()
    return {names.LOAD: queries.read_load, HISTORY: queries.read_history}, recorder.running()
