"""The console of one user, on an API server whose operator the tests play."""

import pytest
from borealis_local.connection import connect_to
from borealis_manage.console.logins import OwnLogins
from borealis_manage.console.server import Console, share_connections

from tests.console import Browser, serving

from ..cli.conftest import home

__all__ = ["home"]


@pytest.fixture(scope="module")
def console(served):
    logins = OwnLogins(share_connections(connect_to(served)))
    with serving(lambda origin: Console(logins, [origin])) as origin:
        yield origin, logins


@pytest.fixture
def stranger(console):
    origin, logins = console
    with Browser(origin, logins.base) as session:
        yield session


@pytest.fixture
def browser(console):
    origin, logins = console
    with Browser(origin, logins.base) as session:
        session.get(origin + logins.invite(), allow_redirects=False)
        yield session


@pytest.fixture
def shop(home):
    """Return the path of a cluster that serves."""
    status = {"status": "available", "engineVersion": "17", "epoch": 2, "writer": "shop-instance-1-abcde"}
    home.report("DBCluster", "shop", observedGeneration=1, storage="6/6", readers=1, **status)
    return f"/namespaces/{home.name}/clusters/shop"
