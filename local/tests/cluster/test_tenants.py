"""The example with two databases and three roles: each Secret works through a failover, a backtrack and a restore."""

from datetime import UTC, datetime
from pathlib import Path

import psycopg
import pytest
from borealis_engine.engines.postgres.testing import place
from borealis_local.local_cluster import LocalCluster
from borealis_local.sessions import ask

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.long]
EXAMPLE = Path(__file__).parents[3] / "examples" / "tenants.yaml"


@pytest.fixture
def tenants(binaries):
    with place() as scratch:
        running = LocalCluster(state=scratch / "state", scratch=scratch, name="tenants")
        try:
            running.borealis("local", "up", "--empty")
            running.borealis("local", "apply", "-f", str(EXAMPLE))
            running.until(lambda: running.status().get("epoch"), "there is no writer")
            running.patch({"backtrackWindow": 1})
            yield running
        finally:
            running.borealis("local", "down", "--purge")


def await_roles(local):
    def is_ready():
        found = local.client().items("/apis/borealis.dev/v1alpha1/namespaces/default/databaseroles")
        return {each.get("status", {}).get("conditions", [{}])[0].get("status") for each in found} == {"True"}

    local.until(lambda: local.healthy(1) and local.settled() and is_ready(), "the roles are not ready")


def test_each_role_uses_its_own_secret(tenants):
    await_roles(tenants)
    shop, analyst = (tenants.borealis("role", "uri", "tenants", name) for name in ("shop", "analyst"))
    ask(shop, "create table sales (s text); insert into sales values ('first')")
    assert ask(analyst, "select s from sales where s % 'first'") == [("first",)]
    with pytest.raises(psycopg.OperationalError, match="permission denied for database"):
        ask(shop.replace("/orders", "/billing"), "select 1")
    before = datetime.now(UTC).isoformat()

    tenants.borealis("role", "rotate", "tenants", "shop")
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        ask(shop, "select 1")
    shop = tenants.borealis("role", "uri", "tenants", "shop")
    tenants.borealis("failover", "tenants")
    ask(shop, "drop table sales")
    tenants.borealis("backtrack", "tenants", "--to", before, "--yes")
    await_roles(tenants)
    assert ask(shop, "select s from sales") == [("first",)], "the backtrack has brought the old password back"

    tenants.borealis("clone", "tenants", "copy", "--to", before)
    for _ in range(2):  # the command can be repeated
        tenants.borealis("database", "create", "copy", "orders")
        tenants.borealis("role", "create", "copy", "shop", "--owner", "orders")
    assert ask(tenants.borealis("role", "uri", "copy", "shop"), "select s from sales") == [("first",)]
    with pytest.raises(AssertionError, match="there is no database nowhere"):
        tenants.borealis("role", "create", "copy", "lost", "--read", "nowhere")
    with pytest.raises(AssertionError, match="The rotation is not withdrawn"):
        tenants.borealis("role", "rotate", "copy", "lost")
    assert "read on orders, read on billing" in tenants.borealis("role", "list", "tenants")
    assert "pg_trgm" in tenants.borealis("database", "list")
