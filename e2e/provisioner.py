"""Restarts kind's provisioner of volumes when it hangs.

local-path-provisioner 0.0.30 takes a read lock twice for each new claim, and its write lock every 30 s. If that falls
between the two, it never provisions again.
"""

import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from e2e.kind import Kind

LOOK_S = 30  # six claims take about 12 s
# The scheduler selects a node only for a claim whose class exists.
WAITING = (
    '{range .items[?(@.status.phase=="Pending")]}'
    '{.metadata.uid} {.metadata.annotations.volume\\.kubernetes\\.io/selected-node}{"\\n"}{end}'
)


@contextmanager
def watched(kind: Kind) -> Iterator[None]:
    """Restart the provisioner during the block whenever a claim has waited for it from one look to the next."""
    ended = threading.Event()
    with ThreadPoolExecutor(1) as threads:
        watching = threads.submit(_watch, kind, ended)
        try:
            yield
        finally:
            ended.set()
        watching.result()


def _watch(kind: Kind, ended: threading.Event) -> None:
    before: set[str] = set()
    while not ended.wait(LOOK_S):
        look = ("get", "pvc", "--all-namespaces", "-o", f"jsonpath={WAITING}")
        lines = kind.kubectl(*look, check=False).splitlines()  # a scenario may have paused the API server
        waiting = {line for line in lines if len(line.split()) == 2}
        if stuck := waiting & before:
            sys.stderr.write(f"\nrestarting the provisioner: claims wait for it: {sorted(stuck)}\n")
            selector = ("--namespace=local-path-storage", "--selector=app=local-path-provisioner")
            kind.kubectl("delete", "pod", *selector, "--now", "--wait=false")
        before = set() if stuck else waiting
