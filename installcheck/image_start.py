"""Makes clusters whose writers started from an image, and lack pages for as long as the suites run.

Only then does the preloaded library look at each call on a file. A clone that copies on write never fetches all pages.
"""

from dataclasses import replace
from typing import Final

from borealis_engine.contract.status import Role
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.small_disks import SMALL_DISKS
from borealis_local.soak.startup import read_volume, start_cluster
from borealis_local.statuses import StatusReader

SPEC: Final = {"engine": "postgresql", "readers": 0, "databaseName": "app", "storage": {"size": "50Gi"}}
# With few buffers, synchronized scans would change the order of rows, as in PostgreSQL's 027_stream_regress.pl
SMALL_SPEC: Final = {**SPEC, **SMALL_DISKS, "parameters": {"synchronize_seqscans": "off"}}
FILLED: Final = "filled"  # a table that no suite reads
FILL: Final = (  # 110 MB of log, which make an image due
    f"create table {FILLED} with (autovacuum_enabled = off) as select repeat('x', 800) from generate_series(1, 130000)"
)


def start_source(source: LocalCluster, *, encrypted: bool, small_cache: bool) -> None:
    """Start local mode with a cluster that has an image with pages which no suite reads. Clones borrow only those."""
    start_cluster(source, SMALL_SPEC if small_cache else SPEC, encrypted=encrypted)
    source.patch({"storage": {"replayTarget": "1s"}})
    source.borealis("local", "psql", "--", "-qc", FILL, "-c", f"vacuum {FILLED}")
    source.until(lambda: source.status()["volume"].get("imageTime"), "the source makes no image")
    if not small_cache:
        source.patch({"storage": {"replayTarget": None}})


def clone_lazily(source: LocalCluster, name: str, readers: int) -> LocalCluster:
    """Return a clone that copies on write, once it is whole."""
    source.borealis("clone", source.name, name, "--copy-on-write")
    clone = replace(source, name=name)
    assert read_volume(clone).encrypted == read_volume(source).encrypted, "the clone is not encrypted as its source is"
    clone.patch({"readers": readers})
    clone.until(lambda: clone.healthy(readers), "the clone did not become whole")
    assert read_volume(clone).copy_on_write, "the clone borrows no page"
    return clone


def count_missing(clone: LocalCluster) -> int:
    """Return how many pages the clone's writer lacks."""
    statuses = StatusReader.of(clone.client(), clone.name).instances()
    return sum(status.missing_pages for status in statuses if status.role is Role.WRITER)
