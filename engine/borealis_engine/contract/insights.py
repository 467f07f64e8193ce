"""The performance history: each instance's load and metrics, in 15-minute chunks.

Invariant: a chunk contains no statement literals, and the probe port serves it only to clients with the pod's token.

See docs/design/monitoring.md#performance-history.
"""

import zlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Final, NamedTuple, Self

from borealis_engine.contract.formats import JsonValue

HISTORY: Final = "/history"  # GET -> HistoryPage. A probe path of instances, which needs their token
ENV_INSIGHTS_TOKEN: Final = "BOREALIS_INSIGHTS_TOKEN"  # a client needs it to read statements and the history
STEP_S: Final = 15
STEPS: Final = 60  # of a chunk
CHUNK_S: Final = STEP_S * STEPS
KEPT_S: Final = 86400
RANKINGS: Final = ("waits", "statements", "users", "databases")  # fields of `contract.load.Load`
TOKEN_HEADER: Final = "X-Borealis-Token"  # the API server's proxy removes `Authorization`
# STEPS numbers, with None for gaps. A narrower type would make the parser check every element
type Series = list[Any]


class Figure(StrEnum):
    """A metric that an instance records in its performance history. Rates are per second."""

    LOAD = "load"  # missing while sessions are not sampled
    WRITER = "writer"  # 1 on the writer, else 0
    CPU = "cpuCores"
    MEMORY = "memoryBytes"
    TRANSACTIONS = "transactionsPerSecond"
    GROUP_COMMITS = "groupCommitsPerSecond"
    COMMIT_LATENCY = "commitSeconds"
    CONNECTIONS = "connections"
    LOCK_WAITS = "lockWaits"
    OLDEST_TRANSACTION = "oldestTransactionSeconds"
    LAG = "lagSeconds"
    BUFFER_MISSES = "bufferMissesPerSecond"
    TEMPORARY = "temporaryBytes"
    TRANSACTION_ID_AGE = "transactionIdAge"
    HISTORY_LENGTH = "historyListLength"
    STORAGE = "storageNodeBytes"  # of the fullest member


class ChunkName(NamedTuple):
    """Identifies one version of a 15-minute chunk of performance history.

    A higher version of a chunk contains all data of its lower versions.
    """

    start: int  # seconds since 1970; a multiple of CHUNK_S
    source: int  # random, so that no process replaces another one's chunk
    version: int

    @classmethod
    def parse(cls, text: str) -> ChunkName:
        """Parse the string form of a chunk name. Raise ValueError for any other text."""
        start, source, version = map(int, text.split("-"))
        name = cls(start, source, version)
        if str(name) != text or max(name) >= 1 << 64:
            raise ValueError("not the name of a chunk")
        return name

    def __str__(self) -> str:
        return f"{self.start}-{self.source}-{self.version}"

    @property
    def key(self) -> tuple[int, int]:
        """The start time and the recording process's random ID, which all versions of this history chunk share."""
        return self.start, self.source

    def overlaps(self, since: float, until: float) -> bool:
        """Return whether this chunk of performance history may have samples between `since` and `until`."""
        return since - CHUNK_S < self.start < until


@dataclass(frozen=True, slots=True, kw_only=True)
class WriterChange:
    """An entry of the performance history, which records that an instance became the writer."""

    time: float
    epoch: int


@dataclass(frozen=True, slots=True, kw_only=True)
class HistoryChunk(JsonValue):
    """The metrics and database load that one agent process recorded during the 15 minutes from `start`."""

    pod: str
    start: int
    figures: Mapping[str, Series] = field(default_factory=dict)  # by Figure
    rankings: Mapping[str, Mapping[str, Series]] = field(default_factory=dict)  # the load, by RANKINGS and name
    promotions: tuple[WriterChange, ...] = ()

    def pack(self) -> bytes:
        """Return the compressed JSON."""
        return zlib.compress(self.to_json().encode(), 3)

    @classmethod
    def unpack(cls, packed: bytes) -> Self:
        """Decompress and parse the output of `pack`. Raise TypeError or ValueError for other bytes."""
        try:
            return cls.from_json(zlib.decompress(packed))
        except zlib.error as error:
            raise ValueError(str(error)) from error


@dataclass(frozen=True, slots=True, kw_only=True)
class HistoryPage(JsonValue):
    """One page of performance history, returned by `GET /history?since=SECONDS&until=SECONDS`.

    It contains the instance's own recent 15-minute chunks of history. With `&stored=NAME`, it contains the chunks that
    are kept on the storage nodes, starting at the chunk of that name.
    """

    chunks: Mapping[str, str] = field(default_factory=dict)  # packed and in base64, by ChunkName
    following: str = ""  # the name with which the next page begins; empty on the last page
    problem: str = ""  # why chunks are missing, or are not being stored
