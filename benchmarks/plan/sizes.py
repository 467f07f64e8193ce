"""How much each part measures: by default, with LONG=1 and with QUICK=1."""

from collections.abc import Mapping
from dataclasses import dataclass, fields, replace
from typing import Final


@dataclass(frozen=True, slots=True, kw_only=True)
class MysqlSize:
    """How much each of MySQL's parts measures."""

    rounds: int
    seconds: float  # of one turn of sysbench
    pairs: int  # of turns with and without the sampling of sessions
    lag_s: float  # under each load
    kills: int
    switchovers: int
    transaction_gb: float
    database_gb: float  # with that transaction
    readers: int
    backtracks: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Size:
    """How much each part measures."""

    scale: int
    rounds: int
    tpcb_rounds: int  # each has all scripts, numbers of clients and configurations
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
    pages_scale: int
    pages_rounds: int  # turns with the materializer
    pages_s: float  # of one of them, into which an image falls
    pages_without_s: float  # of a turn without it, before and after each of those
    backup_rounds: int
    backup_s: float  # with and without a backup
    disasters: int  # after which the backup alone is left
    restore_gb: tuple[float, ...]
    database_gb: tuple[float, ...]  # for new readers, clones and backtracks; ascending
    tables_gb: float  # one of those sizes; the larger ones are made of copies of it
    backed_up_gb: float  # the largest size that is also restored from a backup
    attach_history_gb: float  # of log before
    base_backups: int  # of each size
    history_gb: float  # of log through small claims
    history_readers: int
    capture_scale: int  # of pgbench's tables, 15 MB each
    capture_mb: tuple[float, ...]  # of changed pages before an image
    capture_s: float  # of TPC-B before the last one
    clones: int  # at once
    pairs: int  # of turns with and without a feature
    pair_s: float  # of one such turn
    idle_s: float  # for which an idle writer is watched; CPU time is counted in ticks
    slot_rounds: int
    slot_s: float  # of one round
    encrypted_gb: float
    encrypted_readers: int
    fleet: int  # clusters of one operator
    standbys_scale: int
    standbys_rounds: int
    standbys_s: float  # of one turn
    cloud_scale: int
    cloud_s: float  # of one turn; each side has four, after a shorter one to warm up
    global_lag_s: float
    global_pairs: int  # of turns with and without a secondary
    global_turn_s: float
    global_transaction_gb: float
    mysql: MysqlSize
    clients: tuple[int, ...] = (1, 4, 16, 64)


FULL: Final = Size(
    scale=20, rounds=3, tpcb_rounds=2, seconds=1, warm_s=1, copy_mb=450, gray_s=1, repairs=1, repair_mb=200, repair_s=2,
    kills=5, switchovers=3, probes=300, lag_s=4, commits=2000, long_scale=10, long_rounds=2, long_s=3,
    pages_scale=50, pages_rounds=1, pages_s=100, pages_without_s=15,
    backup_rounds=2, backup_s=2, restore_gb=(0.1,), disasters=2, backed_up_gb=1,
    database_gb=(1, 8), tables_gb=1, attach_history_gb=0.25, base_backups=1, history_gb=0.1, history_readers=1,
    capture_scale=160, capture_mb=(10, 100, 1000), capture_s=3, clones=15,
    slot_rounds=6, slot_s=30,
    pairs=5, pair_s=1, idle_s=3, encrypted_gb=0.1, encrypted_readers=1, fleet=500,
    standbys_scale=60, standbys_rounds=5, standbys_s=5, cloud_scale=86, cloud_s=20,
    global_lag_s=12, global_pairs=15, global_turn_s=2, global_transaction_gb=1,
    mysql=MysqlSize(
        rounds=3, seconds=2, pairs=2, lag_s=8, kills=3, switchovers=3, transaction_gb=0.4, database_gb=4, readers=3,
        backtracks=1,
    ),
)  # fmt: skip
LONG: Final = replace(
    FULL, scale=50, rounds=5, seconds=3, warm_s=10, copy_mb=1000, gray_s=4, repairs=5, repair_mb=1000, repair_s=8,
    kills=50, switchovers=10, probes=500, lag_s=10, commits=3000, long_scale=100, long_s=60,
    tpcb_rounds=5, backed_up_gb=16,
    pages_rounds=3, pages_without_s=100, backup_rounds=5, backup_s=20, restore_gb=(0.1, 1), disasters=20,
    database_gb=(0.1, 1, 4, 8, 16), attach_history_gb=10, base_backups=3, history_gb=20, history_readers=10,
    capture_scale=530, capture_s=60, pairs=20, pair_s=2, idle_s=30, encrypted_gb=1, encrypted_readers=5,
    global_lag_s=60, global_pairs=20, global_turn_s=4,
    mysql=replace(
        FULL.mysql, rounds=5, seconds=3, pairs=20, lag_s=20, kills=20, switchovers=5, transaction_gb=1, backtracks=2
    ),
)  # fmt: skip
QUICK: Final = Size(
    scale=5, rounds=2, seconds=1, warm_s=1, copy_mb=100, gray_s=1, repairs=1, repair_mb=100, repair_s=1, kills=2,
    switchovers=2, probes=100, lag_s=2, commits=300, long_scale=5, long_rounds=2, long_s=2, clients=(1, 16, 64),
    pages_scale=10, pages_rounds=1, pages_s=10, pages_without_s=3,
    backup_rounds=1, backup_s=2, restore_gb=(0.1,), disasters=1, backed_up_gb=0.1, tpcb_rounds=1,
    database_gb=(0.1, 0.2), tables_gb=0.1, attach_history_gb=0.25, base_backups=1, history_gb=0.1, history_readers=1,
    capture_scale=10, capture_mb=(1, 10), capture_s=2, clones=2,
    slot_rounds=2, slot_s=2,
    pairs=2, pair_s=1, idle_s=2, encrypted_gb=0.1, encrypted_readers=1, fleet=20,
    standbys_scale=10, standbys_rounds=2, standbys_s=2, cloud_scale=10, cloud_s=2,
    global_lag_s=3, global_pairs=2, global_turn_s=1, global_transaction_gb=0.1,
    mysql=MysqlSize(
        rounds=1, seconds=1, pairs=2, lag_s=2, kills=2, switchovers=1, transaction_gb=0.03, database_gb=0.1, readers=1,
        backtracks=1,
    ),
)  # fmt: skip
SIZES: Final[Mapping[str, Size]] = {"full": FULL, "long": LONG, "quick": QUICK}
_PAIRS: Final = "pairs of turns: {pairs} of {pair_s} s"
_DESCRIPTIONS: Final = {  # what the page says below a part's table, if the table does not show it
    "standbys": "rounds: {standbys_rounds} of {standbys_s} s",
    "cloud": "turns: 2 of {cloud_s} s",
    "tpcb": "scale {scale}; rounds: {tpcb_rounds} of {seconds} s",
    "sustained": "scale {long_scale}; rounds: {long_rounds} of {long_s} s",
    "copy": "{copy_mb} MB in all; rounds: {rounds}",
    "stages": "{commits} commits",
    "cluster": "switchovers: {switchovers}; probes of the lag: {probes}",
    "attach": "copies of {tables_gb} GB; rounds: {rounds}; base backups: {base_backups}",
    "travel": "copies of {tables_gb} GB; clones and backtracks: {rounds} each; base backups: {base_backups}",
    "reading": "rounds: {rounds} of {seconds} s",
    "hydrated": "rounds: {rounds} of {seconds} s",
    "lag": "rounds: {rounds} of {lag_s} s",
    "backup": "scale {scale}; rounds: {backup_rounds} of {backup_s} s",
    "encrypted": f"{_PAIRS}; new readers: {{encrypted_readers}} of {{encrypted_gb}} GB",
    "audit": _PAIRS,
    "logins": "pairs of turns: {rounds} of {pair_s} s",
    "slots": "rounds: {slot_rounds} of {slot_s} s",
    "insights": f"{_PAIRS}; idle for {{idle_s}} s",
    "proxy": _PAIRS,
    "global": "lag for {global_lag_s} s; pairs: {global_pairs} of {global_turn_s} s; switchovers: {switchovers}",
    "pages": "scale {pages_scale}; turns with an image: {pages_rounds} of {pages_s} s; the others {pages_without_s} s",
    "history": "new readers: {history_readers}",
    "gray": "rounds: {rounds} of {gray_s} s",
    "repair": "rounds: {repairs}",
    "mysql-throughput": "rounds: {mysql.rounds} of {mysql.seconds} s",
    "mysql-insights": "pairs of turns: {mysql.pairs} of {mysql.seconds} s; idle for {idle_s} s",
    "mysql-lag": "{mysql.lag_s} s of each load",
    "mysql-failover": "switchovers: {mysql.switchovers}",
    "mysql-large": "new readers: {mysql.readers}; backtracks: {mysql.backtracks}",
}


def describe_parts(size: Size) -> dict[str, str]:
    """Return the sizes of the parts in words, by part."""
    values = {field.name: getattr(size, field.name) for field in fields(size)}
    return {part: text.format(**values) for part, text in _DESCRIPTIONS.items()}
