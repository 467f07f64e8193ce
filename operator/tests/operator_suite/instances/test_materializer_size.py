"""The materializer's size follows the class or its own field, and a small one stands in while there is no room."""

from dataclasses import replace

import pytest
from borealis_engine.contract.audit import render_time
from borealis_operator.api.errors import KubeError
from borealis_operator.kube.testing import FakeKube
from borealis_operator.observe import testing
from borealis_operator.plan.instances.materializer import RETRY_S, TRYING_S

from ..cluster.test_encryption import put_back
from ..drains import strand
from ..stage import change, told, volume_of
from .test_materializer import makers
from .test_old_evidence import report

pytestmark = pytest.mark.long

XLARGE = {"instance": {"dbInstanceClass": "db.xlarge"}}
HUGE = {"resources": {"cpu": "3", "memory": "1Ti"}}
SMALL = ("50m", "256Mi")


def read_size(pod):
    requests = pod["spec"]["containers"][0]["resources"]["requests"]
    return requests["cpu"], requests["memory"]


def list_sizes(stage):
    return sorted(map(read_size, makers(stage)))


@pytest.mark.parametrize(
    ("spec", "size"),
    [
        ({}, SMALL),
        ({"instance": {"dbInstanceClass": "db.small"}}, ("250m", "1Gi")),
        ({"instance": {"dbInstanceClass": "db.4xlarge"}}, ("2", "32768Mi")),
        ({"instance": {"dbInstanceClass": "db.4xlarge"}, "engine": "mysql"}, ("8000m", "32768Mi")),
        ({"serverless": {"maxCapacity": 16}}, SMALL),
        ({**XLARGE, "materializer": {"resources": {"memory": "1Gi"}}}, ("2000m", "1Gi")),
        ({**XLARGE, "materializer": {"resources": {"cpuLimit": "80m"}}}, ("80m", "8192Mi")),
    ],
)
async def test_the_size_of_a_new_cluster(stage, spec, size):
    stage.declare(spec)
    await stage.settle()
    assert list_sizes(stage) == [size]


async def test_an_existing_cluster_keeps_the_small_size_until_the_field_is_set(running):
    put_back(running, replace(volume_of(running), sized_materializer=False))
    change(running, **XLARGE)
    await running.settle(100)
    assert list_sizes(running) == [("50m", "2Gi")]
    others = set(running.named("Pod")) - {running.status["materializer"]}
    change(running, materializer=HUGE)
    await running.settle()
    assert list_sizes(running) == [("3", "1Ti")]
    assert others < set(running.named("Pod"))


async def test_memory_without_a_unit_is_refused_and_replaces_nothing(running):
    pods = running.named("Pod")
    change(running, materializer={"resources": {"memory": 4}})
    await running.settle()
    assert "spec.materializer.resources.memory" in told(running)["Reconciled"]["message"]
    assert running.named("Pod") == pods


async def test_a_small_one_stands_in_until_a_node_has_room(running, monkeypatch):
    start = testing._start

    def start_if_small(world, pod):
        if not pod.get("status"):
            pod["metadata"]["creationTimestamp"] = render_time(running.now)
        return strand(running, pod["metadata"]["name"]) if "1Ti" in read_size(pod) else start(world, pod)

    def age(seconds):
        for pod in makers(running):
            pod["metadata"]["creationTimestamp"] = render_time(running.now - seconds)

    with monkeypatch.context() as patch:
        patch.setattr(testing, "_start", start_if_small)
        change(running, materializer=HUGE)
        await running.settle()
        assert list_sizes(running) == [("3", "1Ti"), SMALL]
        assert read_size(running.pod(running.status["materializer"])) == SMALL
        age(TRYING_S + 1)
        await report(running, running.status["writer"], throttled=False)
        assert list_sizes(running) == [SMALL]
        assert "stands in" in told(running)["WritesUnthrottled"]["message"]
    age(RETRY_S + 1)
    await running.settle()
    assert list_sizes(running) == [("3", "1Ti")]
    assert running.events().count("MaterializerReduced") == 1


async def test_a_small_one_stands_in_if_a_quota_refuses_the_size(running, monkeypatch):
    create = FakeKube.create

    async def refuse(self, manifest):
        if manifest["kind"] == "Pod" and "1Ti" in read_size(manifest):
            raise KubeError("403 exceeded quota: memory")
        return await create(self, manifest)

    monkeypatch.setattr(FakeKube, "create", refuse)
    change(running, materializer=HUGE)
    await running.settle()
    assert list_sizes(running) == [SMALL]
    assert "exceeded quota" in told(running)["Reconciled"]["message"]


async def test_the_condition_names_what_is_short(running):
    await report(running, running.status["writer"], throttled=True)
    for bottleneck, words in (("io", "for its disk"), ("cpu", "raise cpu"), ("", "neither"), (None, "does not report")):
        await report(running, running.status["materializer"], bottleneck=bottleneck)
        assert words in told(running)["WritesUnthrottled"]["message"]
