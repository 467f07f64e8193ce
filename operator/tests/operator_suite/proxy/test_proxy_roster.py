"""A pod of the proxy that works keeps its clients through every rollout. One that does not is replaced."""

import pytest
from borealis_operator.plan.access.proxy.roster import DRAIN_S, SILENT_S, UNLISTED_S

from ..maintenance.upgraded import NEW, WINDOW, ask_to_apply, images, is_asked, pending, upgrade_chart
from ..pods.placed import deleted
from ..stage import KEY, Stage, change
from .proxied import enable, proxies, report, uid_of, verdict


async def test_an_upgrade_is_done_while_old_pods_serve_their_clients(running: Stage) -> None:
    early, late = old = await enable(running)
    report(running, *old, clients=3)
    upgrade_chart(running)
    await running.settle()
    assert (proxies(running), pending(running)) == (old, [("upgrade", "available", 11)])
    ask_to_apply(running)
    await running.settle(passes=80)
    assert (proxies(running, "draining"), len(proxies(running, "serving"))) == (old, 2)
    assert (is_asked(running), pending(running), verdict(running)) == (False, [], ("True", "Ready"))
    report(running, early, clients=0)
    running.now += UNLISTED_S
    await running.settle()
    assert proxies(running, "draining") == [late]
    running.now += DRAIN_S
    await running.settle()
    assert (len(proxies(running)), images(running)) == (2, {NEW})


async def test_no_pod_leaves_the_service_for_successors_that_do_not_serve(running: Stage) -> None:
    old = await enable(running)
    running.world.proxies.fault = "it does not start"
    assert len(await enable(running, resources={"memory": "1Mi"})) == 4
    assert (proxies(running, "draining"), deleted(running)) == ([], [])
    assert await enable(running) == old
    assert proxies(running, "serving") == old


async def test_a_change_waits_for_the_window(running: Stage) -> None:
    old = await enable(running)
    change(running, preferredMaintenanceWindow=WINDOW)
    assert await enable(running, resources={"memory": "1Gi"}) == old
    assert pending(running) == [("restart", "scheduled", 2)]


@pytest.mark.parametrize("loss", ["deleted", "ended", "silent", "dead node"])
@pytest.mark.sampled
async def test_a_lost_pod_is_replaced_in_a_zone_of_its_own(running: Stage, loss: str) -> None:
    lost, kept = await enable(running)
    if loss == "deleted":
        running.kube.remove("Pod", KEY.namespace, lost)
    elif loss == "ended":
        running.pod(lost)["status"]["phase"] = "Failed"
    else:
        running.world.unplug(uid_of(running, lost), silent_for=SILENT_S - 1)
        await running.settle()
        assert (proxies(running), verdict(running)) == ([lost, kept], ("True", "Degraded"))
        if loss == "silent":
            running.world.unplug(uid_of(running, lost), silent_for=SILENT_S + 1)
        else:
            running.kube.objects["Node", "", running.pod(lost)["spec"]["nodeName"]]["status"]["conditions"] = []
    await running.settle()
    zones = {running.pod(name)["metadata"]["annotations"]["borealis.dev/zone"] for name in proxies(running)}
    assert (lost in proxies(running), kept in proxies(running), len(zones)) == (False, True, 2)


async def test_an_operator_that_hears_nothing_deletes_no_proxy(running: Stage) -> None:
    pods = await enable(running)
    for name in running.named("Pod"):
        running.world.unplug(uid_of(running, name), silent_for=10 * SILENT_S)
    await running.reconciler.once(KEY)
    assert proxies(running) == pods


async def test_an_unreachable_pod_leaves_the_service_but_never_the_last_one(running: Stage) -> None:
    first, second = await enable(running)
    storage = [f"{KEY.name}-storage-{number}" for number in range(3)]
    for silent, serving in (
        ([first], [second]),
        ([first, second], [first, second]),
        ([second], [first]),
        ([], [first, second]),
        ([first, *storage], [first, second]),  # the operator may be the one that is cut off
    ):
        running.world.unplugged = {uid_of(running, pod): 2.0 for pod in silent}
        await running.reconciler.once(KEY)
        assert (proxies(running), proxies(running, "serving")) == ([first, second], serving), silent
