"""Carry out a switchover, in a pass that does nothing else.

No other reconcile pass runs between the old writer's stop and the new writer's first commit. So each endpoint changes
only once, and is never empty. That matters because kube-proxy delays a change that closely follows another. If this
pass is interrupted, the next pass finds a writer, or begins an ordinary failover.
"""

import logging
from contextlib import AsyncExitStack
from typing import Final

from borealis_engine.contract.status import Role
from borealis_engine.contract.switchover import RESIGNATION_S
from borealis_engine.contract.versions import Level

from borealis_operator.api.errors import AgentError
from borealis_operator.observe.port import Agents
from borealis_operator.plan.actions import AskPromotion, AskResignation
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.cluster.budgets import budget_steps
from borealis_operator.plan.cluster.last_failover import begin_switchover
from borealis_operator.plan.facts import Agent, Pod
from borealis_operator.plan.instances.switchover import Switchover
from borealis_operator.reconcile.proxy_pause import ProxyPause
from borealis_operator.reconcile.succession import Execute, role_of, switch_endpoints

log = logging.getLogger(__name__)
QUIET_S: Final = 1.0  # for open transactions at the proxy to end; its other clients wait meanwhile
HURRIED_S: Final = 0.5  # the same for a writer whose pod is being deleted, which soon stops by itself
CANDIDACY_S: Final = 1.0  # for the successor to show that it campaigns
TAKEOVER_S: Final = 2.0  # after the old writer's end; then the endpoint leads to it only if it holds its clients


async def switch_over(a: Assessment, switchover: Switchover, agents: Agents, execute: Execute) -> tuple[str, ...]:
    """Run a switchover: prepare the writer, start the successor's election, pause the proxy, and stop the writer.

    If an earlier step fails, the old writer keeps serving. Return the open transactions that postponed the switchover,
    if any. If such transactions are likely, the proxy is paused before the election, so that a postponed attempt
    disturbs no reader and writes nothing.
    """
    pause = ProxyPause(a.facts, agents.proxies, epoch=switchover.epoch)
    writer = switchover.writer
    may_be_postponed = not switchover.forced and not await _prepare_writer(writer, agents)
    async with AsyncExitStack() as called_off:
        called_off.push_async_callback(pause.release)
        if may_be_postponed and (blocking := await pause.hold(QUIET_S)):
            return blocking
        if not await _begin_campaign(a, switchover, agents, execute):
            return ()
        blocking = await pause.hold(HURRIED_S if writer.terminating else QUIET_S)
        if blocking and not switchover.forced:
            await execute([AskResignation(pod=switchover.successor, successor="")])  # it serves as a reader again
            return blocking
        called_off.pop_all()
    await _replace_writer(a, switchover, agents, execute)
    return ()


async def _prepare_writer(writer: Pod, agents: Agents) -> bool:
    """Have the writer do what needs no pause. Return whether it has done so, and has no long transaction."""
    if writer.instance_status is None or writer.instance_status.protocol < Level.ASSURANCES:
        return False
    try:
        return await agents.prepare_switchover(writer.uid)
    except AgentError as error:
        log.warning("could not prepare %s for the switchover, which may take longer: %s", writer.name, error)
        return False


async def _begin_campaign(a: Assessment, switchover: Switchover, agents: Agents, execute: Execute) -> bool:
    """Record the switchover and request the promotion. Return whether the successor has started its election."""
    successor = switchover.successor
    ask = AskPromotion(pod=successor, succeeds=switchover.epoch, predecessor=switchover.writer.ip)
    await execute([*budget_steps(a), *begin_switchover(a.facts, switchover), ask])
    candidate = await agents.await_agent(successor.uid, lambda it: role_of(it) is not Role.READER, seconds=CANDIDACY_S)
    return role_of(candidate) is Role.PROMOTING


async def _replace_writer(a: Assessment, switchover: Switchover, agents: Agents, execute: Execute) -> None:
    """Make the old writer resign, and point the endpoints to the new one. Commits pause only during this call."""
    # A candidate of an older release would give up before the writer's transactions have ended
    status = switchover.successor.instance_status
    address = switchover.successor.ip if status and status.protocol >= Level.SAFEGUARDS else ""
    await execute([AskResignation(pod=switchover.writer, successor=address)])
    await agents.await_agent(switchover.writer.uid, _has_stopped, seconds=RESIGNATION_S)
    uid = switchover.successor.uid
    successor = await agents.await_agent(uid, lambda it: role_of(it) is not Role.PROMOTING, seconds=TAKEOVER_S)
    if role_of(successor) is Role.WRITER:
        await switch_endpoints(a, switchover.writer, agents, execute)


def _has_stopped(writer: Agent) -> bool:
    return role_of(writer) is not Role.WRITER
