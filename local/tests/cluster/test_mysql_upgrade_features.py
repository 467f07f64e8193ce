"""MySQL's major upgrade together with a small disk, a pause, a rotated key and a secondary region."""

from pathlib import Path

import pytest
from borealis_engine.engines.mysql.testing.dialect import MysqlDialect
from borealis_local.regions.database import NAME, SMALL, run_regions
from borealis_local.soak.startup import ENCRYPTED

from tests.stock_mysql import ask

from .test_rebuilt_backups import rotate_key
from .test_serverless import await_pause
from .upgrading_mysql import UNDO, UPGRADE, check_application, read_series, run_application, with_both_series

pytestmark = [pytest.mark.cluster, pytest.mark.mysql, pytest.mark.slow, pytest.mark.nightly]
INSERT = f"insert into large (s) select repeat(random_bytes(20), 300) from {MysqlDialect().series(1, 1000)}"  # 8 MiB
SUM = "select concat(count(*), ' ', sum(crc32(s))) from large"
NOTES = "select concat(left(version(), 1), note) from notes order by 1"


def test_a_database_larger_than_the_disk_is_upgraded(scratch: Path) -> None:
    with run_application(scratch, {"readers": 0, "instance": {"scratch": {"size": "512Mi"}}}) as local:
        local.ask("create table large (i int auto_increment primary key, s varbinary(6000))")
        for _ in range(75):
            local.ask(INSERT)
        expected = local.ask(SUM)

        local.borealis(*UPGRADE, "--timeout", "900")

        assert (read_series(local), local.ask(SUM)) == ("9.7", expected)
        check_application(local)


def test_a_paused_cluster_is_upgraded_and_the_upgrade_is_undone(scratch: Path) -> None:
    serverless = {"minCapacity": 0, "maxCapacity": 2, "secondsUntilAutoPause": 10}
    with run_application(scratch, {"readers": 0, "serverless": serverless}) as local:
        ask(local.uri(), "drop event ticking; drop event nightly")  # an enabled event prevents a pause
        await_pause(local)

        local.borealis(*UPGRADE)
        await_pause(local)
        assert local.ask(NOTES) == ["9before"]

        await_pause(local)
        local.borealis(*UNDO)
        assert local.ask(NOTES) == ["8before"]


def test_a_secondary_follows_the_upgrade_and_its_undo_under_a_new_key(scratch: Path) -> None:
    spec = {**SMALL, **ENCRYPTED, "engine": "mysql", "engineVersion": "8.4"}
    with run_regions(scratch, spec, env=with_both_series()) as both:
        eu, us = both.regions
        eu.local.ask("create table notes (note char(1) primary key) select 'a' note")
        both.join()

        eu.local.borealis("upgrade", NAME, "--to", "9.7")
        eu.local.ask("insert into notes values ('b')")
        both.until(lambda: us.peek(NOTES) == ["9a", "9b"], "the secondary does not follow the upgrade")

        rotate_key(eu)
        eu.local.borealis("upgrade", NAME, "--undo")
        both.until(lambda: us.peek(NOTES) == ["8a"], "the secondary does not follow the undo")
