"""Assess a cluster once per pass. All later actions and status reports of the pass are based on the result."""

from dataclasses import dataclass

from borealis_operator.api.errors import KubeDown, OperatorError
from borealis_operator.api.forgiving import summarize
from borealis_operator.plan.access.assessment import AccessAssessment, assess_access
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.assessment import InstancesAssessment, assess_instances
from borealis_operator.plan.instances.quota import cluster_class_faults
from borealis_operator.plan.lifecycle.agenda import Agenda, admit
from borealis_operator.plan.lifecycle.requests import list_requests
from borealis_operator.plan.major_upgrade.request import find_leading_upgrader, list_upgrade_requests
from borealis_operator.plan.storage.assessment import StorageAssessment, assess_storage
from borealis_operator.plan.storage.key_ring import find_key_faults


@dataclass(frozen=True, slots=True, kw_only=True)
class Assessment:
    """The conclusions that one reconcile pass draws about a cluster's storage, instances and client access.

    They are derived from the observed `facts` in that order, and each may use the previous one.
    """

    facts: Facts
    storage: StorageAssessment
    instances: InstancesAssessment
    access: AccessAssessment

    @property
    def problem(self) -> OperatorError | None:
        """The most important error: a lost volume configuration, an invalid spec, or unreadable Kubernetes nodes."""
        broken = self.storage.configuration.problem
        blind = KubeDown(self.facts.nodes_error) if self.facts.nodes_error else None
        faults = (*self.facts.faults, *cluster_class_faults(self.facts), *find_key_faults(self.facts))
        return broken or summarize(faults) or blind


def assess(facts: Facts) -> Assessment:
    """Assess the storage, the instances and the client access of a cluster, each exactly once."""
    storage = assess_storage(facts, plan_agenda(facts))
    instances = assess_instances(storage, upgrader=find_leading_upgrader(facts))
    return Assessment(facts=facts, storage=storage, instances=instances, access=assess_access(instances))


def plan_agenda(facts: Facts) -> Agenda:
    """Collect the cluster's requested operations, including those of the features, and decide which may run."""
    return admit(list_requests(facts, others=list_upgrade_requests(facts)))
