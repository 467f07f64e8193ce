"""The pods that mount a cluster's certificates, and the evidence of which ones each has in force.

A kubelet takes a minute or more to update a mounted Secret, and one that is cut off never does. So only a pod's own
status counts, and never the time that has passed.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property

from borealis_engine.contract.names import ROLE_GUEST, ROLE_INSTANCE, ROLE_STORAGE
from borealis_engine.contract.status import InstanceStatus

from borealis_operator.api.fields import Manifest
from borealis_operator.api.names import PROXY, SERVER, STORAGE
from borealis_operator.api.tls.leaf import Leaf
from borealis_operator.plan.facts import Facts, Pod


@dataclass(frozen=True, kw_only=True)
class Holder:
    """A pod of the cluster or of a clone, and the Secrets that it uses."""

    pod: Pod
    live: Manifest
    leaves: Mapping[str, Leaf]  # by role; without those whose Secret is missing or damaged

    @property
    def is_older(self) -> bool:
        """Whether its release reads certificates only at its start. Such a pod reports none."""
        return self.pod.agent.status is not None and not self.pod.agent.status.certificates

    @cached_property
    def lacks(self) -> tuple[str, ...]:
        """The roles whose Secrets it has not reported as they are now."""
        status = self.pod.agent.last
        return tuple(role for role, leaf in self.leaves.items() if not status or leaf.digest not in status.certificates)

    @property
    def changed_at(self) -> int:
        """When the last of the Secrets that it lacks has changed; 0 if it lacks none, or they never did."""
        return max((self.leaves[role].changed_at for role in self.lacks), default=0)

    @property
    def missed_change(self) -> bool:
        """Whether a Secret that it lacks has changed since the pod was made."""
        return self.changed_at > self.pod.created


def find_holders(facts: Facts, leaves: Mapping[str, Leaf]) -> tuple[Holder, ...]:
    """Return the pods that may have read a Secret, and may still connect.

    A deleted pod counts only while it answers: on a dead Kubernetes node it never ends.
    """
    own = [(pod, facts.live("Pod", pod.name) or {}, tuple(_find_roles(pod))) for pod in (*facts.pods, *facts.proxies)]
    guests = [(pod, live, (ROLE_GUEST,)) for pod, live in facts.guest_pods]
    return tuple(
        Holder(pod=pod, live=live, leaves={role: leaves[role] for role in roles if role in leaves})
        for pod, live, roles in (*own, *guests)
        if pod.node and not pod.over and (pod.answers or not pod.terminating)
    )


def _find_roles(pod: Pod) -> Iterator[str]:
    if pod.component == PROXY:
        yield from (ROLE_GUEST, SERVER)
        return
    yield ROLE_STORAGE if pod.component == STORAGE else ROLE_INSTANCE
    if isinstance(pod.agent.status, InstanceStatus) and pod.agent.status.tls:
        yield SERVER  # a server that starts later copies the files as they are then
