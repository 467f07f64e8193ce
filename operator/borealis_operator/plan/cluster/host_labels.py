"""Label pods with their host name, so that a new pod can avoid those hosts by pod anti-affinity.

`render.placement` explains why node affinity is not used.
"""

from collections.abc import Iterable, Iterator

from borealis_operator.api.fields import section
from borealis_operator.api.names import LABEL_HOST
from borealis_operator.plan.actions import Action, Create, InOrder, Patch
from borealis_operator.plan.facts import Facts
from borealis_operator.render.placement import read_shunned_hosts


def with_host_labels(facts: Facts, actions: Iterable[Action]) -> Iterator[Action]:
    """Yield `actions`, and before each pod creation, patches that label existing pods with their host names.

    Only pods on the hosts that the new pod must avoid are labelled. Its pod anti-affinity selects them by that label.
    """
    hosts = {node.name: node.hostname for node in facts.nodes}
    unlabelled = {
        pod.name: hosts[pod.node]
        for pod in (*facts.pods, *facts.proxies)
        if pod.node in hosts and LABEL_HOST not in section(facts.live("Pod", pod.name) or {}, "metadata", "labels")
    }
    for action in actions:
        shunned = _find_shunned(action)
        for name in [name for name, host in unlabelled.items() if host in shunned]:
            labels = {LABEL_HOST: unlabelled.pop(name)}
            yield Patch(kind="Pod", name=name, body={"metadata": {"labels": labels}}, optional=True)
        yield action


def _find_shunned(action: Action) -> set[str]:
    if isinstance(action, InOrder):
        return {host for part in action.parts for host in _find_shunned(part)}
    return read_shunned_hosts(action.manifest) if isinstance(action, Create) else set()
