"""Keep copies of a stopped volume's configuration on its claims: no storage node could replace a lost ConfigMap then.

Invariant: the copies go before the configuration changes again, so none is outdated.
"""

from collections.abc import Iterator

from borealis_engine.contract.volume import VolumeConfig, parse

from borealis_operator.api.claim import CLAIM
from borealis_operator.api.names import ANNOTATION_VOLUME
from borealis_operator.plan.actions import Patch
from borealis_operator.plan.facts import Facts


def copy_steps(facts: Facts, *, stopped: bool) -> Iterator[Patch]:
    """Write the copies of a `stopped` volume, and remove those of any other. They stay while the ConfigMap is lost."""
    if facts.volume is None:
        return
    wanted = facts.volume.config.to_json() if stopped else None
    for member in facts.volume.config.members:
        if (claim := facts.claim(member.name)) and claim.configuration != wanted:
            yield Patch(kind=CLAIM, name=member.name, body={"metadata": {"annotations": {ANNOTATION_VOLUME: wanted}}})


def read_copies(facts: Facts) -> dict[str, VolumeConfig]:
    """Return the readable copies by member, like `Facts.remembered`."""
    found: dict[str, VolumeConfig] = {}
    for name, claim in facts.claims.items():
        try:
            config = parse(claim.configuration or "")
        except ValueError:  # the caller needs four of them, and reports if it has fewer
            continue
        found |= {member.id: config for member in config.members if member.name == name}
    return found
