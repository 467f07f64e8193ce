"""Define one step of a reconcile pass.

A step has a function that plans its actions, the kinds of pods that it needs, and a rule for when its pending work
resumes a paused serverless cluster.

See docs/design/operator.md#modes.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from borealis_operator.api.errors import OperatorError
from borealis_operator.plan.access.assessment import AccessAssessment
from borealis_operator.plan.actions import Action
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.cluster.modes import Need, Serving, Steady
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.assessment import InstancesAssessment
from borealis_operator.plan.storage.assessment import StorageAssessment


@dataclass(frozen=True, slots=True, kw_only=True)
class Pass:
    """The input of every step in a reconcile pass.

    `assessment` is the operator's evaluation of the cluster's storage, instances and client access. `mode` is the
    cluster's lasting state, such as serving or paused, which selects the steps that run.
    """

    assessment: Assessment
    mode: Steady
    refusal: OperatorError | None = None  # the first error from executing the work steps; only report steps see it

    @property
    def facts(self) -> Facts:
        """The cluster state that this pass observed."""
        return self.assessment.facts

    @property
    def storage(self) -> StorageAssessment:
        """The assessment of the storage volume, including which requested operations may run and which must wait."""
        return self.assessment.storage

    @property
    def instances(self) -> InstancesAssessment:
        """The assessment of the database instances."""
        return self.assessment.instances

    @property
    def access(self) -> AccessAssessment:
        """The state of the cluster's credentials, TLS certificates, and declared databases and roles."""
        return self.assessment.access


def never(_: Assessment) -> Iterable[str]:
    """Report no pending work. This is the `due` function of steps that must not wake a paused serverless cluster."""
    return ()


@dataclass(frozen=True, slots=True)
class Step:
    """One step of a reconcile pass. It is skipped while the kinds of pods in `needs` are not supposed to run."""

    title: str  # completes "it waits for ..."
    needs: Need
    plan: Callable[[Pass], Iterable[Action]]
    due: Callable[[Assessment], Iterable[str]] | None = None  # None: its plan shows whether it has work

    def list_due_work(self, a: Assessment) -> Iterator[str]:
        """Describe this step's pending work, which keeps a serverless cluster from pausing or resumes it."""
        if self.due is not None:
            yield from self.due(a)
        elif self.needs is not Need.NOTHING and any(self.plan(Pass(assessment=a, mode=Serving()))):
            yield f"it waits for {self.title}"
