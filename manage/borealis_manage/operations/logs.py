"""Reads and follows the logs of a cluster's pods and of the operator, merged in time order."""

import heapq
import json
import math
import queue
import re
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final
from urllib.parse import urlencode

from borealis_engine.contract.dbcluster.status import read_status

from borealis_manage.errors import CommandError, NotFound, OperationFailed, RequestFailed, Unreachable
from borealis_manage.kube.client import TIMEOUT_S, ApiClient, Object
from borealis_manage.operations import clusters, pods
from borealis_manage.phrases import Argument, list_parts

GROUPS: Final = ("writer", "readers", "instances", "storage", "materializer", "proxy", "gateway", "operator", "all")
LOCAL_OPERATOR: Final = "/local/operator/log"  # in local mode the operator has no pod
QUIET_S: Final = 60.0  # a stream that is silent for this long is reopened, because its pod's node may be gone
POLL_S: Final = 2.0  # the interval between polls for new pods, and between attempts to open a log
LINGER_S: Final = 10.0  # how long a log is still followed after its pod stops matching, such as a former writer
LEAD_IN: Final = 10  # the number of earlier lines shown for a pod that starts matching, such as a new writer
NEVER: Final = datetime.fromtimestamp(0, UTC)
BACKLOG: Final = 1000  # lines that wait for a slow caller
# PostgreSQL's verbose log adds a line with the place in its source to each message, and the code for success
# to its first. mysqld begins each with the time and a thread's number.
NOISE: Final = re.compile(r"\nLOCATION:  .*|(?<=^LOG:  )00000: |^[-\d]{10}T[\d:.]+Z \d+ (?=\[)", re.MULTILINE)
Notify = Callable[[str], None]  # called with the reason when one log cannot be read; the others continue


@dataclass(frozen=True, slots=True, kw_only=True)
class LogSource:
    """Identifies the log of a pod's main container."""

    name: str
    path: str
    container: str = ""
    about: str = ""  # of the operator: `namespace/name`; lines about other clusters are left out
    restarted: bool = False  # there is a previous run


@dataclass(frozen=True, slots=True, kw_only=True)
class LogRange:
    """Selects the lines to read from each log."""

    since: datetime | None = None
    tail: int | None = None
    previous: bool = False  # read the log of the previous, terminated container


@dataclass(frozen=True, slots=True, kw_only=True)
class LogLine:
    """One line of a log."""

    source: str
    time: datetime  # when Kubernetes received it
    text: str
    entry: Mapping[str, Any] | None  # its fields, if it is one of Borealis's lines of JSON


def find_sources(client: ApiClient, cluster: Object, which: str, notify: Notify) -> list[LogSource]:
    """Return the pod logs that `which` selects. Raise NotFound if there are none.

    `which` is a group such as `writer` or `all`, or the name of a DBInstance or pod, with or without the cluster
    prefix. While there is no writer, `writer` selects all instances, because their logs explain why.
    """
    if which == "operator":
        return _find_operator(client, cluster)
    name = cluster["metadata"]["name"]
    own = pods.list_pods(client, cluster)
    writer = read_status(cluster).writer
    if which == "writer" and own and all(pod["metadata"]["name"] != writer for pod in own):
        why = "is a secondary" if clusters.is_secondary(cluster) else "has no writer now"
        which = "instances"
        if clusters.is_secondary(cluster) and all(pods.label(pod, pods.COMPONENT) != "instance" for pod in own):
            which = "gateway"
        notify(f"{name} {why}: these are the logs of {'all its instances' if which == 'instances' else 'its gateway'}")
    found = [describe_source(pod) for pod in own if {which, f"{name}-{which}"} & _list_aliases(pod, writer)]
    if which == "all":
        try:
            found += _find_operator(client, cluster)
        except CommandError as error:
            notify(f"without the operator's log: {error}")
    if not found and not own and clusters.is_stopped(cluster):
        raise NotFound(
            f"{name} is stopped, and its logs have gone with its pods",
            reason="Stopped",
            remedy=(Argument("exported"), " reads those in the store"),
        )
    if not found:
        names = ", ".join(sorted(pod["metadata"]["name"].removeprefix(f"{name}-") for pod in own)) or "none"
        choices = "" if which in GROUPS else f"name one of {', '.join(GROUPS)}, or a pod; "
        raise NotFound(f'{name} has no pod for "{which}"', remedy=f"{choices}its pods are {names}")
    return sorted(found, key=lambda source: source.name)


def _list_aliases(pod: Object, writer: str | None) -> set[str]:
    name = pod["metadata"]["name"]
    component = pods.label(pod, pods.COMPONENT)
    aliases = {"all", name, component, pods.label(pod, pods.INSTANCE)}
    if component == "instance":
        aliases |= {"instances", "writer"} if name == writer else {"instances", "reader", "readers"}
    return aliases - {""}


def describe_source(pod: Object) -> LogSource:
    """Return the log source of a pod's main container, which is named after its component. Ignore any sidecars."""
    names = [each["name"] for each in pod["spec"]["containers"]]
    container = next((name for name in names if name in (pods.label(pod, pods.COMPONENT), "operator")), names[0])
    statuses = (pod.get("status") or {}).get("containerStatuses") or ()
    restarted = any(each["name"] == container and each.get("restartCount") for each in statuses)
    return LogSource(
        name=pod["metadata"]["name"], path=f"{pods.pod_path(pod)}/log", container=container, restarted=restarted
    )


def _find_operator(client: ApiClient, cluster: Object) -> list[LogSource]:
    about = f"{cluster['metadata']['namespace']}/{cluster['metadata']['name']}"
    if client.local:
        return [LogSource(name="operator", path=LOCAL_OPERATOR, about=about)]
    if found := pods.list_operator_pods(client):
        return [replace(describe_source(pod), about=about) for pod in found]
    raise NotFound(
        f"no pod in {client.place} has the label {pods.OPERATOR_SELECTOR}", remedy="install the operator's chart"
    )


def read_log(client: ApiClient, source: LogSource, wanted: LogRange, *, follow: bool = False) -> Iterator[LogLine]:
    """Yield the lines of one pod's log. With `follow`, continue until the container exits or the stream times out."""
    query = {
        "container": source.container,
        "timestamps": "true",
        "sinceTime": wanted.since and f"{wanted.since.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}",
        "tailLines": wanted.tail is not None and str(wanted.tail),
        "previous": wanted.previous and "true",
        "follow": follow and "true",
    }
    path = f"{source.path}?{urlencode({name: value for name, value in query.items() if value})}"
    moment = NEVER
    for line in client.lines(path, timeout=QUIET_S if follow else TIMEOUT_S):
        stamp, _, text = line.partition(" ")
        try:
            moment = datetime.fromisoformat(stamp)
        except ValueError:  # a message from the kubelet itself, such as that the log is gone
            text = line
        entry = _parse_entry(text)
        if not (source.about and entry and entry.get("cluster", source.about) != source.about):
            yield LogLine(source=source.name, time=moment, text=text, entry=entry)


def _parse_entry(text: str) -> Mapping[str, Any] | None:
    with suppress(ValueError):
        if text.startswith("{") and isinstance((entry := json.loads(text)).get("message"), str):
            return dict(entry)
    return None


def read_logs(client: ApiClient, sources: Sequence[LogSource], wanted: LogRange, notify: Notify) -> Iterator[LogLine]:
    """Yield the lines of several logs in time order. Raise CommandError if none of them can be read."""
    failures: list[str] = []

    def read(source: LogSource) -> Iterator[LogLine]:
        try:
            yield from read_log(client, source, wanted)
        except CommandError as error:
            failures.append(f"cannot read the log of {source.name}: {error}")
            if len(failures) == len(sources):
                raise OperationFailed(
                    (f"cannot read the log of {source.name}: ", *list_parts(error.problem)), remedy=error.remedy
                ) from error
            notify(failures[-1])

    return heapq.merge(*map(read, sources), key=lambda line: line.time)


def follow_logs(client: ApiClient, cluster: Object, which: str, wanted: LogRange, notify: Notify) -> Iterator[LogLine]:
    """Yield the existing lines in time order, then new ones as they arrive. Raise NotFound once the cluster is gone.

    This continues across container restarts, failovers, new pods and API server outages. Each problem is reported once.
    """
    once = _without_repeats(notify)
    sources = find_sources(client, cluster, which, notify)
    last = dict[str, datetime]()
    try:
        for line in read_logs(client, sources, wanted, once):
            last[line.source] = line.time
            yield line
    except CommandError as error:  # pods that are starting have no log yet
        once(str(error))
    arrivals: queue.Queue[LogLine | str] = queue.Queue(BACKLOG)
    start = partial(LogFollower, client, arrivals.put)
    followers = {each.name: start(each, after=last.get(each.name), lead_in=0) for each in sources}
    try:
        while True:
            yield from _drain(arrivals, once)
            for source in _find_again(client, cluster, which, once):
                before = followers.get(source.name)
                if not (before and before.renew()):
                    followers[source.name] = start(source, after=before.after if before else None, lead_in=LEAD_IN)
    finally:
        for follower in followers.values():
            follower.stop()


def _drain(arrivals: queue.Queue[LogLine | str], notify: Notify) -> Iterator[LogLine]:
    """Yield the log lines that arrive in the queue during one polling interval."""
    deadline = time.monotonic() + POLL_S
    with suppress(queue.Empty):
        while (left := deadline - time.monotonic()) > 0:
            arrival = arrivals.get(timeout=left)
            if isinstance(arrival, str):
                notify(arrival)
            else:
                yield arrival


def _find_again(client: ApiClient, cluster: Object, which: str, notify: Notify) -> list[LogSource]:
    name = cluster["metadata"]["name"]
    namespace = cluster["metadata"]["namespace"]
    try:
        if live := client.find(clusters.cluster_path(namespace, name)):
            return find_sources(client, live, which, notify)
    except CommandError as error:
        notify(f"trying again: {error}")
        return []
    raise NotFound(f"DBCluster {name} is deleted")


def _without_repeats(notify: Notify) -> Notify:
    """Wrap `notify` so that it suppresses a message that it has recently received already."""
    heard: dict[str, float] = {}

    def once(text: str) -> None:
        if time.monotonic() - heard.get(text, -math.inf) > QUIET_S:
            notify(text)
        heard[text] = time.monotonic()

    return once


class LogFollower:
    """A thread that streams one pod's log, and reconnects whenever the stream ends.

    It stops by itself unless `renew` is called periodically.
    """

    def __init__(
        self,
        client: ApiClient,
        deliver: Callable[[LogLine | str], None],
        source: LogSource,
        *,
        after: datetime | None,
        lead_in: int,
    ) -> None:
        """Start a thread that streams a pod's log to `deliver`.

        It begins with the lines logged after the time `after`, or with the last `lead_in` lines if `after` is None.
        """
        self._lead_in = lead_in
        self.after = after  # time of the last line that was delivered
        self._client = client
        self._deliver = deliver
        self._source = source
        self._until = time.monotonic() + LINGER_S
        self._thread = threading.Thread(target=self._run, name=f"log of {source.name}", daemon=True)
        self._thread.start()

    def renew(self) -> bool:
        """Extend the time for which this thread keeps following the log. Return False if it has already exited."""
        self._until = time.monotonic() + LINGER_S
        return self._thread.is_alive()

    def stop(self) -> None:
        """Deliver no further line."""
        self._until = 0.0

    def _run(self) -> None:
        while time.monotonic() < self._until:
            try:
                self._deliver_new()
            except Unreachable:  # a read timeout, or an API server outage, which the poll for new pods reports
                pass
            except CommandError as error:
                if not (isinstance(error, RequestFailed) and error.status == 404):  # pods come and go
                    self._deliver(f"cannot read the log of {self._source.name}: {error}")
                self._lead_in = LEAD_IN  # a pod that starts has written its first lines before the next attempt
            time.sleep(POLL_S)

    def _deliver_new(self) -> None:
        if self.after is None and not self._lead_in:
            newest = read_log(self._client, replace(self._source, about=""), LogRange(tail=1))
            self.after = max((line.time for line in newest), default=NEVER)
        known = self.after  # sinceTime has a resolution of seconds, so some lines are repeated
        wanted = LogRange(since=known) if known else LogRange(tail=self._lead_in)
        for line in read_log(self._client, self._source, wanted, follow=True):
            if time.monotonic() >= self._until:
                return
            if known is None or line.time > known:
                self._deliver(line)
                self.after = line.time
