"""Adds the login events that proxy pods report to an instance's audit log.

Invariant: a proxy can add only logins, logouts and notices of lost events. Each record names it in the field `proxy`.
"""

import asyncio
from collections import deque
from datetime import datetime
from typing import Final

from borealis_engine.contract.audit import LogEvent, RecordKind, render_time
from borealis_engine.contract.proxy import LoginBatch
from borealis_engine.instance.sql_engine.log_sink import LogSink

KINDS: Final = (RecordKind.LOGIN, RecordKind.LOGIN_FAILED, RecordKind.LOGOUT, RecordKind.GAP)
REMEMBERED: Final = 1000  # batches


class ProxyLogins:
    """Receives login events from proxy pods. A batch that is resent after a lost response is recorded only once."""

    def __init__(self, sink: LogSink) -> None:
        self._sink = sink
        self._recorded = deque[str](maxlen=REMEMBERED)

    async def record(self, text: bytes) -> None:
        """Record a LoginBatch. Raise ValueError or TypeError if it is malformed."""
        batch = LoginBatch.from_json(text)
        if not batch.proxy or any(event.kind not in KINDS for event in batch.events):
            raise ValueError(f"a batch must name its proxy, and have only events of the kinds {', '.join(KINDS)}")
        events = [_copy_event(event, str(batch.proxy)) for event in batch.events]
        if batch.uid not in self._recorded:
            self._recorded.append(batch.uid)
            await asyncio.to_thread(self._sink.add, events)


def _copy_event(event: LogEvent, proxy: str) -> LogEvent:
    """Copy only the login fields of a proxy's event. The time is validated, since it becomes part of an object name."""
    return LogEvent(
        time=render_time(datetime.fromisoformat(event.time).timestamp()),
        kind=event.kind,
        message=str(event.message),
        role=str(event.role),
        identity=str(event.identity),
        client=str(event.client),
        database=str(event.database),
        session=str(event.session),
        truncated=bool(event.truncated),
        missing=int(event.missing),
        proxy=proxy,
    )
