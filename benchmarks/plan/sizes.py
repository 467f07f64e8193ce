"""How much each of PostgreSQL's parts measures, with and without QUICK=1."""

import os
from dataclasses import dataclass
from typing import Final

MOST_CLONES: Final = min(15, 4 * (os.cpu_count() or 1))  # eight idle clusters take a whole processor


@dataclass(frozen=True, slots=True, kw_only=True)
class Size:
    """How much each part measures."""

    scale: int
    rounds: int
    seconds: float  # of one measurement of pgbench
    warm_s: float
    copy_mb: float  # in all rounds together
    gray_s: float  # of one measurement
    repairs: int  # on an idle volume, and as many under load
    repair_mb: float
    repair_s: float  # of healthy commits before each
    kills: int
    switchovers: int
    probes: int  # of the lag without other load
    lag_s: float  # of one measurement of the lag under load
    commits: int  # of the stages
    long_scale: int  # of the sustained load
    long_rounds: int
    long_s: float  # of one of its turns
    pages_rounds: int  # with and without the materializer
    pages_s: float  # of one of them; long enough for an image
    backup_s: float  # with and without a backup
    disasters: int  # after which the backup alone is left
    restore_gb: tuple[float, ...]
    attach_gb: tuple[float, ...]
    attach_history_gb: float  # of log before
    reading_gb: float
    history_gb: float  # of log through small claims
    capture_scale: int  # of pgbench's tables, 15 MB each
    capture_mb: tuple[float, ...]  # of changed pages before an image
    capture_s: float  # of TPC-B before the last one
    travel_gb: tuple[float, ...]
    clones: int  # at once
    pairs: int  # of turns with and without encryption, or the audit log
    pair_s: float  # of one such turn
    encrypted_gb: float
    fleet: int  # clusters of one operator
    standbys_scale: int
    standbys_rounds: int
    standbys_s: float  # of one turn
    cloud_scale: int
    cloud_s: float  # of one turn; each side has four, and half of one to warm up
    clients: tuple[int, ...] = (1, 4, 16, 64)


FULL: Final = Size(
    scale=50, rounds=5, seconds=3, warm_s=10, copy_mb=1000, gray_s=4, repairs=5, repair_mb=1000, repair_s=8, kills=50,
    switchovers=10, probes=500, lag_s=10, commits=3000, long_scale=100, long_rounds=2, long_s=60,
    pages_rounds=3, pages_s=100, backup_s=20, restore_gb=(0.1, 1), disasters=20,
    attach_gb=(0.1, 1, 4, 16), attach_history_gb=10, reading_gb=4, history_gb=20,
    capture_scale=530, capture_mb=(10, 100, 1000), capture_s=60, travel_gb=(0.1, 1, 8), clones=MOST_CLONES,
    pairs=20, pair_s=2, encrypted_gb=1, fleet=500,
    standbys_scale=60, standbys_rounds=5, standbys_s=5, cloud_scale=86, cloud_s=20,
)  # fmt: skip
QUICK: Final = Size(
    scale=5, rounds=2, seconds=1, warm_s=2, copy_mb=100, gray_s=1, repairs=1, repair_mb=100, repair_s=1, kills=2,
    switchovers=2, probes=100, lag_s=3, commits=300, long_scale=5, long_rounds=2, long_s=4, clients=(1, 16, 64),
    pages_rounds=1, pages_s=10, backup_s=3, restore_gb=(0.1,), disasters=1,
    attach_gb=(0.1,), attach_history_gb=0.5, reading_gb=0.5, history_gb=1,
    capture_scale=10, capture_mb=(1, 10), capture_s=5, travel_gb=(0.1,), clones=2,
    pairs=2, pair_s=1, encrypted_gb=0.1, fleet=20,
    standbys_scale=10, standbys_rounds=2, standbys_s=2, cloud_scale=10, cloud_s=2,
)  # fmt: skip
