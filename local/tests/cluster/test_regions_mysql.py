"""A global database of MySQL, whose regions encrypt under different keys."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from borealis_engine.contract.names import ENV_HASTY_IMAGES
from borealis_engine.engines.postgres.testing import place
from borealis_local import checksums
from borealis_local.regions.database import NAME, SMALL, GlobalDatabase, run_regions
from borealis_local.regions.load import run_ledger
from borealis_local.regions.region import Region
from borealis_local.regions.wire import Order
from borealis_local.sessions import CONNECT_S, ask_mysql
from borealis_local.soak.startup import ENCRYPTED, read_volume
from borealis_local.statuses import StatusReader
from borealis_manage.mysql_uri import parse_mysql_uri

from tests.mysql_examples import HIDE_LOCKS, PREPARED

pytestmark = [pytest.mark.cluster, pytest.mark.mysql, pytest.mark.slow]

SPEC = {**SMALL, **ENCRYPTED, "engine": "mysql", "storage": {**SMALL["storage"], "replayTarget": "1s"}}
ROWS = 1000  # of 12 kB: more log than makes an image due
FILL = f"""create table filling (id int primary key, line text)
    with recursive n (id) as (select 1 union all select id + 1 from n where id < {ROWS})
    select id, repeat(sha2(id, 256), 190) line from n"""


def list_images(region: Region) -> list[int]:
    """Return where replay begins in each image that a storage node knows to be complete."""
    nodes = StatusReader.of(region.client, NAME).storage()
    return [image.redo_lsn for node in nodes for image in node.images if image.complete]


def test_an_encrypted_secondary_begins_with_a_later_image_follows_and_takes_over(mysql_binaries) -> None:
    with place() as scratch, run_regions(scratch, SPEC, env={ENV_HASTY_IMAGES: "true"}) as both:
        eu, us = both.regions
        [created] = StatusReader.of(eu.client, NAME).instances()
        eu.local.ask(FILL)
        both.until(lambda: max(list_images(eu), default=0) > created.durable_lsn + ROWS * 12_000, "no image is made")
        eu.local.ask("delete from filling where id <= 10")  # only the log has this
        both.join()
        assert min(list_images(us)) > created.durable_lsn + ROWS * 12_000
        assert [read_volume(each.local).encrypted for each in both.regions] == [True, True]
        both.until(lambda: us.peek("select count(*) from filling") == [ROWS - 10], "the secondary lacks the log")
        with run_ledger(both) as ledger:
            both.switch_over()
            ledger.await_commit(us)
        found = ledger.audit()
        assert (found.lost, found.doubled, found.risen, ledger.list_writers()) == ((), (), (), ["eu", "us"])
        writer = us.local.uri()
        reader = eu.local.uri(reader=True)
        assert checksums.await_replay(writer, reader, seconds=90)
        expected = checksums.read_checksums(writer)
        assert (len(expected), checksums.list_differences(expected, checksums.read_checksums(reader))) == (2, [])
        check_new_writer_under_held_commits(both)


def test_a_secondary_goes_on_after_the_primary_has_resynchronized(mysql_binaries) -> None:
    with place() as scratch, run_regions(scratch, SPEC) as both:
        eu, us = both.regions
        both.join()
        with parse_mysql_uri(eu.local.uri()).connect(seconds=CONNECT_S) as session:
            for statement in (HIDE_LOCKS, *PREPARED.statements):
                ask_mysql(session, statement)
        both.until(lambda: us.peek(PREPARED.query) == [1, 2], "the secondary lacks the commits")
        both.settle()
        both.switch_over()
        assert us.local.ask(PREPARED.query) == [1, 2]


def check_new_writer_under_held_commits(both: GlobalDatabase) -> None:
    """Assert that the agent of a new writer begins no change of an account, which would block logins."""
    primary = both.primary
    before = both.primary.status()
    both.order(Order.CUT, Order.RESET)
    primary.local.ask("delete from filling where id = 11")  # a secondary that has all does not lag
    primary.declare(maxRpo="1s")
    both.until(lambda: primary.condition("GlobalReplication")["reason"] == "CommitsHeld", "no commits are held")
    assert primary.kill(before["writer"])
    both.until(lambda: primary.status()["epoch"] > before["epoch"], "no writer comes back")
    primary.declare(maxRpo="2s")  # its effect shows that the pass which found the writer has ended
    both.until(lambda: "of 2 s" in primary.condition("GlobalReplication")["message"], "the bound does not change")
    with ThreadPoolExecutor() as thread:
        try:
            assert thread.submit(primary.local.ask, "select count(*) from filling").result(timeout=30) == [ROWS - 11]
        finally:
            both.order(Order.HEAL)
