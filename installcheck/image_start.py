"""Makes a cluster whose writer started from an image, and lacks pages for as long as the suites run.

Only then does the preloaded library look at each call on a file. A clone that copies on write never fetches all pages.
"""

from typing import Final

from borealis_engine.contract.status import Role
from borealis_local.local_cluster import LocalCluster
from borealis_local.statuses import StatusReader

SOURCE: Final = "source"
CLONE: Final = "quickstart"
MANIFEST: Final = f"""\
apiVersion: borealis.dev/v1alpha1
kind: DBCluster
metadata: {{name: {SOURCE}}}
spec: {{engine: postgresql, readers: 0, databaseName: app, storage: {{size: 50Gi}}}}
"""
FILL: Final = "create table unread with (autovacuum_enabled = off) as select generate_series(1, 500000)"


def start_lazily(local: LocalCluster, readers: int) -> None:
    """Start local mode with a cluster and its clone."""
    manifest = local.scratch / "cluster.yaml"
    manifest.write_text(MANIFEST)
    local.borealis("local", "up", "--file", str(manifest))
    local.borealis("local", "psql", "--", "-qc", FILL)
    local.borealis("clone", SOURCE, CLONE, "--copy-on-write")
    local.patch({"readers": readers})
    local.until(lambda: local.healthy(readers), "the clone did not become whole")


def count_missing(local: LocalCluster) -> int:
    """Return how many pages the clone's writer lacks."""
    statuses = StatusReader.of(local.client(), CLONE).instances()
    return sum(status.missing_pages for status in statuses if status.role is Role.WRITER)
