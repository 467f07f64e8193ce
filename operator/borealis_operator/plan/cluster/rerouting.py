"""Plan the only writes that an operator makes without the Lease. Each is harmless beside a working leader.

An endpoint moves only to the writer of a later epoch, by compare-and-swap. A proxy pod that leaves its Service keeps
its clients, and the leader's next pass can list it again.
"""

from collections.abc import Iterator

from borealis_engine.contract.status import Role

from borealis_operator.api.live import read_slice
from borealis_operator.api.names import writer_service
from borealis_operator.plan.access.endpoints import endpoint_steps
from borealis_operator.plan.access.proxy.steps import listing_steps
from borealis_operator.plan.actions import Action
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.facts import Facts


def rerouting_steps(a: Assessment) -> Iterator[Action]:
    """Point the endpoints to a writer that the readers have elected, and unlist unreachable proxy pods."""
    if a.storage.heard < a.facts.write_quorum:  # this operator may be the one that is cut off
        return
    if _has_later_writer(a.facts):
        yield from endpoint_steps(a.facts, leaving=a.instances.leaving)
    yield from listing_steps(a.access.proxy.roster)


def _has_later_writer(facts: Facts) -> bool:
    live = facts.live("EndpointSlice", writer_service(facts.cluster.name))
    writer = facts.writer
    if not (live and writer and writer.instance_status and writer.serves(Role.WRITER)):
        return False
    _, epoch = read_slice(live)
    return writer.instance_status.epoch > epoch
