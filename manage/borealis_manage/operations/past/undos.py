"""Plans and applies the undo of chosen transactions, in a job's pod.

See docs/design/undo.md#row-undo.
"""

from collections.abc import Sequence
from typing import Final

from borealis_engine.contract.engines import MYSQL
from borealis_engine.contract.tracing import TransactionChoice, TransactionReference
from borealis_engine.contract.transactions import parse_incident
from borealis_engine.contract.volume import parse_lsn

from borealis_manage.errors import InvalidArgument, NotFound, OperationFailed, Superseded, Unavailable, Unreachable
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import access, clusters
from borealis_manage.operations.jobs import running
from borealis_manage.operations.jobs.manifest import Job
from borealis_manage.operations.past import restores, transactions
from borealis_manage.phrases import Argument
from borealis_manage.progress import Progress
from borealis_manage.undoing.samples import name_recipient
from borealis_manage.undoing.values import UndoOrder, UndoRequest, UndoResult

JOB_KIND: Final = "undo"
BLOCKED_WRITES: Final = "Until the same command has completed, a table that it was altering may reject writes"
_FORMS: Final = "a position such as 0/16B3748, a range such as 0/16B3748..0/16C0000, or the ID of a transaction"


def parse_choice(
    subject: str,
    included: Sequence[str],
    excluded: Sequence[str],
    through: str,
    min_rows: int | None,
    *,
    database: str = "",
) -> TransactionChoice:
    """Return the transactions that the user has named. `subject` is an incident, or like an item of `included`."""
    incident = parse_incident(subject) or 0
    if not incident:
        _require_reference(subject, "ID", f"give the ID of an incident, {_FORMS}")
    for name, texts in (("include", included), ("exclude", excluded)):
        for text in texts:
            _require_reference(text, Argument(name), f"give {_FORMS}")
    if through and not incident:
        raise InvalidArgument("it ends an incident", field=Argument("through"), remedy="give a range of positions")
    try:
        last = parse_lsn(through) if through else 0
    except ValueError as error:
        raise InvalidArgument(str(error), field=Argument("through")) from error
    return TransactionChoice(
        incident=incident,
        through=last,
        min_rows=min_rows,
        database=database,
        included=(*included,) if incident else (subject, *included),
        excluded=tuple(excluded),
    )


def _require_reference(text: str, field: str | Argument, remedy: str) -> None:
    try:
        TransactionReference.parse(text)
    except ValueError:
        raise InvalidArgument(f'"{text}" names no transaction', field=field, remedy=remedy) from None


def check_undo(client: ApiClient, cluster: Object) -> None:
    """Raise CommandError if an undo cannot begin. A plan also needs the writer, for its temporary tables."""
    access.read_master(client, cluster)
    restores.require_writable(cluster)


def begin_undo(client: ApiClient, cluster: Object, request: UndoRequest, progress: Progress) -> Object:
    """Start an undo without waiting for it, and return its pod."""
    check_undo(client, cluster)
    transactions.prepare_log(client, cluster, progress)
    order = UndoOrder(
        engine=clusters.engine_of(cluster).name,
        cluster=restores.find_writer(client, cluster),
        request=request,
        patience_s=restores.CONNECT_S,
        recipient=name_recipient(),
    )
    logins = (order.cluster.cluster,)
    job = Job(
        kind=JOB_KIND, module="borealis_manage.undoing", request=order.to_json(), logins=logins, reads_volume=True
    )
    return running.start_job(client, cluster, job)


def run_undo(
    client: ApiClient, cluster: Object, request: UndoRequest, progress: Progress, *, timeout: float
) -> UndoResult:
    """Run an undo, and wait for its result."""
    pod = begin_undo(client, cluster, request, progress)
    try:
        return UndoResult.from_json(running.await_job(client, pod, progress, timeout))
    except (OperationFailed, Superseded, Unavailable, Unreachable) as error:
        if can_block_writes(cluster, request):
            error.add_detail(BLOCKED_WRITES)
        raise


def can_block_writes(cluster: Object, request: UndoRequest) -> bool:
    """Return whether an interrupted undo can leave a table that rejects writes."""
    return request.applies and clusters.engine_of(cluster).name == MYSQL.name


def find_undo(client: ApiClient, cluster: Object, name: str) -> Object:
    """Return the pod of an undo. The user must be allowed to read the master user's Secret."""
    if (pod := running.find_job(client, cluster, JOB_KIND, name)) is None:
        raise NotFound("the pod of this undo is deleted, and its result with it")
    return pod
