"""Deliberate bugs in the protection of a writer's spilled pages: they are deleted too early, or never."""

from collections.abc import Iterable, Mapping
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.testing.simulator.actors import spill
from borealis_engine.testing.simulator.bugs.mutant import Mutant
from borealis_engine.volume.core.history import epoch_of
from borealis_engine.volume.core.messages import History, ProtectSpill
from borealis_engine.volume.core.spill_leases import SpillLeases


def _revoke_any(leases: SpillLeases, sizes: Mapping[str, int], *, allowance: int) -> str | None:
    return next(iter(sizes), None)


def _load_unprotected(stored: Iterable[str], protections: Iterable[ProtectSpill], *, now: float) -> SpillLeases:
    return SpillLeases(stored, (), now=now)


def _find_elected_epoch(history: History, durable: Lsn) -> Epoch:
    return epoch_of(history)


def _ignore_log(leases: SpillLeases, epoch: Epoch) -> None:
    """Keep all protections."""


SPILLS: Final = (
    Mutant(name="a writer's pages revoked for space", patches=((SpillLeases, "choose_revoked", _revoke_any),)),
    Mutant(name="a silent writer's pages expired", patches=((SpillLeases, "list_expired", SpillLeases.list_orphaned),)),
    Mutant(name="a protection that a restart forgets", patches=((spill, "SpillLeases", _load_unprotected),)),
    Mutant(name="a protection ended by an election", patches=((spill, "find_logged_epoch", _find_elected_epoch),)),
    Mutant(name="a protection that never ends", patches=((SpillLeases, "note_logged", _ignore_log),)),
)
