"""Finds the transactions that destroyed data, by searching the transaction log in a temporary pod.

See docs/design/undo.md#log-search.
"""

import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.transactions import SearchResult, TransactionQuery

from borealis_manage.errors import InvalidArgument
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import access, clusters, pods
from borealis_manage.operations.jobs.manifest import Job
from borealis_manage.operations.jobs.running import await_job, find_job, start_job
from borealis_manage.operations.past.findings import PastIncident, PastTransaction, TransactionHistory
from borealis_manage.operations.past.rewinds import is_incident_undone, is_undone, list_rewinds
from borealis_manage.operations.sql.endpoints import open_session
from borealis_manage.operations.status.observation import list_dependents
from borealis_manage.operations.times import render_time
from borealis_manage.operations.trust import find_trust
from borealis_manage.operations.waiting import DONE, Pending, Verdict, Wait
from borealis_manage.phrases import Argument
from borealis_manage.progress import Progress

JOB_KIND: Final = "history"
MODULE: Final = "borealis_engine.main.transaction_search"
RESUME_S: Final = 120.0


def find_transactions(
    client: ApiClient, cluster: Object, query: TransactionQuery, progress: Progress, *, timeout: float
) -> TransactionHistory:
    """Search the cluster's transaction log for destructive transactions that match `query`, and return them."""
    pod = begin_search(client, cluster, query, progress)
    return read_search(client, cluster, await_job(client, pod, progress, timeout))


def begin_search(client: ApiClient, cluster: Object, query: TransactionQuery, progress: Progress) -> Object:
    """Start the transaction search job, and return its pod. A paused cluster is resumed first."""
    until = time.time() if query.until is None else query.until
    if query.since >= until:
        raise InvalidArgument("the period is empty", field=Argument("since"), remedy="give a time before its end")
    prepare_log(client, cluster, progress)
    request = replace(query, knows_all_kinds=True).to_json()
    return start_job(client, cluster, Job(kind=JOB_KIND, module=MODULE, request=request, reads_volume=True))


def prepare_log(client: ApiClient, cluster: Object, progress: Progress) -> None:
    """Wait until a job can read the cluster's log. A paused cluster is resumed."""
    clusters.require_running(cluster)
    access.read_master(client, cluster)
    if clusters.phase_of(cluster) in (Phase.PAUSING, Phase.PAUSED):
        progress("resuming the cluster")
        _resume(client, cluster)
    if cluster["spec"].get("backup"):
        _await_materializer(client, cluster, progress)


def find_search(client: ApiClient, cluster: Object, name: str) -> Object | None:
    """Return the pod of a transaction search, or None. The user must be allowed to read the master user's Secret."""
    return find_job(client, cluster, JOB_KIND, name)


def read_search(client: ApiClient, cluster: Object, answer: str) -> TransactionHistory:
    """Parse a search job's result, and mark the transactions that a backtrack has undone."""
    result = SearchResult.from_json(answer)
    rewinds = list_rewinds(result.backtracks, list_dependents(client, cluster, "backtracks"))
    created = datetime.fromisoformat(clusters.volume_created(cluster)).timestamp()
    since = render_time(datetime.fromtimestamp(int(max(result.query.since, result.retained_since, created)), UTC))
    return TransactionHistory(
        name=cluster["metadata"]["name"],
        namespace=cluster["metadata"]["namespace"],
        since=since,
        transactions=[PastTransaction(found=each, undone=is_undone(each, rewinds)) for each in result.transactions],
        omitted=result.omitted,
        series=[PastTransaction(found=each, undone=is_undone(each, rewinds)) for each in result.series],
        incidents=[PastIncident(found=each, undone=is_incident_undone(each, rewinds)) for each in result.incidents],
        omitted_incidents=result.omitted_incidents,
        scanned=result.scanned,
        notes=[*result.notes, *_list_notes(cluster, result, since)],
    )


def _list_notes(cluster: Object, result: SearchResult, since: str) -> Iterator[str]:
    if result.retained_since > result.query.since:
        yield f"the retained log begins at {since}"
    if not cluster["spec"].get("backtrackWindow") and not cluster["spec"].get("backup"):
        yield "without spec.backtrackWindow or spec.backup, the next page image ends the retention of this log"
    if result.omitted:
        yield f"{result.omitted:,} more transactions match; the most repetitive ones are left out first"
    if result.omitted_series:
        yield f"{result.omitted_series:,} more series of small transactions match"
    if result.omitted_incidents:
        yield f"{result.omitted_incidents:,} more incidents match; a shorter period or a higher limit shows them"
    if result.transactions and not result.incidents:
        yield "the cluster's image is from a release without incidents, so a mistake may begin before its first entry"


def _resume(client: ApiClient, cluster: Object) -> None:
    with access.reach(client, cluster) as login, tempfile.TemporaryDirectory() as folder:
        trust = find_trust(client, cluster, Path(folder, "ca.crt"), reader=False)
        with open_session(replace(login, database=login.engine.default_database), trust, lambda notice: None):
            pass  # a connection resumes it


def _await_materializer(client: ApiClient, cluster: Object, progress: Progress) -> None:
    """Wait until the pod of the materializer, which writes the cluster's backup, exists.

    The search pod is modelled on it, because no other pod has the credentials for reading the backup.
    """

    def judge(found: Sequence[Object]) -> Verdict:
        exists = any(pods.label(pod, pods.COMPONENT) == "materializer" for pod in found)
        return DONE if exists else Pending("waiting for the materializer, whose settings lead to the backup")

    Wait(progress, RESUME_S, "the cluster has no materializer").until(partial(pods.list_pods, client, cluster), judge)
