"""The web console's forms that create a cluster, a database or a role."""

import json
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from borealis_engine.contract.engines import MYSQL, POSTGRESQL

from borealis_manage.console.forms.form import ConsoleAction, Field, Plan, Ticket, Values, require, spell_command
from borealis_manage.console.forms.settings import SETTINGS, find_changes
from borealis_manage.console.visit import Visit
from borealis_manage.errors import AlreadyExists, InvalidArgument, NotFound
from borealis_manage.kube.client import Object
from borealis_manage.operations import clusters, creation, declarations
from borealis_manage.operations.creation import ClusterPlan
from borealis_manage.operations.waiting import Verdict
from borealis_manage.phrases import Argument

NEW_NAME: Final = Field(name="name", label="Name of the new cluster", path="metadata.name")
FIRST: Final = (
    Field(
        name="engine", label="Engine", path="spec.engine", value=POSTGRESQL.name, choices=(POSTGRESQL.name, MYSQL.name)
    ),
    Field(name="engine-version", label="Version", path="spec.engineVersion", help="Such as 17. Empty: the default."),
    Field(name="database", label="First database", path="spec.databaseName", value="app"),
    Field(
        name="storage",
        label="Storage",
        path="spec.storage.size",
        help="The initial size of each of the six disks. Empty: 10Gi.",
    ),
)


def plan_creation(visit: Visit, planned: ClusterPlan, effects: Sequence[str], command: str, **fixed: str) -> Plan:
    """Validate a new cluster with a server-side dry run, and return the preview for the user to confirm.

    The preview shows the sentences `effects` and the equivalent `borealis` command line, `command`. `fixed` has
    resolved form values that must not change before the confirmation, such as the time that "-5m" stands for.
    """
    if planned.exists:
        raise AlreadyExists(f"DBCluster {planned.name} exists already", field=Argument("name"))
    manifest = creation.render_cluster(planned)
    visit.client.create(clusters.cluster_path(visit.client.namespace), manifest, dry_run=True)
    left_out = [f"It does not inherit {', '.join(planned.left_out)}."] if planned.left_out else []

    def carry_out() -> Ticket:
        creation.create_planned(visit.client, planned)
        return {"cluster": planned.name}

    return Plan(effects=[*effects, *left_out], command=command, manifest=manifest, carry_out=carry_out, fixed=fixed)


def judge_creation(visit: Visit, ticket: Ticket) -> Verdict:
    """Return the progress of a cluster's creation. `ticket` has the page's query parameters, which name the cluster."""
    return creation.creation_progress(clusters.read_named(visit.client, ticket["cluster"]))


def _plan_cluster(visit: Visit, values: Values) -> Plan:
    name = require(values, "name")
    spec = find_changes((*FIRST, *SETTINGS), values, {})
    settings = [f"--set={path}={value}" for path, value in _flatten(spec)]
    command = spell_command(visit, "create", name, *settings)
    effects = [f"Creates DBCluster {name} in namespace {visit.client.namespace}, with six copies in three zones."]
    return plan_creation(visit, creation.plan_cluster(visit.client, name, spec), effects, command)


def _flatten(fields: Mapping[str, object], path: str = "") -> Iterator[tuple[str, str]]:
    """Yield the (path, value) pairs for `--set`. A string is quoted only if it could be parsed as JSON."""
    for key, value in fields.items():
        if isinstance(value, Mapping) and not any("." in each for each in value):
            yield from _flatten(value, f"{path}{key}.")
        else:
            is_plain = isinstance(value, str) and value[:1].isalpha() and value not in ("true", "false", "null")
            yield path + key, str(value) if is_plain else json.dumps(value)


def _plan_declaration(kind: str, visit: Visit, values: Values) -> Plan:
    name = require(values, "name")
    is_role = kind == declarations.ROLE
    if is_role and values["access"] not in ("owner", "write", "read"):
        raise InvalidArgument("choose owner, write or read", field=Argument("access"))
    options = {values["access"]: values["database"]} if is_role else {}
    fields: Object = {"grants": [{"database": each, "access": access} for access, each in options.items() if each]}
    declare = partial(declarations.declare, visit.client, kind, visit.cluster, name, fields)
    checked = declare(dry_run=True)
    return Plan(
        effects=[f"Creates the {'role' if is_role else 'database'} {name} in {visit.name}."],
        command=spell_command(visit, "role" if is_role else "database", "create", visit.name, name, **options),
        manifest=clusters.render_object(kind, checked["metadata"]["name"], checked["spec"]),
        carry_out=lambda: {"object": declare()["metadata"]["name"]},
    )


def _judge_declaration(kind: str, visit: Visit, ticket: Ticket) -> Verdict:
    return declarations.declaration_progress(read_object(visit, f"{kind.lower()}s", ticket))


def read_object(visit: Visit, plural: str, ticket: Ticket) -> Object:
    """Fetch the Kubernetes object that a submitted form created. `ticket` has the progress page's query parameters."""
    if (
        not ticket["object"]
        or (found := visit.client.find(clusters.object_path(plural, visit.client.namespace, ticket["object"]))) is None
    ):
        raise NotFound(f"{ticket['object']} was deleted")
    return found


CREATE: Final = ConsoleAction(
    name="create",
    title="Create a cluster",
    description="Only the name is required.",
    fields=lambda _: (NEW_NAME, *FIRST, *SETTINGS),
    plan=_plan_cluster,
    judge=judge_creation,
)
DECLARATIONS: Final = (
    ConsoleAction(
        name="create-database",
        title="Create a database",
        description="Only the master user and the roles with a grant can use it.",
        fields=lambda _: (Field(name="name", label="Name", path="spec.name"),),
        plan=partial(_plan_declaration, declarations.DATABASE),
        judge=partial(_judge_declaration, declarations.DATABASE),
    ),
    ConsoleAction(
        name="create-role",
        title="Create a role",
        description="Its password is generated, and kept in a Secret.",
        fields=lambda _: (
            Field(name="name", label="Name", path="spec.name"),
            Field(name="database", label="Database", path="spec.grants", help="Empty: the role gets no privileges."),
            Field(name="access", label="Access", value="read", choices=("read", "write", "owner")),
        ),
        plan=partial(_plan_declaration, declarations.ROLE),
        judge=partial(_judge_declaration, declarations.ROLE),
    ),
)
