"""Records and changes the address at which other regions reach a region's gateway.

Only another region's gateway can test an address. A new address is therefore configured in one peer region first, and
reverted if that region cannot connect. Only after this test is it recorded and passed to the remaining regions.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from borealis_engine.contract.dbcluster.conditions import ConditionType

from borealis_manage.errors import InvalidArgument, TimedOut
from borealis_manage.kube.client import Object
from borealis_manage.operations import clusters
from borealis_manage.operations.regions import members, standing
from borealis_manage.operations.regions.members import ADDRESS, Member
from borealis_manage.operations.waiting import DONE, Verdict, Wait
from borealis_manage.phrases import Argument
from borealis_manage.progress import Progress

TRIAL_S: Final = 30.0  # a secondary that tries a wrong address receives no WAL for this long


def record_address(member: Member, address: str) -> Member:
    """Store a gateway address in an annotation for later commands. An empty one reverts to the Service's address."""
    annotations = {"annotations": {ADDRESS: address or None}}
    return replace(member, cluster=clusters.change_cluster(member.client, member.cluster, metadata=annotations))


def replace_address(
    member: Member, given: Argument, peers: Sequence[Member], progress: Progress, seconds: float
) -> None:
    """Change the address at which the other regions (`peers`) reach the gateway of the region `member`.

    `given` is the command option with the new address. The first peer tests it for at most `seconds`. If that fails,
    restore the old address and raise InvalidArgument.
    """
    witness = peers[0]
    region = member.region
    argument = Argument(given.name)
    old = witness.peers[region]["address"]
    new = given.value or member.known.address
    wait = Wait(progress, min(seconds, TRIAL_S), f"region {region} is unreachable")
    answered = False
    try:
        _set_address(witness, region, new)
        members.await_member(witness, wait, partial(contact_progress, region=region, argument=argument))
        answered = True
    except TimedOut as error:
        raise InvalidArgument(
            f"region {witness.region} does not reach {region} at {new}, so the address stays {old}",
            field=argument,
            reason="Unreachable",
            remedy="correct it, or repeat this once the gateway answers there",
        ) from error
    finally:
        if not answered:
            _set_address(witness, region, old)
    record_address(member, given.value)
    for peer in peers[1:]:
        _set_address(peer, region, new)


def contact_progress(member: Member, *, region: str, argument: Argument) -> Verdict:
    """Return DONE once the gateway of the region `member` can reach the peer `region`, and Pending until then.

    The Pending message suggests the command option `argument` for specifying a different gateway address.
    """
    if clusters.is_observed(member.cluster) and member.find_state(region) not in ("", standing.UNREACHABLE):
        return DONE
    why = member.explain(ConditionType.GLOBAL_REPLICATION) or f"waiting for an answer of {region}"
    return member.report_wait(f"{why} (", argument, " names another address)")


def _set_address(member: Member, region: str, address: str) -> None:
    def decide(live: Member) -> Object:
        return {
            "peers": [{**each, "address": address} if name == region else each for name, each in live.peers.items()]
        }

    members.amend(members.read_member(member.client, member.name), decide)
