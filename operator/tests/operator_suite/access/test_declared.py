"""Databases and DatabaseRoles reach the writer, each role has a Secret, and a wrong object holds up no other."""

import base64

import pytest
from borealis_engine.contract.declared import DROPPED, RENAMED, REWOUND
from borealis_operator.api.declared import DROPS, LABEL_CONSENT
from borealis_operator.plan.access.declared.drops import GRACE_S
from borealis_operator.reconcile.orphans import report_left_declarations
from borealis_operator.render.objects import rfc3339

from ..stage import KEY, Stage, change, told

GRANT = {"grants": [{"database": "shop", "access": "owner"}]}


def put(stage: Stage, kind: str, name: str, /, **spec: object) -> None:
    metadata = {"namespace": KEY.namespace, "name": name, "creationTimestamp": rfc3339(stage.now)}
    stage.kube.put({"kind": kind, "metadata": metadata, "spec": {"clusterName": KEY.name, **spec}})


def live(stage: Stage, kind: str, name: str) -> dict:
    return stage.kube.objects[kind, KEY.namespace, name]


def ready(stage: Stage, kind: str, name: str) -> dict:
    [found] = (each for each in live(stage, kind, name)["status"]["conditions"] if each["type"] == "Ready")
    return found


def secret(stage: Stage, name: str) -> dict[str, str]:
    return {key: base64.b64decode(value).decode() for key, value in live(stage, "Secret", name)["data"].items()}


def put_secret(stage: Stage, name: str, password: str, labels: dict[str, str]) -> None:
    metadata = {"namespace": KEY.namespace, "name": name, "labels": labels}
    stage.kube.put(
        {"kind": "Secret", "metadata": metadata, "data": {"password": base64.b64encode(password.encode()).decode()}}
    )


def passwords(stage: Stage) -> dict[str, str]:
    return {each.name: each.password for each in stage.world.database.roles}


async def test_a_role_gets_a_secret_before_the_writer_gets_its_password(running: Stage) -> None:
    put(running, "Database", "shop", extensions=[{"name": "pg_trgm"}])
    put(running, "DatabaseRole", "web-app", **GRANT)
    await running.reconciler.once(KEY)
    assert (passwords(running), ready(running, "DatabaseRole", "web-app")["reason"]) == ({}, "Pending")
    await running.settle()
    values = secret(running, "web-app-role")
    assert values.keys() == secret(running, f"{KEY.name}-master").keys()
    assert (values["username"], values["dbname"], passwords(running)) == (
        "web_app",
        "shop",
        {"web_app": values["password"]},
    )
    assert running.world.database.extensions == {"shop": ("pg_trgm",)}
    assert [ready(running, *each)["status"] for each in (("Database", "shop"), ("DatabaseRole", "web-app"))] == [
        "True"
    ] * 2

    live(running, "DatabaseRole", "web-app")["spec"]["passwordRevision"] = 1
    await running.settle()
    assert values["password"] != passwords(running)["web_app"] in secret(running, "web-app-role")["uri"]
    change(running, stopped=True)
    await running.settle()
    assert ready(running, "DatabaseRole", "web-app")["reason"] == "Stopped"
    change(running, stopped=False)
    running.kube.remove("DatabaseRole", KEY.namespace, "web-app")
    await running.settle()
    assert ("web-app-role" in running.named("Secret"), running.world.database.roles) == (False, ())


async def test_a_users_secret_needs_consent_and_its_loss_changes_nothing(running: Stage) -> None:
    put_secret(running, "mine", "my own password", {})
    put(running, "DatabaseRole", "web", passwordSecret={"name": "mine"})
    await running.settle()
    assert LABEL_CONSENT in ready(running, "DatabaseRole", "web")["message"]
    assert "web-role" not in running.named("Secret")
    put_secret(running, "mine", "my own password", {LABEL_CONSENT: "true"})
    await running.settle()
    running.kube.remove("Secret", KEY.namespace, "mine")
    await running.settle()
    assert (ready(running, "DatabaseRole", "web")["reason"], passwords(running)) == (
        "PasswordUnusable",
        {"web": "my own password"},
    )


@pytest.mark.parametrize(
    ("kind", "spec", "reason", "field"),
    [
        ("DatabaseRole", {"name": "borealis"}, "ConfigInvalid", "spec.name"),
        ("DatabaseRole", {"name": "borealis_admin"}, "ConfigInvalid", "spec.name"),
        ("DatabaseRole", {"name": "good"}, "NameTaken", "spec.name"),
        ("DatabaseRole", {"memberOf": ["borealis"]}, "ConfigInvalid", "spec.memberOf"),
        ("DatabaseRole", {"memberOf": ["borealis_proxy"]}, "ConfigInvalid", "spec.memberOf"),
        ("DatabaseRole", {"grants": [{"database": "template1", "access": "read"}]}, "ConfigInvalid", "spec.grants"),
        ("DatabaseRole", {"grants": "all"}, "ConfigInvalid", "spec.grants"),
        ("DatabaseRole", {"name": "refused"}, "Refused", "spec.adopt"),
        ("Database", {"name": "postgres"}, "ConfigInvalid", "spec.name"),
        ("Database", {"collation": "utf8mb4_bin"}, "ConfigInvalid", "spec.collation"),
        ("Database", {"extensions": [{"name": "file_fdw"}]}, "ConfigInvalid", "spec.extensions"),
    ],
)
@pytest.mark.sampled
async def test_a_wrong_one_names_its_field(running: Stage, kind: str, spec: dict, reason: str, field: str) -> None:
    running.world.refused_names["refused"] = "spec.adopt: it exists already"
    put(running, "DatabaseRole", "good")
    put(running, kind, "wrong", **spec)
    await running.settle()
    found = ready(running, kind, "wrong")
    assert (found["status"], found["reason"], found["message"].partition(":")[0]) == ("False", reason, field)
    assert (ready(running, "DatabaseRole", "good")["status"], told(running)["Reconciled"]["status"]) == ("True", "True")


async def test_a_foreign_secret_is_left_alone(running: Stage) -> None:
    put_secret(running, "web-role", "of another program", {})
    put(running, "DatabaseRole", "web")
    await running.settle()
    assert (ready(running, "DatabaseRole", "web")["reason"], secret(running, "web-role")) == (
        "NameTaken",
        {"password": "of another program"},
    )


@pytest.mark.parametrize("end", ["dropped", "retained", "cluster gone"])
async def test_a_deletion_waits_for_the_drop_and_says_why(running: Stage, end: str) -> None:
    put(running, "Database", "kept")
    put(running, "Database", "shop", deletionPolicy="Delete")
    await running.settle()
    assert [live(running, "Database", it)["metadata"].get("finalizers") for it in ("kept", "shop")] == [None, [DROPS]]
    running.world.refused_names["shop"] = "spec.deletionPolicy: a lock is held"
    live(running, "Database", "shop")["metadata"]["deletionTimestamp"] = rfc3339(running.now - GRACE_S)
    await running.settle()
    assert {each.name: each.drop for each in running.world.database.databases} == {"kept": False, "shop": True}
    assert "a lock is held; to delete the object without" in ready(running, "Database", "shop")["message"]
    if end == "cluster gone":
        del running.kube.objects["DBCluster", KEY.namespace, KEY.name]
        await report_left_declarations(running.reconciler.executor, KEY, now=running.now)
        assert ready(running, "Database", "kept")["reason"] == "ClusterNotFound"
    else:
        running.world.refused_names.clear()
        if end == "retained":
            live(running, "Database", "shop")["spec"]["deletionPolicy"] = "Retain"
        else:
            put(running, "Database", "another")  # has the faked writer check all again
        await running.settle()
    assert not live(running, "Database", "shop")["metadata"]["finalizers"]


async def test_a_wrong_edit_does_not_let_a_deletion_skip_the_drop(running: Stage) -> None:
    wrong = {"grants": [{"database": "Shop", "access": "read"}]}
    put(running, "DatabaseRole", "web", deletionPolicy="Delete")
    put(running, "DatabaseRole", "never", deletionPolicy="Delete", **wrong)
    await running.settle()
    live(running, "DatabaseRole", "web")["spec"].update(wrong)
    for name in ("web", "never"):
        live(running, "DatabaseRole", name)["metadata"]["deletionTimestamp"] = rfc3339(running.now - GRACE_S)
    await running.settle()
    assert [live(running, "DatabaseRole", it)["metadata"].get("finalizers") for it in ("web", "never")] == [
        [DROPS],
        None,
    ]
    assert ready(running, "DatabaseRole", "web")["message"].startswith("spec.grants:")
    live(running, "DatabaseRole", "web")["spec"]["grants"] = []
    await running.settle()
    assert not live(running, "DatabaseRole", "web")["metadata"]["finalizers"]


@pytest.mark.parametrize(
    ("problem", "reason", "way_back"),
    [
        (f"{RENAMED}rename it back", "Renamed", "rename it back"),
        (f"{DROPPED}gone", "Dropped", "database restore"),
        (f"{REWOUND}rename it again", "Rewound", "rename it again"),
    ],
)
async def test_a_vanished_database_has_conditions_and_one_event(
    running: Stage, problem: str, reason: str, way_back: str
) -> None:
    running.world.refused_names["shop"] = problem
    put(running, "Database", "shop")
    await running.settle()
    assert running.world.database.databases[0].uid == live(running, "Database", "shop")["metadata"]["uid"]
    assert running.world.database.databases[0].declared_at > 0
    found = ready(running, "Database", "shop")
    assert (found["status"], found["reason"]) == ("False", reason)
    assert way_back in found["message"]
    message = f"Database shop: {found['message']}"
    assert told(running)["DeclaredObjectsPresent"]["message"] == message
    live(running, "Database", "shop")["metadata"]["generation"] = 7
    await running.settle()
    events = [each for each in running.kube.objects.values() if each.get("reason") == "DeclaredObjectVanished"]
    assert [(each["type"], each["message"]) for each in events] == [("Warning", message)]
    running.kube.remove("Database", KEY.namespace, "shop")
    await running.settle()
    assert "DeclaredObjectsPresent" not in told(running)
