"""A soak episode in which replay stops on a volume that cannot grow, and the writer's changed pages do not fit on it.

The operator is frozen until the volume is nearly full, so that the resynchronization comes as late as possible.
"""

import signal
from typing import Final

from borealis_engine.service.host.signals import signal_all

from borealis_local.local_cluster import LocalCluster
from borealis_local.regions.region import OPERATOR
from borealis_local.sessions import DRIVER_ERRORS, ask
from borealis_local.soak.cycles import IMAGE_S, Say
from borealis_local.soak.processes import find_processes
from borealis_local.soak.small_disks import BATCH
from borealis_local.soak.workload import Workload
from borealis_local.state import State
from borealis_local.statuses import CORE, StatusReader

TIGHT: Final = {"size": "1Gi", "maxSize": "1Gi", "maxNodesPerZone": 2}  # fields of spec.storage
ENLARGED: Final = "4Gi"
LEFT: Final = 250 << 20  # free bytes of the emptiest storage node at which the load ends
ROWS: Final = 2 * BATCH  # of one commit, which has a row of 2 kB for each one of `ballast_numbers`
_FILLER: Final = "concat({})".format(", ".join(f"md5(concat(id, ':{part}'))" for part in range(56)))


def outlast_stopped_replay(local: LocalCluster, workload: Workload, say: Say, *, readers: int) -> None:
    """Run the episode on a volume that is TIGHT, and enlarge it. Raise AssertionError if a commit is lost."""
    url = local.uri()
    epoch = local.status()["epoch"]
    ask(url, "create table unreplayed (id int primary key, filler varchar(1800) not null)")
    operator = find_processes(int(State(root=local.state).lock.read_text()))[OPERATOR]
    signal_all(signal.SIGSTOP, operator)
    try:
        workload.break_replay(local)
        committed = _fill(local, say)
    finally:
        signal_all(signal.SIGCONT, operator)
    local.until(lambda: "no space" in _read_replay(local)["message"], "no lack of space is reported", seconds=IMAGE_S)
    say("the resynchronization waits for space")
    local.patch({"storage": {"maxSize": ENLARGED}})

    def has_recovered() -> bool:
        return local.status()["epoch"] > epoch and local.healthy(readers) and _read_replay(local)["status"] == "True"

    local.until(has_recovered, "the larger volume does not help", seconds=IMAGE_S)
    for uri in (url, local.uri(reader=True)):
        [(found,)] = ask(uri, f"select count(*) from unreplayed where id < {committed} and filler = {_FILLER}")
        assert found == committed, f"{found} of {committed} rows are left after the resynchronization"
    ask(url, "drop table unreplayed")
    for claim in local.names("persistentvolumeclaims"):
        _enlarge(local, claim)
    say(f"all {committed} rows are there after the resynchronization")


def _fill(local: LocalCluster, say: Say) -> int:
    """Commit rows until the volume is nearly full, and return their number."""
    url = local.uri()
    statuses = StatusReader.of(local.client(), local.name)
    committed = 0
    while max(each.bytes_free for each in statuses.storage()) > LEFT:
        ids = f"select n + {committed} as id from ballast_numbers"
        try:
            ask(url, f"insert into unreplayed select id, {_FILLER} from ({ids}) ids")
        except DRIVER_ERRORS as error:
            say(f"the load ends with: {error}")
            break
        committed += ROWS
    spilled = sum(each.protected_bytes for each in statuses.storage()) >> 20
    assert spilled, "the writer has spilled no page"
    say(f"replay has stopped, and {spilled} MiB of spilled pages have no other usable copy")
    return committed


def _enlarge(local: LocalCluster, claim: str) -> None:
    body = {"spec": {"resources": {"requests": {"storage": ENLARGED}}}}
    local.client().request("PATCH", f"{CORE}/persistentvolumeclaims/{claim}", body, kind="application/merge-patch+json")


def _read_replay(local: LocalCluster) -> dict[str, str]:
    conditions: list[dict[str, str]] = local.status()["conditions"]
    return next(each for each in conditions if each["type"] == "ReplayRunning")
