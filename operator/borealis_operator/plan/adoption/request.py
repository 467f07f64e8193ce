"""Report in `status.operation` that a DBCluster is adopting a volume from restored copies of its disks.

That takes several steps. Adopting a volume's original disks is immediate, and is not reported as an operation.
"""

from borealis_engine.contract.operations import Operation

from borealis_operator.api.adoption import Stage
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.agenda import OperationRequest
from borealis_operator.plan.lifecycle.stop import is_backed_up


def find_adoption_request(facts: Facts) -> OperationRequest | None:
    """Return the adoption in progress as an operation request; None if it is done or the cluster is stopped."""
    adoption = facts.cluster.adoption
    if adoption is None or adoption.stage is Stage.DONE or is_backed_up(facts):
        return None
    title = "the adoption of the restored disks"
    return OperationRequest(kind=Operation.ADOPTION, title=title, step=adoption.stage.value)
