"""Find the pods that mount a cluster's certificates, and which certificates each pod has loaded.

A kubelet takes a minute or more to update a mounted Secret, and a disconnected kubelet never does. The operator
therefore relies only on each pod's reported status, never on elapsed time.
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
    """A pod that mounts this cluster's certificates, and the TLS Secrets that it uses. It may belong to a clone."""

    pod: Pod
    live: Manifest
    leaves: Mapping[str, Leaf]  # by role; without those whose Secret is missing or damaged

    @property
    def is_older(self) -> bool:
        """Whether the pod's release reads certificates only at startup. Such a pod reports no certificate digests."""
        return self.pod.agent.status is not None and not self.pod.agent.status.certificates

    @cached_property
    def lacks(self) -> tuple[str, ...]:
        """The kinds (roles) of certificate whose current version this pod has not yet reported as loaded."""
        status = self.pod.agent.last
        return tuple(role for role, leaf in self.leaves.items() if not status or leaf.digest not in status.certificates)

    @property
    def changed_at(self) -> int:
        """The time of the latest change to a TLS Secret that this pod has not loaded yet; 0 if there is none."""
        return max((self.leaves[role].changed_at for role in self.lacks), default=0)

    @property
    def missed_change(self) -> bool:
        """Whether a Secret that the pod has not loaded was changed after the pod was created."""
        return self.changed_at > self.pod.created


def find_holders(facts: Facts, leaves: Mapping[str, Leaf]) -> tuple[Holder, ...]:
    """Return the pods that may have loaded one of the cluster's certificates and may still open connections.

    A terminating pod is included only while it responds, because on a dead Kubernetes node it never disappears.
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
