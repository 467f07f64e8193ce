"""The statistics and findings of a soak test."""

import json
import statistics
from collections import Counter
from dataclasses import dataclass, field, fields


@dataclass(slots=True, kw_only=True)
class Report:
    """The statistics of a soak test. `findings` is empty if all checks passed."""

    seed: int
    engine: str = "postgresql"
    encrypted: bool = False
    minutes: float = 0.0
    cycles: int = 0
    faults: Counter[str] = field(default_factory=Counter)  # by action and role
    travels: Counter[str] = field(default_factory=Counter)  # clones and backtracks, each compared with the books
    operations: Counter[str] = field(default_factory=Counter)  # that were asked for, by kind
    epochs: int = 0  # leaderships that began, burnt epochs included
    acked: int = 0
    lost: int = 0  # acknowledged rows that are gone
    unknown: int = 0
    changes: int = 0  # of tables and definitions
    longest_gap_s: float = 0.0  # between two acknowledged commits
    compared: int = 0  # clones, restores and backtracks whose checksums were compared with the writer's
    attach_s: list[float] = field(default_factory=list)  # of each fresh reader, from the deletion of the old one
    images: int = 0  # that were made
    attached: list[str] = field(default_factory=list)  # the image of each fresh reader
    most_log_mib: int = 0  # of log that a storage node kept after a cycle
    most_orphans_mib: int = 0  # of blobs that no image named, on all storage nodes together
    most_spilled_mib: int = 0  # by all instances together, with small disks
    most_connections_per_s: float = 0.0  # at one port, for 20 s; 0 if no rate was high enough to be logged
    most_drops_per_s: float = 0.0  # the same for abandoned handshakes and refused connections
    errors: Counter[str] = field(default_factory=Counter)  # codes that clients met during failovers
    surprises: list[str] = field(default_factory=list)  # errors in the logs that nobody expected, and that did no harm
    findings: list[str] = field(default_factory=list)

    def to_json(self) -> str:
        """Return the report as indented JSON."""
        return json.dumps({each.name: getattr(self, each.name) for each in fields(self)}, indent=2)

    def counts(self) -> str:
        """Return what the soak did, in one line."""
        struck = Counter[str]()  # by role
        for fault, times in self.faults.items():
            struck[fault.rpartition(" ")[2]] += times
        faults = ", ".join(f"{role} {times}" for role, times in struck.most_common())
        images = sum(image != "0" for image in self.attached)
        return f"{self.images} images made, {images} checked by an attachment; faults: {faults or 'none'}"

    def summary(self) -> str:
        """Return the soak test's final output line: `soak: ok` or `soak: FAILED`, followed by its statistics."""
        figures = {
            "seed": self.seed,
            "minutes": self.minutes,
            "cycles": self.cycles,
            "faults": self.faults.total(),
            "epochs": self.epochs,
            **{kind.replace(" ", "_"): count for kind, count in sorted(self.travels.items())},
            **({"operations": self.operations.total()} if self.operations else {}),
            **({"compared": self.compared} if self.compared else {}),
            "acked": self.acked,
            "lost": self.lost,
            "findings": len(self.findings),
            "surprises": len(self.surprises),
            "longest_gap_s": self.longest_gap_s,
            "images": self.images,
            "most_log_mib": self.most_log_mib,
            "most_orphans_mib": self.most_orphans_mib,
            **({"most_spilled_mib": self.most_spilled_mib} if self.most_spilled_mib else {}),
            "most_connections_per_s": self.most_connections_per_s,
            "most_drops_per_s": self.most_drops_per_s,
            "attach_s": round(statistics.median(self.attach_s), 1) if self.attach_s else "",
            "encrypted": "yes" if self.encrypted else "no",
        }
        return f"soak: {'FAILED' if self.findings else 'ok'} " + " ".join(f"{k}={v}" for k, v in figures.items())
