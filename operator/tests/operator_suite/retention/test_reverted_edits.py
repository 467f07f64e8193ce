"""Edit each field of the spec, and revert the edit within the hour: nothing is deleted.

The fields come from the CRDs, so a new one is covered. Each is removed, made invalid, and given other valid values. The
operator also gets the edits that the API server would refuse, since an older CRD may accept them.
"""

from collections.abc import Iterator
from functools import reduce
from typing import Any

import pytest
from borealis_operator.kube.testing import copied, merge

from ..access.test_declared import live
from ..access.test_declared_drops import dropped  # noqa: F401 - a fixture
from ..api.test_crds import FULL
from ..schemas import crd_schema
from ..stage import KEY, Stage, told, volume_of
from .stocked import ENGINES, HOUR, SPEC, list_losses, notice, set_spec, spec_of, stock, take_inventory

pytestmark = pytest.mark.long

Path = tuple[str, ...]
INVALID = [["?"]]  # for a field of any type
OPAQUE = ("affinity", "resources")  # their parts are all treated alike
OTHER_VALUES = {
    ("ttl",): ["1s"],
    ("backup", "snapshotSchedule"): ["* * * * *", "never"],
    ("backup", "url"): ["s3://another/folder", "bucket"],
    ("storage", "size"): ["1Gi"],
    ("storage", "maxSize"): ["1Gi"],
    ("storage", "replacementDelay"): ["1s"],
    ("engineVersion",): ["15"],
}


def list_fields(schema: dict[str, Any], path: Path = ()) -> Iterator[tuple[Path, dict[str, Any]]]:
    for name, inner in schema.get("properties", {}).items():
        yield (*path, name), inner
        if name not in OPAQUE:
            yield from list_fields(inner, (*path, name))


def look_up(spec: dict[str, Any], path: Path) -> Any:
    return reduce(lambda part, name: part.get(name) if isinstance(part, dict) else None, path, spec)


def list_values(path: Path, schema: dict[str, Any], present: Any) -> list[Any]:
    """Return the values to try. None removes the line."""
    values = [None, INVALID, look_up(FULL, path), *OTHER_VALUES.get(path, ()), *schema.get("enum", ())]
    if schema.get("type") == "boolean":
        values += [True, False]
    if schema.get("type") == "integer":
        values += [schema.get("minimum", 0), schema.get("minimum", 0) - 1]
    return [value for at, value in enumerate(values) if value != present and value not in values[:at]]


def list_edits(kind: str, spec: dict[str, Any]) -> Iterator[Any]:
    for path, schema in list_fields(crd_schema(kind)["properties"]["spec"]):
        for value in list_values(path, schema, look_up(spec, path)):
            patch = reduce(lambda inner, name: {name: inner}, reversed(path), value)
            yield pytest.param(kind, patch, id=f"{kind}.{'.'.join(path)}={str(value)[:20]}")


async def run(stage: Stage, seconds: float) -> None:
    """Run the operator before and after a wait, and let its bugs through. Some edits never come to rest."""
    for wait in (0, seconds):
        stage.now += wait
        for _ in range(20):
            before = len(stage.kube.writes), len(stage.world.asked)
            await stage.reconciler._once(KEY)
            stage.world.run()
            stage.now += 1
            if before == (len(stage.kube.writes), len(stage.world.asked)):
                break


async def edit_and_revert(stage: Stage, patch: dict[str, Any]) -> None:
    before = take_inventory(stage)
    original = spec_of(stage)
    set_spec(stage, merge(original, patch))
    await run(stage, HOUR - 100)
    assert list_losses(stage, before) == set(), "while the edit is in the spec"
    set_spec(stage, original)
    await run(stage, 2 * HOUR)
    assert list_losses(stage, before) == set(), "after it was reverted"


@pytest.mark.parametrize(("kind", "patch"), list(list_edits("DBCluster", SPEC)))
async def test_an_edit_of_the_cluster(dropped: set[str], kind: str, patch: dict[str, Any]) -> None:  # noqa: F811
    await edit_and_revert(await stock(), patch)
    assert dropped == set()


@pytest.mark.parametrize("value", [None, 0, 1, -1, "48h", INVALID])
async def test_an_edit_of_the_binlog_retention(value: Any) -> None:
    await edit_and_revert(await stock("mysql"), {"binlogRetention": value})


@pytest.mark.parametrize("engine", ENGINES)
async def test_the_removal_of_all_lines(engine: str) -> None:
    stage = await stock(engine)
    await edit_and_revert(stage, dict.fromkeys(spec_of(stage).keys() - {"engine"}))
    assert notice(stage) == ""


@pytest.mark.parametrize(
    "patch",
    [
        {"backtrackWindow": "a day"},
        {"binlogRetention": "48h"},
        {"backupRetentionPeriod": 0},
        {"backup": {"snapshotRetention": 0}},
        {"audit": {"retentionDays": "365"}},
        {"serverLogExport": {"retentionDays": 0}},
        {"deletionProtection": "no"},
    ],
    ids=str,
)
async def test_an_invalid_value_deletes_nothing_however_long_it_stays(patch: dict[str, Any]) -> None:
    """Its pods are lost meanwhile, so none of them shows the last valid value."""
    stage = await stock("mysql")
    before = take_inventory(stage)
    set_spec(stage, merge(spec_of(stage), patch))
    await run(stage, 2 * HOUR)
    for name in stage.named("Pod"):
        if "storage" not in name:
            stage.kube.remove("Pod", KEY.namespace, name)
    await run(stage, HOUR)
    assert (list_losses(stage, before), notice(stage)) == (set(), "")
    assert told(stage)["Reconciled"]["reason"] == "ConfigInvalid"


async def test_an_invalid_window_keeps_what_a_backtrack_has_undone() -> None:
    stage = await stock()
    metadata = {"name": "oops", "namespace": KEY.namespace, "creationTimestamp": stage.status["lsnTime"]}
    status = {"status": "completed", "leftLsn": "0/4500000", "leftTime": stage.status["lsnTime"]}
    stage.kube.put({"kind": "Backtrack", "metadata": metadata, "spec": {"clusterName": KEY.name}, "status": status})
    set_spec(stage, {**spec_of(stage), "backtrackWindow": "a day"})
    await run(stage, 2 * HOUR)
    assert "Backtrack/oops" in [pin.name for pin in volume_of(stage).pins]


OTHERS = {"Snapshot": "manual", "Database": "shop", "DatabaseRole": "web"}
OTHER_EDITS = [
    each
    for kind in OTHERS
    for each in list_edits(kind, {"clusterName": KEY.name, "deletionPolicy": "Delete"})
    if not each.id.startswith("Snapshot.clusterName")  # the CRD makes it immutable
]


@pytest.mark.parametrize(("kind", "patch"), OTHER_EDITS)
async def test_an_edit_of_another_object(dropped: set[str], kind: str, patch: dict[str, Any]) -> None:  # noqa: F811
    stage = await stock()
    before = take_inventory(stage)
    original = copied(live(stage, kind, OTHERS[kind])["spec"])
    for spec in (merge(original, patch), original):
        stage.kube.put({**live(stage, kind, OTHERS[kind]), "spec": spec})
        await run(stage, 2 * HOUR)
        assert (list_losses(stage, before), dropped) == (set(), set())
