"""The load of one cycle: a ledger, TPC-B, and changes of tables. All of it goes on over failovers."""

from pathlib import Path
from types import TracebackType

from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.workload import Workload


class Load:
    """All that writes during one cycle; a context manager that ends when everything has stopped."""

    def __init__(self, local: LocalCluster, workload: Workload, book: Path, seed: int, *, rate: int = 0) -> None:
        url = local.uri()
        self.ledger = local.start_ledger(book, rate=rate)
        self.changes = workload.make_changes(url, seed)
        self._tpcb = workload.make_transfers(url, seed)

    def __enter__(self) -> "Load":
        self.changes.start()
        self._tpcb.start()
        self.ledger.await_commit(since=0.0)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if error is not None:  # what fails is not waited for
            self.ledger.process.kill()
            return
        self._tpcb.stop()
        self.changes.stop()
        self.ledger.stop()
