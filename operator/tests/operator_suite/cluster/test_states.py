"""Every condition and printer column of a cluster with all features, in each state. True always has evidence."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
import yaml
from borealis_engine.contract.encryption import KeyStatus
from borealis_engine.contract.status import BackupStatus, InstanceStatus, LogStatus, Role
from borealis_operator.plan.cluster.status import ORDER
from borealis_operator.render.objects import rfc3339

from tools.reference import ROOT

from ..reconcile.test_orphaning import CLUSTER, step
from ..regions.linked import Linked, ask, peer
from ..regions.test_takeover import write_password
from ..stage import KEY, Stage, change, copy_stage, make_stage, told
from .test_encryption import WORKS, encrypted, ring

pytestmark = pytest.mark.slow

# T, F and ? are True, False and Unknown; a dash is an absent condition or an empty column, and + is any value.
# BackupReady rests on the time of the last copied commit, and PodsRunning on what the kubelets report
CONDITIONS = """
                       primary secondary demoted no-writer no-instance no-pod stopped deleted removed
Ready                  T       T         T       F         F           F      F       F       F
Stopped                -       -         -       -         -           -      T       -       -
Paused                 -       -         -       -         -           -      -       -       -
WriterAvailable        T       F         F       F         F           F      -       F       F
WriterStable           -       -         -       -         -           -      -       -       -
SwitchoverReady        -       -         -       -         -           -      -       -       -
GlobalRole             T       T         T       T         T           T      -       -       -
GlobalReplication      T       T         T       T         T           F      -       -       -
KeyAvailable           T       T         T       T         T           F      -       -       -
KeyCredentialsCurrent  -       -         -       -         -           -      -       -       -
PagesAvailable         T       T         T       T         ?           ?      -       -       -
ReplayRunning          T       T         T       T         T           ?      -       -       -
CopiesEqual            T       T         T       T         T           ?      -       -       -
TransactionIdsSufficient -     -         -       -         -           -      -       -       -
ConnectionsSufficient  -       -         -       -         -           -      -       -       -
LockWaitsShort         -       -         -       -         -           -      -       -       -
TimeoutsRare           -       -         -       -         -           -      -       -       -
LockTableSufficient    -       -         -       -         -           -      -       -       -
TempFilesSmall         -       -         -       -         -           -      -       -       -
HistoryListShort       -       -         -       -         -           -      -       -       -
CleanupUnblocked       -       -         -       -         -           -      -       -       -
SequencesSufficient    -       -         -       -         -           -      -       -       -
MetricQueriesSucceed   -       -         -       -         -           -      -       -       -
PodsCompatible         T       T         T       T         T           ?      -       -       -
StorageHealthy         T       T         T       T         T           F      -       T       -
ThreeZones             T       T         T       T         T           T      -       -       -
MasterUserSecretReady  T       T         T       ?         ?           ?      -       -       -
DeclaredObjectsPresent -       -         -       -         -           -      -       -       -
LoginsReady            T       T         T       T         F           F      -       -       -
ProxyReady             T       F         F       F         F           F      -       -       -
ReadersCurrent         T       T         T       T         ?           ?      -       -       -
CustomEndpointsReady   T       T         T       T         ?           ?      -       -       -
ParametersApplied      T       T         T       T         ?           ?      -       -       -
ExtensionsReady        T       ?         ?       F         F           F      -       -       -
CollationsCurrent      -       -         -       -         -           -      -       -       -
InstancesRenewed       -       -         -       -         -           -      -       -       -
EngineVersionCurrent   -       -         -       -         -           -      -       -       -
TablesHaveKeys         -       -         -       -         -           -      -       -       -
SlotsHealthy           -       -         -       -         -           -      -       -       -
UpgradeHealthy         -       -         -       -         -           -      -       -       -
InstancesUpToDate      T       T         T       T         T           T      -       -       -
StorageUpToDate        T       T         T       T         T           T      -       -       -
PodsRunning            T       T         T       T         T           T      -       T       -
DisruptionBudgetsReady T       T         T       T         T           T      -       -       -
TasksRunning           T       T         T       T         T           ?      -       T       -
CacheSufficient        -       -         -       -         -           -      -       -       -
WritesUnthrottled      -       -         -       -         -           -      -       -       -
StorageSpace           T       T         T       T         T           ?      -       -       -
LogTrimmed             T       T         T       T         T           ?      -       -       -
BackupReady            T       T         T       T         T           T      -       T       -
BackupVerified         T       T         T       T         T           T      -       -       -
AuditReady             T       T         T       F         F           F      -       -       -
LogsExported           T       T         T       F         F           F      -       -       -
CertificatesReady      T       T         T       T         T           T      T       -       -
CertificateAuthority   -       -         -       -         -           -      -       -       -
InstanceDisksEncrypted F       F         F       F         F           F      -       -       -
AutoscalingActive      T       T         T       T         T           T      -       -       -
CapacityFollowsLoad    -       -         -       -         -           -      -       -       -
StorageReplacement     -       -         -       -         -           -      -       -       -
SnapshotsExist         -       -         -       -         -           -      -       -       -
OnlyCopy               -       -         -       -         -           -      -       -       -
ClonesExist            -       -         -       -         -           -      -       -       -
BackupIncomplete       -       -         -       -         -           -      -       T       -
ReplicationIncomplete  -       -         -       -         -           -      -       F       -
Reconciled             T       T         T       T         T           T      T       T       T
"""
COLUMNS = """
                primary   secondary demoted   no-writer    no-instance  no-pod       stopped   deleted   removed
Version         +         +         +         +            +            +            +         +         +
Status          available available available failing-over failing-over failing-over stopped   deleting  deleting
Writer          +         -         -         -            -            -            -         -         -
Readers         1         1         1         1            0            0            0         0         0
Storage         6/6       6/6       6/6       6/6          6/6          0/6          0/6       6/6       0/6
Epoch           +         +         +         +            +            +            +         +         +
Endpoint        +         +         +         +            +            +            +         +         +
Reader-Endpoint +         +         +         +            +            +            +         +         +
Used            +         +         +         +            +            -            +         +         +
Size            +         +         +         +            +            +            +         +         +
Log             +         +         +         +            +            +            +         +         +
Copies          +         +         +         +            +            +            -         +         -
Durable         0/1000000 0/1000000 0/1000000 0/1000000    0/1000000    0/1000000    0/1000000 0/1000000 0/1000000
"""
OF_THE_SPEC = {"Engine", "Age"}
SPEC = {
    **encrypted(readers=1),
    "backup": {"url": "s3://bucket/shop", "verifySchedule": "0 4 * * SUN"},
    "audit": {},
    "serverLogExport": {},
    "tls": {"required": True},
    "maxReaderLag": "5s",
    "customEndpoints": [{"name": "all", "endpointType": "ANY"}],
    "readerAutoscaling": {"minReaders": 1, "maxReaders": 2},
}
BY_ENGINE = {"postgresql": {"proxy": {"enabled": True}, "extensions": [{"name": "citext"}]}, "mysql": {}}
LACKS = {"postgresql": ("CopiesEqual",), "mysql": ("ProxyReady", "ExtensionsReady")}
JOINED: dict[str, Linked] = {}


def report_health(stage: Stage) -> None:
    """Let all agents and the autoscaler report that their work succeeds."""
    backup = BackupStatus(
        earliest=1e9, latest=stage.now, verified_at=Stage.now, key_version="v1", end_lsn=stage.world.lsn
    )
    for uid, status in stage.world.statuses.items():
        if isinstance(status, InstanceStatus):
            key = WORKS if stage.status.get("encryption", {}).get("keyVersion") else KeyStatus(offer=ring("r"))
            ends = bool(status.backup and status.backup.finishing and stage.status["status"] != "deleting")
            made = replace(backup, finishing=ends, final=ends) if status.role is Role.MATERIALIZER else None
            healthy = replace(status, key=key, logs=LogStatus(stored=True), compared_at=1e9, backup=made)
            stage.world.statuses[uid] = healthy
        else:
            stage.world.statuses[uid] = replace(
                status, durable_lsn=stage.world.lsn, bytes_used=1 << 20, bytes_free=1 << 33
            )
    for (kind, _, _), live in stage.kube.objects.items():
        if kind == "HorizontalPodAutoscaler":
            live["status"] = {"conditions": [{"type": "ScalingActive", "status": "True"}]}


async def run(both: Linked, rounds: int = 14) -> None:
    for _ in range(rounds):
        for stage in (both.eu, both.us):
            await stage.reconciler.once(KEY)
            stage.now += 0.5
            both.exchange()
            report_health(stage)


async def join(engine: str) -> Linked:
    if engine not in JOINED:
        both = Linked(make_stage(), make_stage())
        spec = {**SPEC, "engine": engine, **BY_ENGINE[engine]}
        both.eu.declare({**spec, "global": {"region": "eu"}})
        both.us.declare({**spec, "global": {"region": "us", "primary": "eu", "peers": [peer("eu")]}})
        for stage in (both.eu, both.us):
            write_password(stage, "the same in both")
        await run(both)
        ask(both.eu, peers=[peer("us")])
        await run(both)
        JOINED[engine] = both
    return Linked(copy_stage(JOINED[engine].eu), copy_stage(JOINED[engine].us))


async def unplug(stage: Stage, chosen: Callable[[str], bool]) -> None:
    for name in filter(chosen, stage.named("Pod")):
        stage.world.unplug(stage.pod(name)["metadata"]["uid"], silent_for=2)
    await stage.reconciler.once(KEY)


async def reach(both: Linked, state: str) -> Stage:
    eu = both.eu
    match state:
        case "demoted":
            ask(eu, primary="us", term=2)
            await run(both)
        case "no-writer":
            await unplug(eu, lambda name: name == eu.status["writer"])
        case "no-instance":
            await unplug(eu, lambda name: "instance" in name)
        case "no-pod":
            await unplug(eu, lambda name: True)
        case "stopped":
            change(eu, stopped=True)
            await run(both)
        case "deleted" | "removed":  # the first waits for its backup
            skip = {"borealis.dev/skip-final-backup": str(state == "removed").lower()}
            eu.kube.objects[CLUSTER]["metadata"] |= {"deletionTimestamp": rfc3339(eu.now), "annotations": skip}
            for _ in range(10):
                await step(eu)
                eu.now += 0.5
                both.exchange()
    return both.us if state == "secondary" else eu


def read_table(table: str, state: str) -> dict[str, str]:
    states, *rows = (line.split() for line in table.strip().splitlines())
    return {name: cells[states.index(state)] for name, *cells in rows}


@pytest.fixture(scope="module")
def paths() -> dict[str, str]:
    """The path of each printer column that shows the status."""
    crd = yaml.load((ROOT / "crds/dbclusters.borealis.dev.yaml").read_text(), yaml.CSafeLoader)
    columns = crd["spec"]["versions"][0]["additionalPrinterColumns"]
    return {each["name"]: each["jsonPath"] for each in columns if each["name"] not in OF_THE_SPEC}


def read_column(stage: Stage, path: str) -> str:
    value: Any = {"status": {**stage.status, "conditions": told(stage)}}
    for key in path.replace('[?(@.type=="', ".").replace('")]', "").split(".")[1:]:
        value = value.get(key, {})
    return "-" if value in ({}, "") else str(value)


@pytest.mark.parametrize("state", CONDITIONS.splitlines()[1].split())
@pytest.mark.parametrize("engine", BY_ENGINE)
@pytest.mark.sampled
async def test_conditions_and_columns(engine: str, state: str, paths: dict[str, str]) -> None:
    stage = await reach(await join(engine), state)
    signs = {"True": "T", "False": "F", "Unknown": "?"}
    expected = read_table(CONDITIONS, state)
    found = dict.fromkeys((*ORDER, *expected), "-") | {kind: signs[c["status"]] for kind, c in told(stage).items()}
    assert found == expected | dict.fromkeys(LACKS[engine], "-")
    expected = read_table(COLUMNS, state)
    shown = {name: read_column(stage, path) for name, path in paths.items()}
    assert {k: "+" if v != "-" and expected.get(k) == "+" else v for k, v in shown.items()} == expected
    for name in stage.named("DBInstance"):
        status = stage.kube.objects["DBInstance", KEY.namespace, name]["status"]
        serves = bool(status["pod"]) and stage.pod(status["pod"])["metadata"]["uid"] not in stage.world.unplugged
        claims = status["status"] == "available", status["role"] in ("writer", "reader")
        assert (*claims, status["conditions"][0]["status"] == "True") == (serves,) * 3
