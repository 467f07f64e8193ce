"""A major upgrade of a database that is larger than the upgrader's disk."""

from pathlib import Path

import pytest

from .upgrading import check_integrity, read_version, run_cluster

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.long]
LOAD = """
    create table wide with (fillfactor = 10) as select i, repeat('x', 420) s from generate_series(1, 130000) i;
    create index on wide (i);
    create unlogged table visits (id serial primary key)
"""  # 1 GiB, since a row fills a page
CONTENT = "select sum(hashtext(t::text)) from wide t"


def test_a_database_of_twice_the_disk_is_upgraded(scratch: Path) -> None:
    spec = {"readers": 0, "instance": {"scratch": {"size": "512Mi"}}}
    with run_cluster(scratch, spec, "15", "18") as local:
        local.ask(LOAD)
        expected = local.ask(CONTENT)

        local.borealis("upgrade", "shop", "--to", "18", "--timeout", "900")

        assert (read_version(local), local.ask(CONTENT)) == ("18", expected)
        assert local.ask("insert into visits default values returning id") == [1]
        check_integrity(local)
