"""A secondary region follows its primary through a major upgrade and its undo."""

from pathlib import Path

import pytest
from borealis_local.regions.database import NAME, SMALL, run_regions
from borealis_local.soak.startup import ENCRYPTED

from .upgrading import refuse, with_versions

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.long]
NOTES = "select current_setting('server_version_num')::int / 10000 || note from notes order by 1"


def test_a_secondary_follows(scratch: Path) -> None:
    with run_regions(scratch, {**SMALL, **ENCRYPTED, "engineVersion": "17"}, env=with_versions("17", "18")) as both:
        eu, us = both.regions
        eu.local.ask("create table notes as select 'a' note")
        both.join()
        assert "name the --context of region eu" in refuse(us.local, "upgrade", NAME, "--to", "18")

        eu.local.borealis("upgrade", NAME, "--to", "18")
        eu.local.ask("insert into notes values ('b')")
        both.until(lambda: us.peek(NOTES) == ["18a", "18b"], "the secondary does not follow the upgrade")

        eu.local.borealis("upgrade", NAME, "--undo")
        both.until(lambda: us.peek(NOTES) == ["17a"], "the secondary does not follow the undo")
