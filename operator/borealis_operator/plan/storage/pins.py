"""Derive the pins in the volume configuration, the LSNs that must stay restorable, from the Snapshots' statuses.

Because they are derived, the pins are recovered after any crash, and after the loss of the configuration. Each pass
adds missing pins and drops those whose Snapshot is gone. A pass reads the configuration before it lists the Snapshots,
so a pin's Snapshot is absent from the list only if it was really deleted.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final

from borealis_engine.contract.volume import Pin, VolumeConfig

from borealis_operator.api.snapshot import Snapshot, pinned_position

PREFIX: Final = "Snapshot/"


def pin_name(snapshot: str) -> str:
    """Return the name of the volume configuration entry (pin) that retains the data for a Snapshot."""
    return f"{PREFIX}{snapshot}"


def wanted_pins(snapshots: Sequence[Snapshot], config: VolumeConfig, *, in_use: Collection[str]) -> tuple[Pin, ...]:
    """Return the pins, the LSNs that the volume must keep restorable, for its Snapshots, sorted by name.

    A Snapshot with its own page image needs no log, and so gets no pin. It keeps its existing pin in `config` while its
    name is in `in_use`, because a running restore may still be reading the log.
    """
    present = config.pins or ()
    needed = {pin.name for pin in present}.intersection(map(pin_name, in_use))
    holding = (each for each in snapshots if not each.released and (not each.image or pin_name(each.name) in needed))
    return _find_pins(holding, present, lambda snapshot: pin_name(snapshot.name))


def backup_pin_name(snapshot: Snapshot) -> str:
    """Return a Snapshot's name in the backup, which is unique and short enough for a file name."""
    return _backup_prefix(snapshot.name) + snapshot.uid


def _backup_prefix(snapshot: str) -> str:
    return f"{snapshot[:100]}_"


def wanted_backup_pins(
    snapshots: Sequence[Snapshot], needed: Iterable[str], config: VolumeConfig
) -> tuple[tuple[Pin, ...], ...]:
    """Return the names and LSNs of the Snapshots that the backup must protect from expiry.

    Each rebuild of the volume starts a new backup, so there is one tuple per backup, the current backup last. A deleted
    Snapshot stays protected while its name is in `needed`.
    """
    known = dict(enumerate(config.earlier_pins)) | {config.rebuilds: config.backup_pins or ()}
    read = tuple(map(_backup_prefix, needed))

    def find(rebuilds: int) -> tuple[Pin, ...]:
        taken = (each for each in snapshots if (each.restorable or each.backup) and each.rebuilds == rebuilds)
        present = known.get(rebuilds, ())
        pins = {pin.name: pin for pin in present if pin.name.startswith(read)}
        pins |= {pin.name: pin for pin in _find_pins(taken, present, backup_pin_name)}
        return tuple(pins[name] for name in sorted(pins))

    return tuple(map(find, range(config.rebuilds + 1)))


def find_orphaned_snapshots(snapshots: Sequence[Snapshot], config: VolumeConfig) -> frozenset[str]:
    """Return the (possibly truncated) names of the deleted Snapshots that the backup still keeps."""
    present = set(config.backup_pins or ()).union(*config.earlier_pins)
    orphaned = present.difference(*wanted_backup_pins(snapshots, (), config))
    return frozenset(pin.name.partition("_")[0] for pin in orphaned)


def _find_pins(
    snapshots: Iterable[Snapshot], pins: Iterable[Pin], name_of: Callable[[Snapshot], str]
) -> tuple[Pin, ...]:
    """Return a retention pin, a name and an LSN, for each Snapshot that has an LSN and is not being deleted.

    If the LSN in a Snapshot's status is malformed, the Snapshot keeps its existing pin from `pins`.
    """
    present = {pin.name: pin for pin in pins}
    found = dict[str, Pin]()
    for snapshot in snapshots:
        name = name_of(snapshot)
        position = pinned_position(snapshot)
        if snapshot.deleting:
            continue
        if position is not None:
            found[name] = Pin(name=name, lsn=position)
        elif name in present and snapshot.status.get("lsn"):
            found[name] = present[name]
    return tuple(found[name] for name in sorted(found))
