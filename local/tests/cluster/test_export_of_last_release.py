"""The backup that the last release has written is exported whole, also after a failover, a backtrack and an upgrade."""

import pytest
from borealis_engine.engines.postgres.testing import place

from tests.exporting import running_stock
from tests.releases import LAST, extract, install_whole

from .remains import check_accounts, check_content, check_durability, check_replication, leaving_remains

pytestmark = [pytest.mark.cluster, pytest.mark.long]


@pytest.mark.parametrize("engine", ["postgresql", pytest.param("mysql", marks=pytest.mark.mysql)])
def test_the_stock_server_passes_all_checks(engine):
    with place() as folder:
        program = install_whole(extract(LAST), folder / "python").with_name("borealis")
        with leaving_remains(engine, program) as remains, running_stock(remains.exported) as stock:
            assert "has not recorded its processor architecture" in remains.exported["warnings"][0]
            check_content(remains, stock)
            check_accounts(remains, stock)
            check_durability(stock)
            check_replication(remains, stock)
