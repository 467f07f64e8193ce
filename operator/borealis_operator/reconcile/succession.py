"""Switch the endpoints directly from a stopped writer to its successor.

kube-proxy delays an endpoint change by a second if it closely follows another. So the writer endpoint is not emptied
first: the reconcile pass waits for the new writer, and changes the endpoint once. Invariant: the old writer refuses
connections for at least as long as the pass waits, so the outdated endpoint leads no client to a read-only server.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Final

from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.status import InstanceStatus, Role

from borealis_operator.observe.port import Agents
from borealis_operator.plan.access.endpoints import endpoint_steps
from borealis_operator.plan.actions import Action, AskPromotion
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.cluster.budgets import budget_steps
from borealis_operator.plan.cluster.last_failover import last_failover_steps
from borealis_operator.plan.cluster.phase import begin_failover, name_outage
from borealis_operator.plan.facts import Agent, Pod
from borealis_operator.plan.instances.failover import Promote

FAILOVER_S: Final = 1.0  # from the old writer's end; then the endpoint is emptied, which kube-proxy needs time for
type Execute = Callable[[Sequence[Action]], Awaitable[object]]


async def replace_stopped_writer(a: Assessment, agents: Agents, execute: Execute) -> bool:
    """Begin a failover if the writer's database server has just stopped, and return whether one was begun."""
    facts = a.facts
    succession = a.instances.succession
    old = next((p for p in facts.instance_pods if p.name == facts.cluster.status.writer), None)
    begins = facts.cluster.status.phase == Phase.AVAILABLE and name_outage(facts) == Phase.FAILING_OVER
    if not (begins and isinstance(succession, Promote) and old and _refuses_connections(old)):
        return False
    await execute([AskPromotion(pod=succession.pod), *last_failover_steps(a), *begin_failover(a), *budget_steps(a)])
    left_s = FAILOVER_S - agents.latest(old.uid).role_for
    successor = await agents.await_agent(succession.pod.uid, lambda it: role_of(it) is Role.WRITER, seconds=left_s)
    if role_of(successor) is Role.WRITER:
        await switch_endpoints(a, old, agents, execute)
    return True


def _refuses_connections(old: Pod) -> bool:
    """Return whether the old writer has just stopped, and refuses connections while a successor takes over.

    The result is False for an agent of an older release, which restarts as a replica immediately. Such an agent is
    recognized by the missing `turn` field in its status.
    """
    turn = old.instance_status.turn if old.instance_status else None
    return turn is not None and turn.has_successor and old.plays(Role.STOPPED) and old.agent.role_for < FAILOVER_S


async def switch_endpoints(a: Assessment, old: Pod, agents: Agents, execute: Execute) -> None:
    """Update the endpoints from the pods' latest statuses, excluding the `old` writer."""
    facts = replace(a.facts, pods=tuple(replace(pod, agent=agents.latest(pod.uid)) for pod in a.facts.pods))
    await execute([*endpoint_steps(facts, leaving={*a.instances.leaving, old.name})])


def role_of(agent: Agent) -> Role | None:
    """Return the role of an instance; None while it does not answer."""
    return agent.status.role if isinstance(agent.status, InstanceStatus) and not agent.suspect else None
