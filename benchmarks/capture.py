"""What one image costs: seconds after so many bytes of pages have changed, and bytes written for the log of TPC-B.

The images are those of a stock server that rests after a checkpoint. The library that notes writes is loaded into its
PostgreSQL, as into the materializer's.
"""

import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.images.capture import Capture
from borealis_engine.proto.manifest import ImagePoint, parse_manifest

from benchmarks.pgbench import Database, PgBench
from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import Say

MB: Final = 1_000_000
PAGE: Final = 8192
LARGEST_BLOB: Final = 64 << 20
CLIENTS: Final = 4
FILLFACTOR: Final = 90  # so that a page has room for new versions of its rows
# Only what is asked for changes a file
SETTINGS: Final = {
    "autovacuum": "off", "full_page_writes": "off", "shared_buffers": "512MB", "checkpoint_timeout": "1d",
    "max_wal_size": "20GB",
}  # fmt: skip
# A row in each of so many pages; the same one is seldom drawn twice
UPDATE: Final = """
UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE ctid = ANY(ARRAY(
SELECT format('(%s,%s)', floor(random() * {pages}), 1 + floor(random() * 50))::tid FROM generate_series(1, {changed})))
"""
POINT: Final = ImagePoint(
    system_identifier=1, major="1", alignment=1 << 24, epoch=Epoch(1), redo=Lsn(0), end=Lsn(0), size=0, made_at=0.0,
    replay_rate=1.0,
)  # fmt: skip


@dataclass(frozen=True, slots=True, kw_only=True)
class Image:
    """What one image cost; `size` is that of the database in bytes."""

    seconds: float
    written: int
    size: int


class Subject:
    """A stock server and the images of it. It does nothing unless it is asked to."""

    def __init__(self, bench: PgBench, database: Database, capture: Capture) -> None:
        self._bench, self._database, self._capture = bench, database, capture

    def make_image(self) -> Image:
        """Write everything to the files, and make an image."""
        self._execute("CHECKPOINT")
        began = time.monotonic()
        captured = self._capture.capture(POINT, largest_blob=LARGEST_BLOB)
        seconds = time.monotonic() - began
        written = len(captured.manifest) + sum(path.stat().st_size for path in captured.blobs.values())
        self._capture.published(captured)
        return Image(seconds=seconds, written=written, size=parse_manifest(captured.manifest).point.size)

    def change(self, megabytes: float) -> None:
        """Change one row in each of so many megabytes of pages all over the largest table."""
        wanted = round(megabytes * MB / PAGE)
        with self._database.connect() as connection:
            found = connection.execute("SELECT pg_relation_size('pgbench_accounts') / 8192").fetchone()
            changed = connection.execute(UPDATE.format(pages=found and found[0], changed=wanted).encode()).rowcount
        if changed < 0.8 * wanted:
            raise BenchmarkFailed(f"{changed} rows changed instead of {wanted}: the table is too small")

    def work(self, seconds: float) -> int:
        """Run TPC-B and return the bytes of log that it wrote."""
        before = self._position()
        self._bench.measure(self._database, clients=CLIENTS, seconds=seconds)
        return self._position() - before

    def _position(self) -> int:
        ((position,),) = self._execute("SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint")
        return int(str(position))

    def _execute(self, statement: str) -> list[tuple[object, ...]]:
        with self._database.connect() as connection:
            cursor = connection.execute(statement.encode())
            return cursor.fetchall() if cursor.description else []


def measure(subject: Subject, *, megabytes: Sequence[float], seconds: float, say: Say) -> dict[str, float]:
    """Return the figures as flat keys. `seconds` is how long TPC-B runs before the last image."""
    first = subject.make_image()
    say(f"an image of {first.size / MB:.0f} MB: {first.seconds:.1f} s, {first.written / MB:.0f} MB written")
    found = {"capture.database_mb": round(first.size / MB), "capture.whole_s": round(first.seconds, 2)}
    for changed in megabytes:
        subject.change(changed)
        image = subject.make_image()
        say(f"after changes of {changed:g} MB: {image.seconds:.2f} s, {image.written / MB:.1f} MB written")
        found |= {
            f"capture.{changed:g}mb.s": round(image.seconds, 3),
            f"capture.{changed:g}mb.written_mb": round(image.written / MB, 1),
        }
    log = subject.work(seconds)
    image = subject.make_image()
    say(f"after {log / MB:.0f} MB of log by TPC-B: {image.seconds:.2f} s, {image.written / MB:.0f} MB written")
    return found | {
        "capture.tpcb.log_mb": round(log / MB),
        "capture.tpcb.written_per_wal": round(image.written / log, 2),
    }
