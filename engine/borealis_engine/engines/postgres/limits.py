"""Chooses a server's limits, such as max_connections, and detects when replay needs higher ones.

A hot standby needs at least the writer's values of five limits. Replay writes them into pg_control before it checks
them, so that file shows what the next server needs. Before PostgreSQL 18, max_replication_slots must also cover all
replication origins, and only an error message reveals a shortage.

See docs/design/postgresql.md#limits-for-replay.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from borealis_engine.contract.settings import SLOTS
from borealis_engine.engines.postgres.formats.checkpoint import find_limits, find_timeline
from borealis_engine.engines.postgres.relocation import CONTROL
from borealis_engine.engines.postgres.settings import PostgresConfiguration
from borealis_engine.instance.sql_engine.setup import Purpose
from borealis_engine.instance.sql_engine.values import ReplayLimits
from borealis_engine.service.host.errors import LimitTooLow

MOST_SLOTS: Final = 1024  # max_replication_slots of a server that does not know the writer's value
BOUNDS: Final[Mapping[str, tuple[int, int, str]]] = {  # lowest and highest value, and why
    "max_connections": (20, 100_000, "the agent needs some"),
    "max_worker_processes": (0, 10_000, "each takes memory on every instance"),
    "max_wal_senders": (3, 1024, "the agent streams the WAL to the volume"),
    SLOTS: (1, MOST_SLOTS, "the agent needs one"),
    "max_prepared_transactions": (0, 100_000, "each takes memory on every instance"),
    "max_locks_per_transaction": (10, 100_000, "each takes memory on every instance"),
}
LOWERED_S: Final = 86400.0  # replay work credited for a lowered limit, so that a page image is due immediately
INSUFFICIENT: Final = "because of insufficient parameter settings"  # RecoveryRequiresIntParameter, xlogrecovery.c
_SHORTAGES: Final = {  # limit -> the error with which a too low value aborts recovery, and the remedy
    SLOTS: (
        re.compile(r"(?m)^(FATAL|PANIC):  \w+: could not find free replication state"),
        "the database has more replication origins; drop subscriptions, and set it again",
    ),
    "max_prepared_transactions": (
        re.compile(r"(?m)^FATAL:  \w+: maximum number of prepared transactions reached"),
        "more transactions are prepared, or were since the last page image; finish them, and fail over",
    ),
}


class Limits:
    """Tracks the limits, such as max_connections, that one server needs in order to replay the writer's WAL."""

    def __init__(self, data: Path) -> None:
        self._control = data / CONTROL
        self._highest: dict[str, int] = {}  # see `ReplayLimits`; empty until `choose`
        self._needed: dict[str, int] = {}
        self._shortages: set[str] = set()  # the limits that the server log has reported as too low
        self._imaged: Mapping[str, int] = {}  # see `measure_lowering`
        self._lowered_in = 0
        self._lowered_s = 0.0

    def choose(self, configuration: PostgresConfiguration) -> PostgresConfiguration:
        """Return `configuration` with the values of max_connections and similar limits with which to start the server.

        A hot standby needs at least the values with which the WAL was written. They are read from pg_control, so the
        page image must already be extracted.
        """
        self._highest = dict(configuration.floor)
        self._needed = {name: value for name, value in self._highest.items() if name == SLOTS}
        self._read_control()
        self._imaged = dict(self._highest)
        wanted = configuration.wanted_limits
        if configuration.purpose is not Purpose.CLIENTS:  # a restored server writes its limits into the new image
            return replace(configuration, limits={**self._highest, SLOTS: MOST_SLOTS})
        if configuration.leads and any(value > wanted[name] for name, value in self._highest.items()):
            return replace(configuration, limits=wanted, is_hot=False)
        return replace(configuration, limits={name: max(n, self._highest.get(name, 0)) for name, n in wanted.items()})

    def read(self, configuration: PostgresConfiguration) -> ReplayLimits:
        """Return max_connections and similar limits: as running, as the user requests, and as WAL replay requires.

        The result is empty until `choose` has picked the values for the server's start.
        """
        if configuration.limits is None:
            return ReplayLimits()
        self._read_control()
        return ReplayLimits(
            running=configuration.limits,
            wanted=configuration.wanted_limits,
            needed=dict(self._needed),
            highest=dict(self._highest),
        )

    def note_text(self, text: str) -> None:
        """Scan server log lines for recovery failures caused by too low a setting, such as max_replication_slots.

        This is called on the thread that reads the server log.
        """
        if "FATAL:" in text or "PANIC:" in text:
            self._shortages |= {name for name, (message, _) in _SHORTAGES.items() if message.search(text)}

    def explain_end(self, configuration: PostgresConfiguration) -> LimitTooLow | None:
        """Return a LimitTooLow error if recovery failed because the user lowered a setting that the WAL still needs.

        The error names the setting. Return None if the server exited for another reason.
        """
        name = None if configuration.is_hot else min(self._shortages, default=None)
        return None if name is None else LimitTooLow(name, _SHORTAGES[name][1])

    def measure_lowering(self, timeline: int) -> float:
        """Return seconds to add to the estimated replay time, to force a new page image after a setting was lowered.

        After the user lowers a setting such as max_connections, replicas that start from an older page image still need
        the higher value. The materializer makes a new image once the estimated replay time is high enough. So the
        result grows with each call, until there is a restartpoint on the timeline on which the lower value was first
        seen.
        """
        restartpoint = self._read_control()
        if any(value < self._imaged[name] for name, value in self._needed.items()):
            self._lowered_in = timeline
        self._imaged = dict(self._needed)
        self._lowered_s += LOWERED_S * (0 < restartpoint < self._lowered_in)
        return self._lowered_s

    def _read_control(self) -> int:
        """Read from pg_control the minimum values that WAL replay requires for settings such as max_connections.

        Return the timeline of the last restartpoint, or 0 if the data directory has been deleted.
        """
        timeline = 0
        with suppress(FileNotFoundError):
            control = self._control.read_bytes()
            self._needed = self._needed | find_limits(control)
            timeline = find_timeline(control)
        if SLOTS in self._shortages:
            self._needed[SLOTS] = MOST_SLOTS
        self._highest |= {name: max(value, self._highest.get(name, 0)) for name, value in self._needed.items()}
        return timeline
