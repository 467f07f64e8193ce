"""A global database that is larger than the disks of its instances."""

import hashlib
from collections.abc import Iterator

import psycopg
import pytest
from borealis_engine.contract.names import SMALLEST_DISK
from borealis_engine.engines.postgres.testing import place
from borealis_local.node.disks import choose_file_system
from borealis_local.regions.database import SMALL, GlobalDatabase, run_regions
from borealis_local.soak.startup import ENCRYPTED
from borealis_local.statuses import StatusReader

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.long]

SPEC = {
    **SMALL,
    **ENCRYPTED,
    "instance": {"scratch": {"size": f"{SMALLEST_DISK >> 20}Mi"}},
    "storage": {"profile": "development", "size": "20Gi"},
}
ROWS = 70_000  # one in each page, so that little WAL changes all of them
LOAD = f"""
    create table progress as select 0 version;
    create table large (id int, version int, filler text) with (fillfactor = 10);
    insert into large select id, 0, repeat(md5(id::text), 14) from generate_series(1, {ROWS}) id
"""
UPDATE = "update large set version = version + 1; update progress set version = version + 1"
CHECKSUM = "select md5(string_agg(md5(large::text), '' order by id)) from large"


@pytest.fixture
def both(binaries) -> Iterator[GlobalDatabase]:
    if choose_file_system(SMALLEST_DISK) is None:
        pytest.skip("local mode cannot enforce the size of a disk here")
    with place(on_disk=True) as scratch, run_regions(scratch, SPEC) as database:
        yield database


def md5(text: str) -> str:
    return hashlib.md5(text.encode()).hexdigest()


def compute_checksum(version: int) -> str:
    return md5("".join(md5(f"({row},{version},{md5(str(row)) * 14})") for row in range(1, ROWS + 1)))


def assert_secondary_has(both: GlobalDatabase, version: int) -> None:
    def check_rows() -> bool:
        try:
            assert secondary.local.ask(CHECKSUM, reader=True) == [compute_checksum(version)]
        except psycopg.errors.SerializationFailure:  # a standby that lags cancels a scan to replay the primary's vacuum
            return False
        return True

    secondary = both.secondary
    secondary.local.until(lambda: secondary.peek("table progress") == [version], "the secondary lags", every=1)
    secondary.local.until(check_rows, "replay cancels every query")


def test_a_secondary_is_seeded_follows_through_kills_and_takes_over(both: GlobalDatabase) -> None:
    eu, us = both.regions
    eu.local.ask(LOAD)
    assert eu.local.ask("select pg_relation_size('large')")[0] > SMALLEST_DISK
    both.join()
    assert_secondary_has(both, 0)

    [instance] = [pod for pod in us.local.names("pods") if "-instance-" in pod]
    statuses = StatusReader.of(us.client, us.local.name)
    with psycopg.connect(eu.local.uri()) as session:
        session.execute(UPDATE)
        us.local.until(lambda: any(each.cache.spilled_pages for each in statuses.instances()), "nothing is spilled")
        assert us.kill(us.place()["gateway"])
        assert us.kill(instance)
    assert_secondary_has(both, 1)

    both.settle()
    both.switch_over()
    us.local.ask(UPDATE)
    assert us.local.ask(CHECKSUM) == [compute_checksum(2)]
    assert_secondary_has(both, 2)
    assert [each.place().get("rebuilds", 0) for each in both.regions] == [0, 0]
