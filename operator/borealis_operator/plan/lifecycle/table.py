"""Defines which cluster operations, such as a backtrack, an upgrade or a stop, may run at the same time.

The table has an entry for each ordered pair of operations. No other module knows which ones exclude each other.
"""

from enum import StrEnum
from typing import Final

from borealis_engine.contract.operations import Operation


class Verdict(StrEnum):
    """What happens to a cluster operation, such as a backtrack or an upgrade, that is requested while another runs."""

    GO = "go"  # both run
    WAIT = "wait"
    QUEUE = "queue"  # it waits, even while the other one is only requested and cannot begin
    REFUSE = "refuse"  # it will not be carried out
    PREEMPT = "pre-empt"  # it runs, and its own row applies to the other one


# A row is the running operation. The columns are the requested ones, in the order of the rows; `pre` is "pre-empt".
# Nothing may hold up `delete`: only the conditions in `deletion` keep the disks of a deleted cluster.
# Nor may anything hold up `adoption` and `resync`, which have begun as soon as they are found.
_ROWS: Final = """
                  create adopt back   upgrade check  region rebuild switch inst. stor. renew resync stop   delete
create            go     go    wait   wait    wait   wait   go      wait   go    go    go    go     wait   pre
adoption          go     go    refuse wait    wait   wait   wait    wait   go    go    go    go     go     go
backtrack         wait   pre   go     wait    wait   wait   wait    wait   wait  wait  wait  go     wait   pre
major-upgrade     wait   pre   wait   go      wait   wait   wait    wait   wait  wait  wait  go     wait   pre
upgrade-check     pre    pre   pre    wait    go     pre    pre     go     go    go    go    go     pre    pre
region-switchover wait   pre   refuse wait    wait   go     wait    wait   wait  wait  wait  go     queue  go
rebuild           go     pre   refuse wait    wait   wait   go      wait   go    go    go    go     pre    pre
switchover        wait   pre   wait   wait    go     pre    wait    go     wait  wait  wait  go     pre    pre
instance-rollout  go     go    pre    pre     go     pre    go      pre    go    go    wait  go     pre    pre
storage-rollout   go     go    pre    pre     go     pre    go      pre    go    go    go    go     pre    pre
renewal           go     go    pre    pre     go     pre    go      pre    pre   go    go    go     pre    pre
resync            go     go    go     go      go     go     go      go     go    go    go    go     go     go
stop              wait   go    refuse wait    wait   wait   wait    refuse queue queue queue go     go     pre
delete            refuse go    refuse refuse  refuse go     refuse  queue  queue queue queue go     refuse go
""".replace(" pre", " pre-empt")
TABLE: Final = {
    Operation(running): dict(zip(Operation, map(Verdict, verdicts), strict=True))
    for running, *verdicts in map(str.split, _ROWS.strip().splitlines()[1:])
}
