"""Tables, statements and sorts that are larger than the disks of the instances: they are slower, and nothing fails.

The cluster is encrypted, and autovacuum runs. It has one storage node; the soak has six.

The first tests have the smallest disk and the default parameters. The others write a multiple of the disk, and are
scaled down: a ballast file divides the cache by SCALE, and the buffers and the tables shrink in proportion.
"""

import hashlib
import threading
from collections.abc import Iterator
from contextlib import contextmanager

import psycopg
import pytest
from borealis_engine.contract.names import SMALLEST_DISK
from borealis_engine.engines.postgres.testing import place
from borealis_engine.instance.sql_engine.setup import DEFAULT_BUFFERS
from borealis_local.local_cluster import LocalCluster
from borealis_local.node.disks import choose_file_system
from borealis_local.sessions import ask
from borealis_local.soak.logs import find_attached
from borealis_local.soak.startup import ENCRYPTED, start_cluster
from borealis_local.statuses import StatusReader
from borealis_manage.operations.clusters import cluster_path, render_object
from borealis_manage.operations.sql.endpoints import is_usable

from installcheck.small_cache import BALLAST, divide_cache

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.long]

SPEC = {
    "readers": 1,
    "databaseName": "app",
    "instance": {"scratch": {"size": f"{SMALLEST_DISK >> 20}Mi"}},
    "storage": {"profile": "development", "size": "20Gi"},
}
SCALE = 4  # at most this, so that the table `large` exceeds all space beside the ballast, including the reserve
SCALED_SPEC = {
    **SPEC,
    "parameters": {
        "shared_buffers": f"{DEFAULT_BUFFERS // SCALE >> 20}MB",
        "hot_standby_feedback": "on",  # else vacuum cancels the reader's long queries, whatever its disk
    },
}
ROWS_OF_A_DISK = SMALLEST_DISK // 8192 * 7  # a page has seven rows
LARGE = 2 * ROWS_OF_A_DISK // SCALE
COMMIT_ROWS = 3584  # 4 MiB
COLUMNS = "(id int not null, version int not null, filler text not null)"
FILLER = "repeat(md5(id::text), 32)"
PATIENCE_S = 600
scaled = pytest.mark.parametrize("local", [True], ids=["scaled"], indirect=True)


@pytest.fixture(scope="module")
def local(binaries, request: pytest.FixtureRequest) -> Iterator[LocalCluster]:
    is_scaled = getattr(request, "param", False)
    if choose_file_system(SMALLEST_DISK) is None:
        pytest.skip("local mode cannot enforce the size of a disk here")
    with place(on_disk=True) as scratch:
        running = LocalCluster(state=scratch / "state", scratch=scratch)
        try:
            start_cluster(running, SCALED_SPEC if is_scaled else SPEC, encrypted=True)
            if is_scaled:
                scale_caches(running, running.name, pods=3)
            running.ask("create table bystander (id int generated always as identity primary key)")
            yield running
        finally:
            running.borealis("local", "down", "--purge")


def scale_caches(local: LocalCluster, cluster: str, *, pods: int) -> None:
    """Put ballast on the disks of a cluster's instances and materializer, each as soon as its agent answers."""
    local.until(lambda: f"{cluster}-tls-instance" in local.names("secrets"), "the cluster has no certificates")
    statuses = StatusReader.of(local.client(), cluster)
    done = set[str]()

    def scale_new_pods() -> bool:
        for pod in {each.name for each in (*statuses.instances(), *statuses.materializers())} - done:
            divide_cache(local.data_volume(pod), SCALE)
            done.add(pod)
        return len(done) == pods

    local.until(scale_new_pods, "an agent does not answer", seconds=PATIENCE_S)


def has_ballast(local: LocalCluster) -> bool:
    """Return whether all instances have their ballast, which a new pod would lack."""
    instances = StatusReader.of(local.client(), local.name).instances()
    return all((local.data_volume(each.name) / BALLAST).exists() for each in instances)


class Bystander(threading.Thread):
    """One session that repeats a small statement, and ends at its first error."""

    def __init__(self, uri: str, statement: str) -> None:
        super().__init__(daemon=True)
        self.done = 0
        self.error: Exception | None = None
        self.ended = threading.Event()
        self._session = psycopg.connect(uri, autocommit=True)
        self._statement = statement

    def run(self) -> None:
        try:
            with self._session:
                while not self.ended.wait(0.1):
                    self._session.execute(self._statement)
                    self.done += 1
        except psycopg.Error as error:
            self.error = error


def count_starts(local):
    """Return the pods with the restarts of their containers, the epoch, and how many servers have started."""
    pods = local.client().items("/api/v1/namespaces/default/pods")
    restarts = {pod["metadata"]["name"]: pod["status"]["containerStatuses"][0]["restartCount"] for pod in pods}
    return restarts, local.status()["epoch"], len(find_attached(local.state))


@contextmanager
def undisturbed(local):
    """Assert that during the block no session ends, no other statement fails, and no pod restarts."""
    local.until(lambda: local.healthy(1) and local.settled(), "the cluster has not settled")
    local.until(lambda: getattr(read_caches(local).get("materializer"), "size", 0), "the materializer has not started")
    await_reader(local)
    before = count_starts(local)
    bystanders = [
        Bystander(local.uri(), "insert into bystander default values"),
        Bystander(local.uri(reader=True), "select max(id) from bystander"),
    ]
    for each in bystanders:
        each.start()
    try:
        yield
        await_reader(local)
    finally:
        for each in bystanders:
            each.ended.set()
            each.join(PATIENCE_S)
    assert [each.error for each in bystanders] == [None, None]
    assert all(each.done for each in bystanders)
    assert count_starts(local) == before


def await_reader(local):
    [flushed] = local.ask("select pg_current_wal_flush_lsn()")
    query = f"select pg_last_wal_replay_lsn() >= '{flushed}' and pg_is_in_recovery()"
    local.until(lambda: local.ask(query, reader=True) == [True], "the reader lags", seconds=PATIENCE_S, every=0.5)


def insert(table, first, last):
    return f"insert into {table} select id, 0, {FILLER} from generate_series({first}, {last}) id"


def assert_rows(uri, table, rows, version=0):
    right = f"version = {version} and filler = {FILLER}"
    found = ask(uri, f"select count(*), count(*) filter (where {right}), sum(id) from {table}")
    assert found == [(rows, rows, rows * (rows + 1) // 2)]


def assert_rows_on_both(local, table, rows, version=0):
    assert_rows(local.uri(), table, rows, version)
    await_reader(local)
    assert_rows(local.uri(reader=True), table, rows, version)


def assert_rows_after_failover_and_restore(local, table, rows, version=0, *, is_scaled=False):
    epoch = local.status()["epoch"]
    local.kill_server(local.status()["writer"])
    local.until(lambda: local.status()["epoch"] > epoch and local.healthy(1), "no writer follows", seconds=PATIENCE_S)
    assert_rows_on_both(local, table, rows, version)
    assert has_ballast(local) == is_scaled

    path = cluster_path("default", "restored")
    spec = {**(SCALED_SPEC if is_scaled else SPEC), **ENCRYPTED, "readers": 0, "source": {"cluster": local.name}}
    local.client().apply(render_object("DBCluster", "restored", spec), "default")
    try:
        if is_scaled:
            scale_caches(local, "restored", pods=2)
        local.until(lambda: is_usable(local.client(), local.client().find(path)), "no restore", seconds=PATIENCE_S)
        assert_rows(local.uri("restored"), table, rows, version)
    finally:
        local.client().request("DELETE", path)
    local.until(lambda: not any("restored" in pod for pod in local.names("pods")), "the restored cluster stays")


def read_caches(local):
    statuses = StatusReader.of(local.client(), local.name)
    return {each.role.value: each.cache for each in (*statuses.instances(), *statuses.materializers())}


def test_a_database_that_fits_spills_nothing(local):
    rows = ROWS_OF_A_DISK // 16
    with undisturbed(local):
        local.ask(f"create table small {COLUMNS}; {insert('small', 1, rows)}")
        for _ in range(6):  # more WAL than its share of the disk
            local.ask("update small set version = version + 1, filler = reverse(filler)")
            local.ask("vacuum small")
        assert_rows_on_both(local, "small", rows, 6)
    caches = read_caches(local)
    assert {role: cache.spilled_pages for role, cache in caches.items()} == dict.fromkeys(caches, 0)
    assert len(caches) == 3
    local.ask("drop table small")


@pytest.mark.core
def test_one_statement_writes_more_than_the_disk_holds(local):
    rows = 150_000  # two on each page, so that there is little WAL
    with undisturbed(local):
        local.ask(f"create table sparse {COLUMNS} with (fillfactor = 30); {insert('sparse', 1, rows)}")
        assert local.ask("select pg_relation_size('sparse')")[0] > SMALLEST_DISK
        assert_rows_on_both(local, "sparse", rows)
    cache = read_caches(local)["writer"]
    assert cache.spilled_pages > 0
    assert 0 < cache.used < SMALLEST_DISK
    assert "% hits" in local.borealis("status", local.name)
    local.ask("drop table sparse")


def copy_large(local):
    """Fill a new table of twice the disk with one COPY. A cursor from before it must not see its rows."""
    with psycopg.connect(local.uri()) as session:
        session.execute(f"create table large {COLUMNS}")
        session.execute("declare older cursor for select count(*) from large")
        with session.cursor().copy("copy large from stdin") as copy:
            for first in range(1, LARGE + 1, COMMIT_ROWS):
                ids = range(first, first + COMMIT_ROWS)
                copy.write("".join(f"{id}\t0\t{hashlib.md5(b'%d' % id).hexdigest() * 32}\n" for id in ids))
        assert session.execute("fetch older").fetchall() == [(0,)]


@scaled
def test_copy_count_update_sort_and_index_of_twice_the_disk(local):
    with undisturbed(local):
        copy_large(local)
        ballast = (local.data_volume(local.status()["writer"]) / BALLAST).stat().st_size
        assert local.ask("select pg_relation_size('large')")[0] > SMALLEST_DISK - ballast
        assert local.ask("select count(*) from large") == [LARGE]  # it sets the hint bits of every page
        assert_rows_on_both(local, "large", LARGE)
        local.ask("update large set version = 1")
        await_reader(local)
        ordered = 'select filler, lag(filler) over (order by filler collate "C") previous from large'
        for reader in (False, True):
            assert local.ask(
                f'select count(*) from ({ordered}) s where previous < filler collate "C"', reader=reader
            ) == [LARGE - 1]
        local.ask("create index on large (id)")
        assert local.ask("select count(*) from large where id between 1000 and 1999") == [1000]
        assert_rows_on_both(local, "large", LARGE, 1)
    assert_rows_after_failover_and_restore(local, "large", LARGE, 1, is_scaled=True)
    local.ask("drop table large")


@scaled
def test_at_the_spill_limit_the_statement_alone_fails(local):
    local.until(lambda: local.healthy(1), "the cluster is not whole")
    limit = 2 * SMALLEST_DISK // SCALE
    local.patch({"storage": {"spillLimit": f"{limit >> 20}Mi"}})
    local.until(lambda: read_caches(local)["writer"].spill_limit == limit, "the limit does not reach the writer")
    noise = "(select string_agg(gen_random_uuid()::text, '') from generate_series(0, 27 + id % 1))"
    runaway = f"select count(*) from (select id, {noise} from generate_series(1, 20000000) id order by 2) s"
    with undisturbed(local):
        with pytest.raises(psycopg.errors.DiskFull):
            local.ask(runaway)
        local.until(lambda: not read_caches(local)["writer"].refusal, "the refusal outlasts the statement")
        local.ask(f"create table afterwards {COLUMNS}; {insert('afterwards', 1, 50_000)}; drop table afterwards")
    assert "SpillRefused" in local.borealis("local", "get", "events")
    local.patch({"storage": {"spillLimit": None}})


@scaled
def test_ten_times_the_disk_in_small_commits(local):
    rows = 10 * ROWS_OF_A_DISK // SCALE
    with undisturbed(local), psycopg.connect(local.uri(), autocommit=True) as session:
        session.execute(f"create table grown {COLUMNS}; alter table grown add primary key (id)")
        for first in range(1, rows + 1, COMMIT_ROWS):
            session.execute(insert("grown", first, first + COMMIT_ROWS - 1))
        assert local.ask("select pg_relation_size('grown')")[0] >= 10 * SMALLEST_DISK // SCALE
        assert_rows_on_both(local, "grown", rows)
    assert_rows_after_failover_and_restore(local, "grown", rows, is_scaled=True)
