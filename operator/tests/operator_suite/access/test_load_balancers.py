"""A load balancer that the spec calls internal is internal under each of AWS's controllers."""

import pytest

from ..stage import Stage, change, told
from .test_services import service

AWS = "service.beta.kubernetes.io/aws-load-balancer"
INTERNAL = {f"{AWS}-scheme": "internal"}


async def expose(stage: Stage, **fields: object) -> None:
    change(stage, services={"writer": {"type": "LoadBalancer", **fields}})
    await stage.settle()


def provision(stage: Stage, **ingress: str) -> None:
    service(stage)["metadata"]["finalizers"] = ["service.kubernetes.io/load-balancer-cleanup"]
    service(stage)["status"] = {"loadBalancer": {"ingress": [ingress]}}


async def test_the_built_in_controller_gets_its_own_annotation(running: Stage) -> None:
    change(running, **{"global": {"region": "eu", "gateway": {"type": "LoadBalancer", "annotations": INTERNAL}}})
    await expose(running, annotations=INTERNAL)
    for name in ("orders", "orders-gateway"):
        assert service(running, name)["metadata"]["annotations"][f"{AWS}-internal"] == "true"
    await expose(running, annotations={f"{AWS}-scheme": "internet-facing"})
    assert f"{AWS}-internal" not in service(running)["metadata"]["annotations"]


@pytest.mark.parametrize("fields", [{"annotations": INTERNAL}, {"loadBalancerClass": "service.k8s.aws/nlb"}], ids=str)
async def test_one_that_cannot_be_changed_is_replaced_in_the_same_service(running: Stage, fields) -> None:
    await expose(running)
    provision(running, hostname="a1-2.eu-west-1.elb.amazonaws.com")
    uid = service(running)["metadata"]["uid"]
    await expose(running, **fields)
    assert service(running)["spec"]["type"] == "ClusterIP", "until the cloud has deleted the old one"
    del service(running)["metadata"]["finalizers"]
    await running.settle()
    live = service(running)
    assert (live["spec"]["type"], live["metadata"]["uid"]) == ("LoadBalancer", uid)
    assert live["spec"].get("loadBalancerClass") == fields.get("loadBalancerClass")
    assert running.events().count("LoadBalancerReplaced") == 1


@pytest.mark.parametrize(
    ("ingress", "claimed", "annotations"),
    [
        ({"ip": "10.1.2.3"}, {}, {}),
        ({"hostname": "k8s-1.elb.eu-west-1.amazonaws.com"}, {"loadBalancerClass": "service.k8s.aws/nlb"}, {}),
        ({"hostname": "k8s-1.elb.eu-west-1.amazonaws.com"}, {}, {f"{AWS}-type": "external"}),
        ({"hostname": "a1.elb.eu-west-1.amazonaws.com"}, {}, {f"{AWS}-internal": "0.0.0.0/0"}),
    ],
    ids=["another cloud", "claimed by the webhook", "claimed by annotation", "internal already"],
)
async def test_others_keep_their_address(running: Stage, ingress, claimed, annotations) -> None:
    await expose(running, annotations=annotations)
    provision(running, **ingress)
    service(running)["spec"] |= claimed
    await expose(running, annotations=annotations | INTERNAL)
    assert service(running)["spec"].items() >= {"type": "LoadBalancer", **claimed}.items()


async def test_source_ranges_follow_the_spec_and_those_set_by_hand_stay(running: Stage) -> None:
    await expose(running, loadBalancerSourceRanges=["10.0.0.0/8"])
    await expose(running, loadBalancerSourceRanges=["10.0.0.0/33"])
    assert "spec.services.writer.loadBalancerSourceRanges" in told(running)["Reconciled"]["message"]
    assert service(running)["spec"]["loadBalancerSourceRanges"] == ["10.0.0.0/8"]
    await expose(running)
    assert "loadBalancerSourceRanges" not in service(running)["spec"]
    service(running)["spec"]["loadBalancerSourceRanges"] = ["10.1.0.0/16"]
    await expose(running, annotations={"team": "shop"})
    assert service(running)["spec"]["loadBalancerSourceRanges"] == ["10.1.0.0/16"]
    await expose(running, type="NodePort")
    assert "loadBalancerSourceRanges" not in service(running)["spec"], "Kubernetes would refuse the change"
