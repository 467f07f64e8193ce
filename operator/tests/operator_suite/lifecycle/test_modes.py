"""A request ends in the same objects, whether the cluster was active, paused or just adopted when it arrived."""

import re
from collections.abc import Callable
from itertools import count
from typing import Any

import pytest
from borealis_operator.api.declared import DROPS
from borealis_operator.api.pods.containers import own_container
from borealis_operator.plan.actions import Patch
from borealis_operator.plan.cluster import pass_plan, steps
from borealis_operator.plan.cluster.modes import Need
from borealis_operator.plan.cluster.step import Step
from borealis_operator.render.objects import rfc3339

from ..access.test_declared import live, put
from ..cluster.test_final_backup import metadata
from ..stage import KEY, Stage, add, change, told
from .fleet import SERVERLESS, Fleet, make_fleet

pytestmark = pytest.mark.slow

STARTS = ("paused", "deep", "adopted")
OPERATIONS = (
    "backtrack",
    "major-upgrade",
    "upgrade-check",
    "switchover",
    "instance-rollout",
    "storage-rollout",
    "stop",
    "snapshot",
)


def edit_object(stage: Stage, kind: str, name: str, **spec: Any) -> None:
    before = live(stage, kind, name)
    stage.kube.put({**before, "spec": {**before["spec"], **spec}})


def delete_database(stage: Stage) -> None:
    live(stage, "Database", "old")["metadata"]["deletionTimestamp"] = rfc3339(stage.now)


def strip_labels(stage: Stage) -> None:
    live(stage, "PersistentVolumeClaim", f"{KEY.name}-storage-1")["metadata"]["labels"] = {}


def remove(kind: str, name: str) -> Callable[[Stage], None]:
    return lambda stage: stage.kube.remove(kind, KEY.namespace, name)


EDITS: dict[str, Callable[[Stage], None]] = {
    "role": lambda stage: put(stage, "DatabaseRole", "web"),
    "invalid role": lambda stage: put(stage, "DatabaseRole", "web", name="borealis"),
    "role without its Secret": lambda stage: put(stage, "DatabaseRole", "web", passwordSecret={"name": "missing"}),
    "database": lambda stage: put(stage, "Database", "shop"),
    "retained database": lambda stage: edit_object(stage, "Database", "old", deletionPolicy="Retain"),
    "deleted database": delete_database,
    "instance": lambda stage: add(stage, "reports"),
    "invalid instance": lambda stage: add(stage, "reports", dbInstanceClass="db.unknown"),
    "readers": lambda stage: change(stage, readers=2),
    "proxy": lambda stage: change(stage, proxy={"enabled": True}),
    "custom endpoint": lambda stage: change(stage, customEndpoints=[{"name": "reports"}]),
    "lost endpoint": remove("EndpointSlice", KEY.name),
    "lost Service": remove("Service", f"{KEY.name}-ro"),
    "lost record": remove("ConfigMap", f"{KEY.name}-volume-record"),
    "lost labels": strip_labels,
}


async def fall_idle(fleet: Fleet, seconds: float) -> None:
    """Let the cluster finish its work and pause, and then let that many seconds pass."""
    for passed in (SERVERLESS["secondsUntilAutoPause"], seconds):
        await fleet.settle()
        fleet.eu.end_sessions()
        fleet.eu.stage.now += passed
    await fleet.settle()


async def begin(start: str) -> Fleet:
    fleet = await make_fleet(1, serverless=True)
    stage = fleet.eu.stage
    put(stage, "Database", "old", deletionPolicy="Delete")
    await fleet.run(3)
    assert DROPS in live(stage, "Database", "old")["metadata"]["finalizers"]
    if start == "adopted":
        fleet.request("adoption", fleet.eu)
        await fleet.run(2)  # it commits the adoption and takes the objects; no step has run yet
    elif start != "active":
        await fall_idle(fleet, SERVERLESS["secondsUntilDeepPause"] if start == "deep" else 0)
        assert told(stage)["Paused"]["reason"] == {"paused": "Paused", "deep": "DeepPause"}[start]
    return fleet


def describe(stage: Stage) -> dict[tuple[str, str], Any]:
    """Return the objects without what differs by chance or with the past: suffixes, positions, times and epochs."""
    found = {}
    for (kind, _, name), each in stage.kube.objects.items():
        status = each.get("status") or {}
        if kind not in ("Event", "Node"):
            found[kind, re.sub(r"-\w{5}$", "", name) if kind == "Pod" else name] = {
                "labels": each["metadata"].get("labels"),
                "finalizers": each["metadata"].get("finalizers"),
                "keys": sorted(each.get("data") or ()),
                "container": (own_container(each)["image"], own_container(each)["resources"]) if kind == "Pod" else (),
                "has addresses": bool(each.get("endpoints")),
                "status": [status.get(field) for field in ("status", "engineVersion", "readers")],
                "upgrades": [status.get(field, {}).get("step") for field in ("upgrade", "upgradeCheck")],
                "conditions": {it["type"]: (it["status"], it.get("reason")) for it in status.get("conditions", ())},
            }
    return found


async def carry_out(request: str, start: str) -> dict[tuple[str, str], Any]:
    """Return the objects once the cluster has come to rest after the request. No client ever connects."""
    fleet = await begin(start)
    fleet.numbers = count(10)
    stage = fleet.eu.stage
    spec = dict(live(stage, "DBCluster", KEY.name)["spec"])
    EDITS[request](stage) if request in EDITS else fleet.request(request, fleet.eu)
    metadata(stage)["generation"] += spec != live(stage, "DBCluster", KEY.name)["spec"]
    await fall_idle(fleet, 0)
    await fall_idle(fleet, SERVERLESS["secondsUntilDeepPause"])
    return describe(stage)


@pytest.mark.long
@pytest.mark.parametrize("request_name", [*OPERATIONS, *EDITS])
async def test_a_request_ends_in_the_same_objects_in_each_mode(request_name: str) -> None:
    expected = await carry_out(request_name, "active")
    for start in STARTS:
        found = await carry_out(request_name, start)
        differing = [key for key in found.keys() | expected.keys() if found.get(key) != expected.get(key)]
        assert not differing, [(start, key, found.get(key), expected.get(key)) for key in differing]


async def test_a_new_role_gets_its_secret_and_reaches_a_paused_cluster() -> None:
    fleet = await begin("deep")
    stage = fleet.eu.stage
    put(stage, "DatabaseRole", "web")
    await fleet.settle()
    assert "web-role" in stage.named("Secret")
    assert [each["status"] for each in live(stage, "DatabaseRole", "web")["status"]["conditions"]] == ["True"]


async def test_the_check_of_an_upgrade_resumes_a_paused_cluster() -> None:
    fleet = await begin("deep")
    fleet.request("upgrade-check", fleet.eu)
    await fleet.settle()
    assert fleet.eu.stage.status["upgradeCheck"]["step"] == "passed"


async def test_a_new_step_resumes_a_pause_by_itself(monkeypatch: pytest.MonkeyPatch) -> None:
    def mark(p):
        if "marked" not in p.facts.cluster.annotations:
            yield Patch(kind="DBCluster", name=KEY.name, body={"metadata": {"annotations": {"marked": "yes"}}})

    fleet = await begin("deep")
    for module in (steps, pass_plan):
        monkeypatch.setattr(module, "WORK", (*module.WORK, Step("a mark", Need.WRITER, mark)))
    await fleet.run()
    assert told(fleet.eu.stage)["Paused"]["message"] == "the cluster resumes: it waits for a mark"
    await fleet.settle()
    assert "marked" in metadata(fleet.eu.stage)["annotations"]
