"""A materializer that still replays WAL need not keep a caller waiting; every other pod does."""

from types import SimpleNamespace

import pytest
from borealis_manage.operations.sql import endpoints

CLUSTER = {"metadata": {"name": "shop", "namespace": "default"}, "spec": {}}


def render_pod(component, *, is_ready):
    return {
        "metadata": {"labels": {"borealis.dev/component": component}},
        "spec": {"nodeName": "node-1"},
        "status": {"conditions": [{"type": "Ready", "status": str(is_ready)}]},
    }


@pytest.mark.parametrize(
    ("unready", "needs_materializer", "is_usable"),
    [("materializer", True, False), ("materializer", False, True), ("instance", False, False)],
)
def test_only_the_materializer_may_be_unready(monkeypatch, unready, needs_materializer, is_usable):
    monkeypatch.setattr(endpoints.clusters, "is_available", lambda cluster: True)
    monkeypatch.setattr(endpoints.access, "find_login", lambda *given, reader: SimpleNamespace(engine=None))
    monkeypatch.setattr(endpoints.postgres, "has_role", lambda login, writer: True)
    pods = [render_pod(each, is_ready=each != unready) for each in ("instance", "materializer")]
    client = SimpleNamespace(items=lambda path: pods)
    assert endpoints.is_usable(client, CLUSTER, needs_materializer=needs_materializer) == is_usable
