"""`spec.instance.hugePages` reaches the pods of instances, and a mistake in it changes nothing."""

import pytest
from borealis_engine.contract.engines import MYSQL, POSTGRESQL
from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.pods.huge_pages import parse_huge_pages, read_huge_pages

from ..stage import change, told


async def test_only_the_instances_are_replaced_and_get_whole_pages(running):
    before = set(running.named("Pod"))
    change(running, instance={"hugePages": "1G"})
    await running.settle(100)
    after = set(running.named("Pod"))
    assert len(after - before) == len(running.named("DBInstance"))
    for pod in map(running.pod, after - before):
        resources = pod["spec"]["containers"][0]["resources"]
        assert resources["requests"]["hugepages-2Mi"] == resources["limits"]["hugepages-2Mi"] == "954Mi"
        assert read_huge_pages(pod) == 954 << 20
    change(running, instance={"hugePages": 512})
    await running.settle()
    assert "not a number of pages" in told(running)["Reconciled"]["message"]
    assert set(running.named("Pod")) == after


@pytest.mark.parametrize(("engine", "more"), [(MYSQL, {}), (POSTGRESQL, {"serverless": {}})])
def test_a_cluster_that_cannot_use_them_is_refused(engine, more):
    with pytest.raises(ConfigInvalid, match="hugePages"):
        parse_huge_pages({"instance": {"hugePages": "1Gi"}, **more}, engine)
