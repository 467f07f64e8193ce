"""Restores tables or a database into the running cluster: a job copies them from a temporary clone.

See docs/design/undo.md#table-restores.
"""

import time
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from borealis_engine.contract.dbcluster.conditions import ConditionType
from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.jobs import ENV_JOB_REQUEST
from borealis_engine.contract.text import escape_line
from borealis_engine.contract.transactions import TransactionQuery

from borealis_manage.errors import (
    InvalidArgument,
    InvalidState,
    NotFound,
    Refused,
    RequestFailed,
    Superseded,
    Unavailable,
    Unreachable,
)
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import access, clusters, declarations
from borealis_manage.operations.jobs import running
from borealis_manage.operations.jobs.manifest import Job
from borealis_manage.operations.past import points, temporary_clone, transactions
from borealis_manage.operations.past.findings import PastTransaction, name_table
from borealis_manage.operations.trust import choose_host
from borealis_manage.operations.waiting import DONE, Pending, Verdict, Wait
from borealis_manage.phrases import Argument, see
from borealis_manage.progress import Progress
from borealis_manage.restoring.values import RestoreOrder, RestoreRequest, RestoreResult, WriterAddress

JOB_KIND: Final = "restore"
OFFERED: Final = 10  # how many restore points are suggested if the request has none
OFFERED_S: Final = 24 * 3600.0
CONNECT_S: Final = 120.0  # longer than a failover, or the resumption of a serverless cluster
CLONE_S: Final = 6 * 3600.0  # how long an unattended job waits for its clone


def check_restore(client: ApiClient, cluster: Object, request: RestoreRequest, point: Mapping[str, str]) -> None:
    """Raise CommandError if a restore cannot begin."""
    access.read_master(client, cluster)
    require_writable(cluster)
    if request.new_name and len(request.tables) > 1:
        raise InvalidArgument("it names one copy", field=Argument("as"), remedy="restore one table at a time")
    if not all(request.tables or (request.database,)):
        raise InvalidArgument("a name is empty")
    if point:
        points.locate_point(client, cluster, point)


def run_restore(
    client: ApiClient,
    cluster: Object,
    request: RestoreRequest,
    point: Mapping[str, str],
    progress: Progress,
    *,
    timeout: float,
) -> RestoreResult:
    """Restore tables or a database as of `point`, and wait for the result.

    If `point` is empty, raise InvalidArgument with a list of suitable restore points from the last day. No point is
    chosen automatically, because different tables may have had the same name. An exception from the `progress` callback
    interrupts the restore.
    """
    check_restore(client, cluster, request, point)
    if not point:
        raise _offer_points(client, cluster, request, progress, timeout)
    with temporary_clone.open_clone(client, cluster, point, progress, timeout, writable=_must_write(cluster)) as clone:
        job = _plan_job(client, cluster, clone, request, CONNECT_S)
        pod = running.start_job(client, cluster, job)
        return RestoreResult.from_json(running.await_job(client, pod, progress, timeout, restore_progress))


def begin_restore(client: ApiClient, cluster: Object, request: RestoreRequest, point: Mapping[str, str]) -> Object:
    """Start a table or database restore without waiting for it, and return the pod that runs it.

    That pod waits by itself until the temporary clone that it copies from is ready.
    """
    check_restore(client, cluster, request, point)
    clone = temporary_clone.create_clone(client, cluster, point, writable=_must_write(cluster))

    def judge(live: Object) -> Verdict:
        temporary_clone.clone_progress(live)
        try:
            find_writer(client, live)
        except Unavailable as error:
            return Pending(error.problem)
        return DONE

    try:
        path = clusters.cluster_path(cluster["metadata"]["namespace"], clone["metadata"]["name"])
        Wait(lambda _: None, CONNECT_S, "the temporary clone has no endpoint").for_object(client, path, judge)
        return running.start_job(client, cluster, _plan_job(client, cluster, clone, request, CLONE_S))
    except BaseException:
        temporary_clone.delete_clone(client, clone)
        raise


def find_restore(client: ApiClient, cluster: Object, name: str) -> Object:
    """Return the pod of a table or database restore. The user must be allowed to read the master user's Secret."""
    if (pod := running.find_job(client, cluster, JOB_KIND, name)) is None:
        raise NotFound("the pod of this restore is deleted, and its result with it")
    return pod


def restore_progress(client: ApiClient, pod: Object) -> Verdict:
    """Return the progress of a table or database restore.

    Abort it by deleting its pod if it cannot succeed, or if the cluster's storage is about to become full.
    """
    verdict = running.job_progress(client, pod)
    if verdict is DONE:
        return DONE
    variables = (each for container in pod["spec"]["containers"] for each in container.get("env", ()))
    order = RestoreOrder.from_json(next(each["value"] for each in variables if each["name"] == ENV_JOB_REQUEST))
    try:
        cloning = _judge_servers(client, pod["metadata"]["namespace"], order)
    except (RequestFailed, Unreachable) as error:  # the job needs no API server
        return Pending(error.problem)
    except InvalidState, Refused, Superseded:
        running.delete_job(client, pod)
        raise
    return verdict if cloning is DONE else cloning


def _judge_servers(client: ApiClient, namespace: str, order: RestoreOrder) -> Verdict:
    if cluster := client.find(clusters.cluster_path(namespace, order.cluster.cluster)):
        require_writable(cluster)
        if _is_nearly_full(cluster) and not order.was_nearly_full:
            raise _explain_space(cluster, "the restore is interrupted, so that it does not fill the volume")
    clone = client.find(clusters.cluster_path(namespace, order.clone.cluster))
    if clone is None or clusters.is_deleted(clone):
        raise Superseded("the temporary clone is deleted", remedy="restore again")
    return temporary_clone.clone_progress(clone)


def require_writable(cluster: Object) -> None:
    """Raise CommandError unless a job can write to the cluster."""
    clusters.require_running(cluster)
    clusters.require_undeleted(cluster, "nothing can be restored into it")
    clusters.require_primary(cluster, "restore into it")
    if read_status(cluster).condition(ConditionType.STORAGE_SPACE).reason == "Full":
        raise _explain_space(cluster, "nothing can be restored into a full volume")


def _is_nearly_full(cluster: Object) -> bool:
    return read_status(cluster).condition(ConditionType.STORAGE_SPACE).reason == "NearlyFull"


def _explain_space(cluster: Object, problem: str) -> InvalidState:
    error = InvalidState(problem, remedy="enlarge the volume first", reason="StorageFull")
    return error.add_detail(f"StorageSpace: {read_status(cluster).condition(ConditionType.STORAGE_SPACE).message}")


def _offer_points(
    client: ApiClient, cluster: Object, request: RestoreRequest, progress: Progress, timeout: float
) -> InvalidArgument:
    table = request.tables[0] if request.tables else ""
    query = TransactionQuery(since=time.time() - OFFERED_S, database=request.database, table=table, limit=OFFERED)
    found = transactions.find_transactions(client, cluster, query, progress, timeout=timeout)
    offers = [_describe_offer(each) for each in found.entries]
    remedy = ("give one of these, or " if offers else "", *see("history", found.name))
    error = InvalidArgument("no point is given", field=Argument("to"), remedy=remedy)
    for line in (*offers, *found.summaries, *found.notes):
        error.add_detail(f"  {line}".rstrip())
    return error


def _describe_offer(entry: PastTransaction) -> str:
    change = entry.changes[0]
    name = escape_line(name_table(change) or change.database)
    return f"{entry.position}  before {change.kind} {name} at {entry.time[:19]}Z  {entry.remark}"


def _must_write(cluster: Object) -> bool:
    """Return whether the temporary clone that a restore reads from must be writable.

    On PostgreSQL it must, because the restore grants itself the table owners' roles in the clone to read their tables.
    """
    return clusters.engine_of(cluster) is POSTGRESQL


def _plan_job(client: ApiClient, cluster: Object, clone: Object, request: RestoreRequest, patience_s: float) -> Job:
    engine = clusters.engine_of(cluster)
    first = cluster["spec"].get("databaseName") or engine.default_database
    managed = {} if request.tables else _list_managed(client, cluster, first)
    names = (request.database, request.new_name or request.database)  # or NAME_restored
    relevant = {name: extensions for name, extensions in managed.items() if name.startswith(names)}
    order = RestoreOrder(
        engine=engine.name,
        clone=find_writer(client, clone),
        cluster=find_writer(client, cluster),
        request=replace(request, first_database=first, managed=relevant).mark_required(),
        patience_s=patience_s,
        was_nearly_full=_is_nearly_full(cluster),
    )
    logins = (order.clone.cluster, order.cluster.cluster)
    return Job(kind=JOB_KIND, module="borealis_manage.restoring", request=order.to_json(), logins=logins)


def _list_managed(client: ApiClient, cluster: Object, first: str) -> dict[str, tuple[str, ...]]:
    managed = {
        declarations.name_in_sql(each): tuple(extension["name"] for extension in each["spec"].get("extensions", ()))
        for each in declarations.list_declared(client, declarations.DATABASE, cluster["metadata"]["name"])
    }
    for extension in cluster["spec"].get("extensions", ()):
        database = extension.get("database") or first
        managed[database] = (*managed.get(database, ()), extension["name"])
    return managed


def find_writer(client: ApiClient, cluster: Object) -> WriterAddress:
    """Return the writer endpoint as a job reaches it. Raise Unavailable if the cluster has none yet."""
    name = cluster["metadata"]["name"]
    login = access.find_login(client, cluster, reader=False)
    authority = access.read_secret(client, cluster["metadata"]["namespace"], f"{name}-server-ca")
    if not authority:
        raise Unavailable(f"{name} has no certificate yet", remedy=see("status"))
    hosts = authority.get("hosts", b"").decode().splitlines()
    return WriterAddress(
        cluster=name,
        address=login.host,
        port=login.port,
        user=login.user,
        certified=choose_host(access.endpoint_name(cluster, reader=False), hosts),
        has_public_root=bool(authority.get("system-roots")),
    )
