"""The default emptyDir on a Kubernetes node whose disk is much smaller than the database."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

from e2e import isolated
from e2e.database import Database
from e2e.kind import Kind
from e2e.process import wait_until
from e2e.release import Release
from e2e.report import Scenario
from e2e.workload import ClientPod, Ledger

DISK_MIB = 2048
THRESHOLD = 15  # percent
BATCH_ROWS = 512  # a page has one row, so a commit adds 4 MiB
BATCHES = DISK_MIB // 4  # for each time that the database has the size of the disk
# Arguments: MiB, the threshold. kind's kubelet has none. The mounts of running pods stay below the new file system.
SHRINK = """
systemctl stop kubelet
mkdir -p /mnt/kubelet && mount -t tmpfs -o size="$1"m tmpfs /mnt/kubelet
cp -ax /var/lib/kubelet/. /mnt/kubelet/
mount --make-private --bind /mnt/kubelet /var/lib/kubelet && mount --make-shared /var/lib/kubelet
sed -i "s/nodefs.available: .*/nodefs.available: $2%/" /var/lib/kubelet/config.yaml
grep -q "nodefs.available: $2%" /var/lib/kubelet/config.yaml
systemctl start kubelet
(while df -m --output=avail /mnt/kubelet | tail -1 && mountpoint -q /mnt/kubelet; do sleep 0.5; done) >/tmp/free 2>&1 &
"""
RESTORE = "systemctl stop kubelet; umount --lazy /var/lib/kubelet /mnt/kubelet; systemctl start kubelet"
# Arguments: URI of the writer endpoint, the first batch, their number, the rows of each
LOAD = """
import psycopg, sys
first, count, rows = map(int, sys.argv[2:])
with psycopg.connect(sys.argv[1], autocommit=True) as connection:
    connection.execute("create table if not exists grown (id int primary key, filler text) with (fillfactor = 10)")
    for batch in range(first, first + count):
        ids = f"generate_series({batch * rows}, {(batch + 1) * rows - 1})"
        connection.execute(f"insert into grown select id, repeat(md5(id::text), 13) from {ids} id")
"""
RIGHT_ROWS = "select count(*) from grown where filler = repeat(md5(id::text), 13)"


def test_three_times_the_disk(
    scenario: Scenario, cluster: Kind, client: ClientPod, operator: Release, database: Database
) -> None:
    """Three times a node's disk, on emptyDirs of a writer, a later reader and the materializer: no pod is evicted."""
    node = cluster.nodes()[-1]
    instance = {"nodeSelector": {"kubernetes.io/hostname": node}}
    storage = {"profile": "development", "size": "20Gi"}
    with (
        _small_disk(cluster, node),
        isolated.database(cluster, database, "cached", readers=0, instance=instance, **storage) as cached,
    ):
        epoch = cached.status()["epoch"]
        with Ledger(client=client, url=cached.url(), name="cached", clients=1) as ledger:
            client.python(LOAD, cached.url(), "0", str(BATCHES), str(BATCH_ROWS), timeout=600)
            # It starts beside full caches. Without its feedback, vacuum would cancel its scan on any disk
            cached.patch_spec({"readers": 1, "parameters": {"hot_standby_feedback": "on"}})
            cached.wait_until_whole(1, timeout=300)
            client.python(LOAD, cached.url(), str(BATCHES), str(2 * BATCHES), str(BATCH_ROWS), timeout=1200)
        ledger.audit_undisturbed(scenario)
        size = int(client.ask(cached.url(), "select pg_relation_size('grown')"))
        assert size >= 3 * DISK_MIB << 20
        rows = str(3 * BATCHES * BATCH_ROWS)
        assert client.ask(cached.url(), RIGHT_ROWS, timeout=600) == rows
        last = "select max(id) + 1 from grown"
        wait_until("the reader has the last row", lambda: client.ask(cached.reader_url(), last) == rows, timeout=600)
        assert client.ask(cached.reader_url(), RIGHT_ROWS, timeout=600) == rows

        least_free = min(map(int, cluster.run_on(node, "cat /tmp/free").split()))
        scenario.figures |= {"table_mib": size >> 20, "disk_mib": DISK_MIB, "least_free_mib": least_free}
        assert least_free > DISK_MIB * THRESHOLD // 100
        events = json.loads(cluster.kubectl("get", "events", "--output=json"))["items"]
        assert not [each["message"] for each in events if each["reason"] in ("Evicted", "EvictionThresholdMet")]
        pods = [pod for pod in cached.pods() if pod["metadata"]["labels"]["borealis.dev/component"] != "storage"]
        assert [pod["spec"]["nodeName"] for pod in pods] == [node] * 3
        assert [pod["status"]["containerStatuses"][0]["restartCount"] for pod in pods] == [0] * 3
        assert cached.status()["epoch"] == epoch, "there was a failover"


@contextmanager
def _small_disk(cluster: Kind, node: str) -> Iterator[None]:
    """Move a kubelet's directory to a small file system, and give it an eviction threshold."""

    def read_capacity() -> str:
        return cluster.kubectl("get", "node", node, "--output=jsonpath={.status.capacity.ephemeral-storage}")

    before = read_capacity()
    try:
        cluster.run_on(node, SHRINK, str(DISK_MIB), str(THRESHOLD))
        wait_until("the kubelet reports its small disk", lambda: read_capacity() != before, timeout=120)
        yield
    finally:
        cluster.run_on(node, RESTORE)
        wait_until("the kubelet has its disk again", lambda: read_capacity() == before, timeout=120)
