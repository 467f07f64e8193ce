"""Fetches a cluster's performance history, which is recorded in chunks of consecutive samples.

Each instance serves its own recent chunks. Older chunks have been stored, and any instance can serve them.
"""

import base64
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from borealis_engine.contract.insights import HISTORY, ChunkName, HistoryChunk, HistoryPage

from borealis_manage.errors import CommandError, NotInstalled, RequestFailed
from borealis_manage.kube.client import TIMEOUT_S, ApiClient, Object
from borealis_manage.operations import clusters, pods
from borealis_manage.operations.pods import list_instance_pods, name_instance
from borealis_manage.operations.status.load import NO_SUCH_PATH, REASONS, Sampling
from borealis_manage.operations.status.observation import MAX_CONCURRENT

OLDER: Final = "records no history: its pod is of an older release, and needs a newer engine image"
NO_INSTANCE: Final = "no instance serves it: see `borealis status`"


@dataclass(slots=True)
class RecordedHistory:
    """The chunks of performance samples fetched so far. If a chunk arrives twice, its newest version is kept."""

    instances: Sequence[str] = ()  # that have a pod now
    notes: list[str] = field(default_factory=list)  # what is missing, and why
    _chunks: dict[tuple[int, int], tuple[int, str]] = field(default_factory=dict)

    def add_page(self, page: HistoryPage) -> None:
        """Add the chunks from one page of an instance's response."""
        for text, packed in page.chunks.items():
            name = ChunkName.parse(text)
            self._chunks[name.key] = max(self._chunks.get(name.key, (0, "")), (name.version, packed))

    def __iter__(self) -> Iterator[HistoryChunk]:
        """Yield the chunks of performance samples, oldest first.

        Each is unpacked only when it is needed, because a day's history of 16 instances has millions of values.
        """
        for key in sorted(self._chunks):
            try:
                yield HistoryChunk.unpack(base64.b64decode(self._chunks[key][1]))
            except (TypeError, ValueError) as error:
                raise _explain_format(error) from error


def read_history(client: ApiClient, cluster: Object, since: float, until: float) -> RecordedHistory:
    """Fetch the performance history of a period from the cluster's instances.

    Raise RequestFailed without permission to get pods/proxy, and CommandError if the cluster is stopped.
    """
    clusters.require_running(cluster)
    asked = list_instance_pods(client, cluster)
    history = RecordedHistory(instances=[name_instance(pod) for pod in asked])
    query = f"since={since:.0f}&until={until:.0f}"
    answering = list[Object]()
    with ThreadPoolExecutor(MAX_CONCURRENT) as pool:
        for pod, page in zip(asked, pool.map(partial(_read_page, client, query), asked), strict=True):
            if isinstance(page, str):
                history.notes.append(f"{name_instance(pod)} {page}")
                continue
            answering.append(pod)
            history.add_page(page)
            if page.problem:
                history.notes.append(f"{name_instance(pod)} keeps only its last hour, in memory: {page.problem}")
    problem = NO_INSTANCE
    for pod in (*answering[1:2], *answering[:1]):  # a reader first, because the writer's agent also carries commits
        if not (problem := _read_stored(client, query, pod, history)):
            return history
    history.notes.append(f"The stored history is missing or incomplete: {problem}")
    return history


def _read_stored(client: ApiClient, query: str, pod: Object, history: RecordedHistory) -> str:
    """Fetch the older, persisted part of the performance history through `pod`, and add it to `history`.

    `query` is the URL query string that selects the period. Return "" on success, or else the reason why some of it is
    missing.
    """
    following = str(ChunkName(0, 0, 0))
    problem = ""
    while following:
        page = _read_page(client, f"{query}&stored={following}", pod, TIMEOUT_S)
        if isinstance(page, str):
            return f"{name_instance(pod)} {page}"
        history.add_page(page)
        following = page.following
        problem = problem or page.problem
    return problem


def _read_page(client: ApiClient, query: str, pod: Object, seconds: float = pods.METRICS_S) -> HistoryPage | str:
    """Request one page of results from an instance's performance history. Return it, or an error message.

    `query` is the URL's query string, and `seconds` is the timeout.
    """
    try:
        return HistoryPage.from_json("".join(pods.read_probe(client, pod, f"{HISTORY}?{query}", seconds)))
    except CommandError as error:
        if isinstance(error, RequestFailed) and error.status in (401, 403):
            raise
        return OLDER if NO_SUCH_PATH in str(error) else REASONS[Sampling.SILENT]
    except (TypeError, ValueError) as error:
        raise _explain_format(error) from error


def _explain_format(error: Exception) -> NotInstalled:
    return NotInstalled(f"cannot read the performance history ({error})", remedy="install a newer command")
