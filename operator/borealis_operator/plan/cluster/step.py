"""The form of a step of a pass: what it plans, what it needs, and when it resumes a pause (decision 125)."""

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
    """All that a step may read."""

    assessment: Assessment
    mode: Steady
    refusal: OperatorError | None = None  # the first error that the work has met; only the report sees it

    @property
    def facts(self) -> Facts:
        """What the pass has observed."""
        return self.assessment.facts

    @property
    def storage(self) -> StorageAssessment:
        """The judgements on the volume, with the agenda of operations."""
        return self.assessment.storage

    @property
    def instances(self) -> InstancesAssessment:
        """The judgements on the instances."""
        return self.assessment.instances

    @property
    def access(self) -> AccessAssessment:
        """The judgements on the access of applications."""
        return self.assessment.access


def never(_: Assessment) -> Iterable[str]:
    """Return no work. This is for a step that a pause suspends on purpose, and that catches up after the resume."""
    return ()


@dataclass(frozen=True, slots=True)
class Step:
    """One step of a pass. A mode skips it unless it provides all that the step needs."""

    title: str  # completes "it waits for ..."
    needs: Need
    plan: Callable[[Pass], Iterable[Action]]
    due: Callable[[Assessment], Iterable[str]] | None = None  # None: its plan shows whether it has work

    def list_due_work(self, a: Assessment) -> Iterator[str]:
        """Yield descriptions of its work for which a serverless cluster must run."""
        if self.due is not None:
            yield from self.due(a)
        elif self.needs is not Need.NOTHING and any(self.plan(Pass(assessment=a, mode=Serving()))):
            yield f"it waits for {self.title}"
