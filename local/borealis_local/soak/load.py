"""The workloads of a soak test cycle: recorded inserts, TPC-B and table changes. All continue across failovers."""

from pathlib import Path
from types import TracebackType

from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.workload import Workload


class Load:
    """A context manager that runs all write workloads of one cycle, and waits for them to stop on exit."""

    def __init__(self, local: LocalCluster, workload: Workload, book: Path, seed: int, *, rate: int = 0) -> None:
        url = local.uri()
        self.ledger = local.start_ledger(book, rate=rate)
        self.changes = workload.make_changes(url, seed)
        self._tpcb = workload.make_transfers(url, seed)

    def __enter__(self) -> Load:
        self.changes.start()
        self._tpcb.start()
        self.ledger.await_commit(since=0.0)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if error is not None:  # after a failure, do not wait for the workloads
            self.ledger.process.kill()
            return
        try:
            self._tpcb.stop()
            self.changes.stop()
        except BaseException:
            self.ledger.process.kill()
            raise
        self.ledger.stop()
