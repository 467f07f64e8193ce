"""The verdict for each ordered pair of operations. No other module knows which operations exclude each other."""

from enum import StrEnum
from typing import Final

from borealis_engine.contract.operations import Operation


class Verdict(StrEnum):
    """What happens to an operation that is requested while another one runs."""

    GO = "go"  # both run
    WAIT = "wait"
    QUEUE = "queue"  # it waits, even while the other one is only requested and cannot begin
    REFUSE = "refuse"  # it will not be carried out
    PREEMPT = "pre-empt"  # it runs, and its own row applies to the other one


# A row is the running operation. The columns are the requested ones, in the order of the rows.
# Nothing may hold up `delete`: only the conditions in `deletion` keep the disks of a deleted cluster.
_ROWS: Final = """
                   create  backtrack  upgrade   region    rebuild  switchover  instances  storage  stop      delete
create             go      wait       wait      wait      go       wait        go         go       wait      pre-empt
backtrack          wait    go         wait      wait      wait     wait        wait       wait     wait      pre-empt
major-upgrade      wait    wait       go        wait      wait     wait        wait       wait     wait      pre-empt
region-switchover  wait    refuse     wait      go        wait     wait        wait       wait     queue     go
rebuild            go      refuse     wait      wait      go       wait        go         go       pre-empt  pre-empt
switchover         wait    wait       wait      pre-empt  wait     go          wait       wait     pre-empt  pre-empt
instance-rollout   go      pre-empt   pre-empt  pre-empt  go       pre-empt    go         go       pre-empt  pre-empt
storage-rollout    go      pre-empt   pre-empt  pre-empt  go       pre-empt    go         go       pre-empt  pre-empt
stop               wait    refuse     wait      wait      wait     refuse      queue      queue    go        pre-empt
delete             refuse  refuse     refuse    go        refuse   queue       queue      queue    refuse    go
"""
TABLE: Final = {
    Operation(running): dict(zip(Operation, map(Verdict, verdicts), strict=True))
    for running, *verdicts in map(str.split, _ROWS.strip().splitlines()[1:])
}
