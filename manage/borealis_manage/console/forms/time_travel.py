"""The console actions on the time travel page: Snapshots, backtracks, clones and restores."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from typing import Final

from borealis_manage.console.forms.creating import NEW_NAME, judge_creation, plan_creation, read_object
from borealis_manage.console.forms.form import ConsoleAction, Field, Plan, Ticket, Values, require, spell_command
from borealis_manage.console.visit import Visit
from borealis_manage.errors import AlreadyExists, CommandError, InvalidArgument
from borealis_manage.operations import backtracks, clusters, creation, snapshots
from borealis_manage.operations.clusters import volume_created
from borealis_manage.operations.times import parse_point
from borealis_manage.operations.waiting import Verdict
from borealis_manage.phrases import Argument

TO: Final = Field(name="to", label="Moment", help="A time with its zone, such as 2026-03-01T14:30:00Z, or -5m.")
SNAPSHOT: Final = Field(name="snapshot", label="Snapshot", help="Its name, instead of a moment.")


def read_point(visit: Visit, values: Values) -> dict[str, str]:
    """Return the restore point given in the form field `to` or `snapshot`, or {} if both are empty."""
    if values["to"] and values.get("snapshot"):
        raise InvalidArgument("give a moment or a Snapshot, but not both", field=Argument("snapshot"))
    if not values["to"]:
        return {"snapshot": values["snapshot"]} if values.get("snapshot") else {}
    now = datetime.now(UTC)
    created = volume_created(visit.cluster)
    try:
        point = parse_point(values["to"], now)
        if "time" in point and not datetime.fromisoformat(created) <= datetime.fromisoformat(point["time"]) <= now:
            raise InvalidArgument(f"{visit.name} has no such moment", remedy=f"give one from {created} until now")
    except CommandError as error:
        error.field = Argument("to")
        raise
    return point


def spell_point(point: Values) -> dict[str, str]:
    """Convert a restore point to command options, whose names are also those of the form fields."""
    return {"snapshot" if field == "snapshot" else "to": value for field, value in point.items()}


def _describe_point(point: Values) -> str:
    return next((f"Snapshot {value}" if field == "snapshot" else value for field, value in point.items()), "now")


def plan_going_back(
    visit: Visit, target: Mapping[str, object], effects: Sequence[str], command: str, **fixed: str
) -> Plan:
    """Validate a Backtrack with a server-side dry run, and return the preview for the user to confirm.

    The preview shows the sentences `effects` and the equivalent `borealis` command line, `command`. `fixed` has
    resolved form values that must not change before the confirmation, such as the time that "-5m" stands for.
    """
    begin = partial(backtracks.begin_backtrack, visit.client, visit.client.namespace, visit.name, target)
    begin(dry_run=True)
    return Plan(
        effects=effects,
        command=command,
        manifest=clusters.render_object("Backtrack", f"{visit.name}-back", {"clusterName": visit.name, **target}),
        carry_out=lambda: {"object": begin().rpartition("/")[2]},
        loses_data=True,
        fixed=fixed,
    )


def judge_backtrack(visit: Visit, ticket: Ticket) -> Verdict:
    """Return the progress of the Backtrack named in `ticket`, the progress page's query parameters."""
    return backtracks.backtrack_progress(read_object(visit, "backtracks", ticket))


def _plan_backtrack(visit: Visit, values: Values) -> Plan:
    if not (point := read_point(visit, values)):
        require(values, "to")
    target = backtracks.plan_backtrack(visit.client, visit.cluster, point)
    effects = [
        f"Takes all databases of {visit.name} back to {_describe_point(point)}, in place. Clients see a failover.",
        "Later commits are undone. Another backtrack can return to them until the backtrack window has passed.",
    ]
    options = spell_point(point)
    return plan_going_back(visit, target, effects, spell_command(visit, "backtrack", visit.name, **options), **options)


def _plan_clone(visit: Visit, values: Values) -> Plan:
    name = require(values, "name")
    point = read_point(visit, values)
    shares = bool(values["copy-on-write"])
    planned = creation.plan_clone(visit.client, visit.cluster, name, point, copy_on_write=shares)
    options = spell_point(point)
    command = spell_command(visit, "clone", visit.name, name, copy_on_write=shares, **options)
    effects = [f"Creates DBCluster {name} with the data of {visit.name} as of {_describe_point(point)}."]
    return plan_creation(visit, planned, effects, command, **options)


def _plan_restore(visit: Visit, values: Values) -> Plan:
    name = require(values, "name")
    point = read_point(visit, values)
    planned = creation.plan_own_restore(visit.client, visit.cluster, name, point)
    options = spell_point(point)
    moment = _describe_point(point) if point else "the last commit in the store"
    effects = [f"Creates DBCluster {name} from the backup of {visit.name}, as of {moment}."]
    command = spell_command(visit, "backup", "restore", visit.name, name, **options)
    return plan_creation(visit, planned, effects, command, **options)


def _plan_snapshot(visit: Visit, values: Values) -> Plan:
    name = values["name"] or snapshots.invent_name(visit.name)
    begin = partial(snapshots.begin_snapshot, visit.client, visit.cluster, name)
    checked, is_new = begin(dry_run=True)
    if not is_new:
        raise AlreadyExists(f"Snapshot {name} exists already", field=Argument("name"))
    return Plan(
        effects=[f"Keeps the present state of {visit.name} as Snapshot {name}, until you delete it."],
        command=spell_command(visit, "snapshot", "create", visit.name, name),
        manifest=clusters.render_object("Snapshot", name, checked["spec"]),
        carry_out=lambda: {"object": begin()[0]["metadata"]["name"]},
        fixed={"name": name},
    )


ACTIONS: Final = (
    ConsoleAction(
        name="backtrack",
        title="Backtrack",
        description="Rewinds the running cluster to an earlier point, in place.",
        fields=lambda _: (TO, SNAPSHOT),
        plan=_plan_backtrack,
        judge=judge_backtrack,
    ),
    ConsoleAction(
        name="clone",
        title="Clone",
        description="Creates another cluster with this one's data. Without a time, it has the latest data.",
        fields=lambda _: (
            NEW_NAME,
            TO,
            SNAPSHOT,
            Field(
                name="copy-on-write",
                label="Copy on write",
                kind="checkbox",
                help="The clone stores only what changes, and needs its source.",
            ),
        ),
        plan=_plan_clone,
        judge=judge_creation,
    ),
    ConsoleAction(
        name="restore",
        title="Restore",
        description="Creates another cluster from the backup. Without a moment, it has the last commit in the store.",
        fields=lambda _: (NEW_NAME, TO),
        plan=_plan_restore,
        judge=judge_creation,
    ),
    ConsoleAction(
        name="snapshot",
        title="Take a Snapshot",
        description="A Snapshot copies nothing, and is ready within seconds.",
        fields=lambda _: (Field(name="name", label="Name", path="metadata.name", help="Empty: one with the time."),),
        plan=_plan_snapshot,
        judge=lambda visit, ticket: snapshots.snapshot_progress(read_object(visit, "snapshots", ticket)),
    ),
)
