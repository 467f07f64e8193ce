"""The backup of a volume in an object store, and new volumes that begin with it."""

import asyncio
import random
import shutil
import time
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import psycopg
import pytest
from borealis_engine.contract import names
from borealis_engine.contract.backup import BackupPlace
from borealis_engine.contract.status import BackupStatus, DatabaseSpec, InstanceStatus, Role
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import DEADLINE_S, Agent, ask, at, read_clock
from borealis_engine.testing.clones import CloneNodes, RestoredNodes, cloning, count_bytes, revise

pytestmark = pytest.mark.postgres
SPEC = DatabaseSpec(master_username="app", master_password="a password", database_name="app", digest="d")
TABLES = "create table filler(t text)", "create table t(i int)"
NEW = replace(SPEC, master_password="another password", digest="e")


@pytest.fixture
def place(folder: Path) -> BackupPlace:
    store = folder / "store"
    store.mkdir()
    return BackupPlace(url=f"file://{store}", cluster="shop", master_username="app", retention_days=7)


@pytest.fixture
async def pods(folder: Path, place: BackupPlace) -> AsyncIterator[list[Agent]]:
    """Return a writer, and a materializer that makes a backup."""
    nodes = StorageNodes(folder, cluster="shop")
    nodes.config = replace(nodes.config, replay_target=0.2)
    async with nodes:
        made = [Agent(nodes, folder, 0), Agent(nodes, folder, 1, program="materializer")]
        try:
            await made[0].start()
            await made[0].lead(SPEC)
            await made[1].start({names.ENV_BACKUP: place.to_json(), names.ENV_HASTY_IMAGES: "true"})
            yield made
        finally:
            for agent in made:
                await agent.kill()


async def reaches_now(maker: Agent) -> None:
    """Wait until all that is committed now is in the backup."""
    now = time.time()

    def reached(status: InstanceStatus) -> bool:
        return status.backup is not None and status.backup.latest > now

    await maker.until(reached)


async def refused(place: BackupPlace, folder: Path, point: str) -> str:
    """Return why a new volume cannot begin with a point of the backup."""
    folder.mkdir()  # noqa: ASYNC240
    async with RestoredNodes(folder, place, point) as nodes:
        agent = Agent(nodes, folder, 0)
        try:
            await agent.start()
            await agent.until(lambda status: status.role is Role.STARTING)
            assert await agent.post(names.PROMOTE) == 202
            return (await agent.until(lambda status: "cannot be restored" in status.message)).message
        finally:
            await agent.kill()


async def log_start(agent: Agent) -> int:
    """Return where the log of the volume begins."""
    return min([(await agent.nodes.status(number)).log_start for number in range(6)])


def maker_status(status: InstanceStatus) -> BackupStatus:
    """Return how far the backup reaches that a materializer makes."""
    assert status.backup is not None
    return status.backup


async def restored(place: BackupPlace, folder: Path, point: str) -> list[int]:
    """Return the rows of a new volume that began with a point of the backup."""
    folder.mkdir()  # noqa: ASYNC240
    async with RestoredNodes(folder, place, point) as nodes:
        agent = Agent(nodes, folder, 0)
        try:
            await agent.start()
            await agent.lead(NEW)
            return [int(str(row[0])) for row in await ask(agent, NEW, "select i from t order by i")]
        finally:
            await agent.kill()


async def test_a_cluster_is_restored_from_the_store_alone(pods: list[Agent], place: BackupPlace, folder: Path) -> None:
    writer, maker = pods
    await ask(writer, SPEC, "create table t(i int)", "insert into t values (1) returning i")
    await reaches_now(maker)
    [(lsn, time)] = await ask(writer, SPEC, "select pg_current_wal_flush_lsn()::text, clock_timestamp()::text")
    await ask(writer, SPEC, "insert into t values (2) returning i")
    await reaches_now(maker)
    for agent in pods:
        await agent.kill()
    await writer.nodes.kill(*range(6))
    assert await restored(place, folder / "1", "latest") == [1, 2]
    assert await restored(place, folder / "2", str(lsn)) == [1]
    assert await restored(place, folder / "3", at(time)) == [1]


async def fill(writer: Agent, count: int = 12) -> None:
    """Write `count` MiB of log, which is enough for a new image."""
    for _ in range(count):
        await ask(writer, SPEC, "insert into filler select repeat('x', 1000) from generate_series(1, 1000) returning 1")


async def test_a_backup_goes_on_after_its_maker_and_the_writer_died(
    pods: list[Agent], place: BackupPlace, folder: Path
) -> None:
    writer, maker = pods
    reader, second = Agent(writer.nodes, folder, 2), Agent(writer.nodes, folder, 3, program="materializer")
    try:
        await reader.start()
        await reader.ready(Role.READER)
        await ask(
            writer, SPEC, "create table filler(t text)", "create table t(i int)", "insert into t values (1) returning 1"
        )
        await reaches_now(maker)
        earliest = maker_status(await maker.status()).earliest
        await maker.kill()
        await writer.kill()
        assert await reader.post(names.PROMOTE) == 202
        await reader.ready(Role.WRITER)
        await ask(reader, SPEC, "insert into t values (2) returning 1")
        await second.start({names.ENV_BACKUP: place.to_json(), names.ENV_HASTY_IMAGES: "true"})
        await fill(reader)
        await ask(reader, SPEC, "insert into t values (3) returning 1")
        await reaches_now(second)
        assert maker_status(await second.status()).earliest == earliest, "there is a gap"
    finally:
        await reader.kill()
        await second.kill()
    assert await restored(place, folder / "1", "latest") == [1, 2, 3]


async def test_a_backup_begins_anew_if_the_volume_has_dropped_log_that_it_lacks(
    pods: list[Agent], place: BackupPlace, folder: Path
) -> None:
    writer, maker = pods
    await ask(
        writer, SPEC, "create table filler(t text)", "create table t(i int)", "insert into t values (1) returning 1"
    )
    await reaches_now(maker)
    [(before,)] = await ask(writer, SPEC, "select clock_timestamp()::text")
    await reaches_now(maker)
    await maker.kill()
    plain = Agent(writer.nodes, folder, 2, program="materializer")
    await plain.start({names.ENV_HASTY_IMAGES: "true"})
    await plain.ready(Role.MATERIALIZER)
    floor = await log_start(writer)
    [(between,)] = await ask(writer, SPEC, "select clock_timestamp()::text")
    async with asyncio.timeout(DEADLINE_S):
        while await log_start(writer) == floor:
            await fill(writer)
    await plain.kill()
    await maker.start({names.ENV_BACKUP: place.to_json()})
    await maker.until(lambda status: "so it begins anew" in maker.log())
    await ask(writer, SPEC, "insert into t values (2) returning 1")
    await reaches_now(maker)
    assert await restored(place, folder / "1", "latest") == [1, 2]
    assert await restored(place, folder / "2", at(before)) == [1]
    assert "does not reach the point. It has 20" in await refused(place, folder / "3", at(between))


async def test_log_is_copied_while_images_cannot_be(pods: list[Agent], place: BackupPlace, folder: Path) -> None:
    writer, maker = pods
    await maker.kill()
    own = folder / "store" / "shop" / writer.nodes.config.cluster_uid
    shutil.rmtree(own, ignore_errors=True)
    own.mkdir(parents=True)
    (own / "blobs").touch()  # so nothing can be written into a folder of that name
    await maker.start({names.ENV_BACKUP: place.to_json()})
    await maker.until(lambda status: "blobs" in maker_status(status).trouble)
    for number in range(3):
        copied = len(list(own.glob("log/*")))
        await ask(writer, SPEC, f"create table t{number}(i int)", f"insert into t{number} values (1) returning 1")
        async with asyncio.timeout(DEADLINE_S):
            while len(list(own.glob("log/*"))) == copied:  # noqa: ASYNC110 - files come
                await asyncio.sleep(0.1)
    assert maker_status(await maker.status()).trouble
    (own / "blobs").unlink()
    await reaches_now(maker)
    await maker.until(lambda status: not maker_status(status).trouble)  # once the copier has tidied up as well


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"cluster": "other"}, "no backup of a cluster 'other': look at spec.source.backup"),
        ({"master_username": "boss"}, "make a DBCluster with that masterUsername"),
    ],
)
async def test_what_cannot_be_restored_is_told_with_the_remedy(
    pods: list[Agent], place: BackupPlace, folder: Path, change: dict[str, str], words: str
) -> None:
    await reaches_now(pods[1])
    assert words in await refused(replace(place, **change), folder / "1", "latest")


async def test_a_restore_onto_disks_that_are_too_small_says_so_and_goes_on(
    pods: list[Agent], place: BackupPlace, folder: Path
) -> None:
    await reaches_now(pods[1])
    (folder / "1").mkdir()
    async with RestoredNodes(folder / "1", place, "latest") as nodes:
        agent = Agent(nodes, folder / "1", 0)
        try:
            await asyncio.gather(*(nodes.hold(number, 1 << 20) for number in range(6)))
            await agent.start()
            await agent.until(lambda status: status.role is Role.STARTING)
            assert await agent.post(names.PROMOTE) == 202
            await agent.until(lambda status: "raise spec.storage.size" in status.message)
            await asyncio.gather(*(nodes.hold(number, 1 << 30) for number in range(6)))
            await agent.ready(Role.WRITER)
        finally:
            await agent.kill()


async def test_a_verification_finds_an_index_that_lacks_rows(pods: list[Agent], place: BackupPlace) -> None:
    writer, maker = pods
    define = "create or replace function f(i int) returns int immutable language plpgsql as 'begin return {}; end'"
    table = "create table t as select generate_series(1, 100) i"
    await ask(writer, SPEC, define.format("i"), table, "create index wrong on t(f(i))", define.format("-i"), "select 1")
    await reaches_now(maker)
    found = set[tuple[float, str]]()
    for _ in range(2):  # the second maker has the outcome from the store
        await maker.kill()
        await maker.start({names.ENV_BACKUP: replace(place, verify_schedule="0 0 29 2 *").to_json()})
        status = maker_status(await maker.until(lambda status: maker_status(status).verified_at > 0))
        found.add((status.verified_at, status.fault))
    [(_, fault)] = found
    assert 'lacks matching index tuple within index "wrong"' in fault


class Load:
    """Commits one row after the other, and remembers when each began and when it was acknowledged."""

    def __init__(self) -> None:
        self.began, self.acked = list[float](), list[float]()

    async def run(self, writer: Agent) -> None:
        async with await writer.connect(SPEC) as client:
            await client.execute("create table t(i int)")
            while True:
                self.began.append(time.time())
                await client.execute(f"insert into t values ({len(self.acked)})".encode())
                self.acked.append(time.time())


async def test_all_dies_at_once_and_the_store_has_what_was_promised(
    pods: list[Agent], place: BackupPlace, folder: Path
) -> None:
    writer, maker = pods
    load = Load()
    loading = asyncio.create_task(load.run(writer))
    await reaches_now(maker)
    await asyncio.sleep(random.uniform(0, 5))
    status = maker_status(await maker.status())
    earliest, promised = status.earliest, status.latest
    await asyncio.gather(writer.nodes.kill(*range(6)), writer.kill(), maker.kill())
    loading.cancel()
    await asyncio.gather(loading, return_exceptions=True)
    found = await restored(place, folder / "1", "latest")
    assert found == [*range(len(found))]
    assert len(found) >= sum(acked < promised for acked in load.acked)
    at = random.uniform(max(earliest, load.acked[0]), promised)
    found = await restored(place, folder / "2", datetime.fromtimestamp(at, UTC).isoformat())
    assert found == [*range(len(found))]
    assert sum(acked <= at for acked in load.acked) <= len(found) <= sum(began <= at for began in load.began)


async def test_both_sides_of_a_backtrack_can_be_restored(pods: list[Agent], place: BackupPlace, folder: Path) -> None:
    writer, maker = pods
    await reaches_now(maker)
    await ask(writer, SPEC, *TABLES, "insert into t values (1) returning i")
    one = await read_clock(writer, SPEC)
    await ask(writer, SPEC, "insert into t values (2) returning i")
    two = await read_clock(writer, SPEC)
    await writer.backtrack("back", one)
    await ask(writer, SPEC, "insert into t values (3) returning i")
    await reaches_now(maker)
    assert await restored(place, folder / "1", "latest") == [1, 3]
    assert await restored(place, folder / "2", two) == [1, 2]


SUM = "select count(*), sum(hashtext(s)) from large"


@pytest.fixture
async def large(pods: list[Agent], place: BackupPlace, folder: Path) -> Path:
    """Leave nothing but a backup whose image has a large table. Return the object with its pages."""
    writer, maker = pods
    table = "create table large as select i, sha512(i::text::bytea)::text as s from generate_series(1, 100000) i"
    await ask(writer, SPEC, table, f"create table wanted as {SUM}", "vacuum", "select")
    await maker.make_image(writer, SPEC)
    await maker.kill()
    shutil.rmtree(folder / "store" / "shop")
    await maker.start({names.ENV_BACKUP: place.to_json()})
    await reaches_now(maker)
    await asyncio.gather(writer.nodes.kill(*range(6)), writer.kill(), maker.kill())
    return max((folder / "store").glob("*/*/blobs/*/*"), key=lambda path: path.stat().st_size)


async def test_a_restored_cluster_serves_from_the_store_until_it_has_copied_the_pages(
    large: Path, place: BackupPlace, folder: Path
) -> None:
    nodes, store, good = RestoredNodes(folder / "1", place, "latest"), folder / "store", large.read_bytes()  # noqa: ASYNC240
    writer, reader = (Agent(nodes, folder / "1", number) for number in range(2))
    async with asyncio.timeout(3 * DEADLINE_S), nodes:
        try:
            await writer.start()
            await writer.lead(NEW)
            await revise(nodes, writer)
            own, borrowed = await count_bytes(nodes)
            assert own < borrowed / 20
            wanted = await ask(writer, NEW, "table wanted")
            async with cloning(CloneNodes(folder / "2", nodes, "latest")) as (clone, *_):
                await clone.start()
                await clone.lead(NEW)
                assert await ask(clone, NEW, SUM) == wanted

            large.write_bytes(bytes(len(good)))  # noqa: ASYNC240
            await revise(nodes, writer, copy_on_write=False)
            with pytest.raises(psycopg.errors.IoError):
                await ask(writer, NEW, SUM)
            await writer.until(lambda status: f"{large.name} is damaged; put a good version" in status.fetch_error)
            await asyncio.gather(*(nodes.hold(number, 1 << 20) for number in (0, 3)))  # one zone
            large.write_bytes(good)  # noqa: ASYNC240
            await writer.until(lambda status: "raise spec.storage.size" in status.fetch_error)
            await asyncio.gather(*(nodes.hold(number, 1 << 30) for number in (0, 3)))
            while (await count_bytes(nodes))[1]:  # noqa: ASYNC110
                await asyncio.sleep(0.2)
            assert [*store.glob("*/*/loans/*/*")]
            await revise(nodes, writer, origin_backup=None)
            await writer.until(lambda status: not status.fetch_error and not [*store.glob("*/*/loans/*/*")])
            shutil.rmtree(store)
            await reader.start()
            await reader.ready(Role.READER)
            assert await ask(reader, NEW, SUM) == await ask(writer, NEW, SUM) == wanted
        finally:
            await asyncio.gather(writer.kill(), reader.kill())
