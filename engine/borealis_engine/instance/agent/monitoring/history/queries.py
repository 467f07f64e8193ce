"""Answers `GET /load` and `GET /history` on the probe port, which every pod can reach.

Invariant: without the pod's token, a client gets no history, and gets statements only if the cluster publishes them.

See docs/design/security.md#statement-tokens.
"""

import base64
import hmac
import time
from collections.abc import Mapping
from dataclasses import replace

from borealis_engine.contract.insights import CHUNK_S, ENV_INSIGHTS_TOKEN, KEPT_S, TOKEN_HEADER, ChunkName, HistoryPage
from borealis_engine.contract.load import LoadReport, hide_statements
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.volume import VolumeConfig
from borealis_engine.instance.agent.monitoring.history.load import LoadHistory
from borealis_engine.instance.agent.monitoring.history.recorder import HistoryRecorder


def are_statements_public(settings: Settings, config: VolumeConfig) -> bool:
    """Return whether clients without a token may see SQL text in the database load report (`spec.publicStatements`).

    The default is true only for a volume that was created by a release from before that setting.
    """
    if settings.public_statements is None:
        return not config.private_statements
    return settings.public_statements is True


class InsightQueries:
    """Handlers for the load and history endpoints. Each takes the request's query parameters and its token."""

    def __init__(self, token: str, load: LoadHistory, recorder: HistoryRecorder) -> None:
        """Create the handlers. Clients must present `token` for protected data; if it is empty, all are refused."""
        self._token = token
        self._load = load
        self._recorder = recorder

    def _is_authorized(self, token: str) -> bool:
        return bool(self._token) and hmac.compare_digest(token.encode(errors="replace"), self._token.encode())

    async def read_load(self, _: Mapping[str, str], token: str) -> LoadReport:
        """Return the recent database load. SQL text is hidden unless it is public or `token` is valid."""
        report = self._load.report(time.monotonic())
        if self._load.is_public() or self._is_authorized(token):
            return report
        return replace(report, recent=hide_statements(report.recent))

    async def read_history(self, query: Mapping[str, str], token: str) -> HistoryPage:
        """Return one batch of the performance history between the times `since` and `until` in `query`.

        Raise PermissionError for a wrong token, and ValueError for a malformed query.
        """
        if not self._is_authorized(token):
            raise PermissionError(f"send the value of this pod's {ENV_INSIGHTS_TOKEN} in the header {TOKEN_HEADER}")
        now = int(time.time())

        def read_time(name: str, default: int) -> int:
            return max(now - KEPT_S, min(now + CHUNK_S, int(query.get(name, default))))

        since = read_time("since", 0)
        until = read_time("until", now)
        archive = self._recorder.archive
        if "stored" in query:
            return await archive.read_page(since, until, ChunkName.parse(query["stored"]))
        own = self._recorder.recent.finished | self._recorder.recent.pack_open()
        chunks = {str(name): base64.b64encode(own[name]).decode() for name in own if name.overlaps(since, until)}
        return HistoryPage(chunks=chunks, problem=archive.problem)
