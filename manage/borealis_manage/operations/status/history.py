"""A cluster's past: its Kubernetes events, and the Snapshots, failovers and other entries on its time line."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Final
from urllib.parse import urlencode

from borealis_engine.contract.dbcluster.status import DBClusterStatus, read_status

from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations.status.observation import list_dependents

FAILOVERS: Final = ("FailoverStarted", "SwitchoverStarted", "GlobalFailover")  # reasons of events


@dataclass(frozen=True, slots=True, kw_only=True)
class TimelineEntry:
    """A timestamped console entry: a Kubernetes event, a log line, or a Snapshot, failover, backtrack or upgrade."""

    time: datetime
    kind: str  # the reason of an event; or `snapshot`, `failover`, `backtrack` or `upgrade`
    text: str
    is_warning: bool = False
    snapshot: str = ""  # the Snapshot's name, if `kind` is `snapshot`


def list_events(client: ApiClient, cluster: Object) -> list[TimelineEntry]:
    """Return the events of a DBCluster that Kubernetes still has, the oldest first."""
    own = cluster["metadata"]
    query = urlencode({"fieldSelector": f"involvedObject.name={own['name']}"})
    found = (
        TimelineEntry(
            time=datetime.fromisoformat(each.get("lastTimestamp") or each["metadata"]["creationTimestamp"]),
            kind=each.get("reason", ""),
            text=each.get("message", ""),
            is_warning=each.get("type") == "Warning",
        )
        for each in client.items(f"/api/v1/namespaces/{own['namespace']}/events?{query}")
        if each["involvedObject"].get("uid") == own["uid"]
    )
    return sorted(found, key=lambda each: each.time)


def list_marks(client: ApiClient, cluster: Object) -> list[TimelineEntry]:
    """Return Snapshots, failovers, backtracks and the last upgrade, the oldest first."""
    marks = [*_list_in_status(read_status(cluster))]
    last = next((each.time for each in marks if each.kind == "failover"), None)
    for event in list_events(client, cluster):
        if event.kind in FAILOVERS and (last is None or (last - event.time).total_seconds() > 2):
            marks.append(TimelineEntry(time=event.time, kind="failover", text=event.text))
    for snapshot in list_dependents(client, cluster, "snapshots"):
        name = snapshot["metadata"]["name"]
        status = snapshot.get("status") or {}
        if status.get("status") == "available" and status.get("time"):
            marks.append(
                TimelineEntry(time=datetime.fromisoformat(status["time"]), kind="snapshot", text=name, snapshot=name)
            )
    for backtrack in list_dependents(client, cluster, "backtracks"):
        status = backtrack.get("status") or {}
        if left := status.get("leftTime"):
            marks.append(
                TimelineEntry(time=datetime.fromisoformat(left), kind="backtrack", text=f"to {status.get('point')}")
            )
    return sorted(marks, key=lambda each: each.time)


def _list_in_status(status: DBClusterStatus) -> Iterator[TimelineEntry]:
    """Yield the last failover and the last upgrade from the status, because their events expire after an hour."""
    if (failover := status.last_failover).start_time:
        text = f"from {failover.old_writer or 'no writer'} to {failover.new_writer or 'no writer yet'}"
        yield TimelineEntry(time=datetime.fromisoformat(failover.start_time), kind="failover", text=text)
    if (change := status.last_version_change).time and change.is_upgrade:
        text = f"from version {change.old} to {change.new}"
        yield TimelineEntry(time=datetime.fromisoformat(change.time), kind="upgrade", text=text)
