"""Disks as a cloud rents them: loop devices with a file system each, and limits on their operations and bytes.

With cgroups of version 1, the kernel's flusher threads write in the root group, whoever made the pages dirty. So the
limits are set there. Each device is made for its disk and removed with it, which also removes all its settings.
"""

import errno
import fcntl
import mmap
import os
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from benchmarks.processes import STOP_S, BenchmarkFailed, run

IOPS: Final = 3000
MB_S: Final = 125
MB: Final = 1_000_000
SIZE: Final = 50 << 30  # bytes, as a storage node's claim; only what is in use takes space
BLKIO: Final = Path("/sys/fs/cgroup/blkio")
CONTROL: Final = Path("/dev/loop-control")
PROGRAMS: Final = ("losetup", "mkfs.ext4", "mount", "umount")
TOLERANCE: Final = 1.5  # of the probe: the kernel grants some slices of time in advance
PAGE: Final = 8192
SECTOR: Final = 512
POLL_S: Final = 0.05
_LOOP_CTL_ADD, _LOOP_CTL_REMOVE = 0x4C80, 0x4C81  # linux/loop.h


@dataclass(frozen=True, slots=True, kw_only=True)
class Disk:
    """A loop device, and where it is mounted."""

    device: str  # such as loop8
    path: Path

    def limit(self, *, dirty_bytes: int) -> None:
        """Limit reads and writes, each by themselves, and the dirty pages that may wait for this disk."""
        self._throttle(IOPS, MB_S * MB)
        (self._block / "bdi/max_bytes").write_text(str(dirty_bytes))
        (self._block / "bdi/strict_limit").write_text("1")

    def release(self) -> None:
        """Lift the limits on reads and writes."""
        self._throttle(0, 0)

    def sync(self) -> None:
        """Have the flusher threads write all dirty pages, and wait for them."""
        run(["sync", "--file-system", "."], cwd=self.path)

    def evict(self) -> None:
        """Take the disk's files out of the page cache."""
        self.sync()
        for path in self.path.rglob("*"):
            try:
                if path.is_file():
                    with path.open("rb") as file:
                        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            except FileNotFoundError:
                continue  # its server has deleted it meanwhile

    def count(self) -> dict[str, float]:
        """Return the operations and the MB of the disk so far."""
        return parse_counters((self._block / "stat").read_text())

    @property
    def _block(self) -> Path:
        return Path("/sys/block", self.device)

    def _throttle(self, operations: int, size: int) -> None:
        number = (self._block / "dev").read_text().strip()
        for direction in ("read", "write"):
            (BLKIO / f"blkio.throttle.{direction}_iops_device").write_text(f"{number} {operations}")
            (BLKIO / f"blkio.throttle.{direction}_bps_device").write_text(f"{number} {size}")


def parse_counters(stat: str) -> dict[str, float]:
    """Parse a block device's `stat` (the kernel's Documentation/block/stat.rst)."""
    reads, _, read, _, writes, _, written = map(int, stat.split()[:7])
    return {"reads": reads, "writes": writes, "read_mb": read * SECTOR / MB, "written_mb": written * SECTOR / MB}


def find_lack() -> str:
    """Return what this machine lacks for such disks; empty if nothing."""
    needs = {
        "root": os.geteuid() == 0,
        "loop devices": os.access(CONTROL, os.W_OK),
        "blkio.throttle of cgroups version 1": os.access(BLKIO / "blkio.throttle.write_iops_device", os.W_OK),
        "Linux 6.2": any(Path("/sys/class/bdi").glob("*/strict_limit")),
        **{program: shutil.which(program) is not None for program in PROGRAMS},
    }
    return ", ".join(what for what, present in needs.items() if not present)


@contextmanager
def attach(path: Path, scratch: Path) -> Iterator[Disk]:
    """Mount a new, empty disk without limits at `path` for a block. Its bytes are in a file in `scratch`."""
    path.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        number = _control(_LOOP_CTL_ADD, -1)
        stack.callback(_remove, number)
        disk = Disk(device=f"loop{number}", path=path)
        device, image = f"/dev/{disk.device}", scratch / f"{disk.device}.img"
        stack.callback(_detach, disk, image)
        image.touch(mode=0o600)
        os.truncate(image, SIZE)
        run(["losetup", "--direct-io=on", device, str(image)], cwd=scratch)  # else the file's pages are a second cache
        # A cloud's disk has no volatile cache. A flush would also wait for what the other disks have written
        Path("/sys/block", disk.device, "queue/write_cache").write_text("write through")
        run(["mkfs.ext4", "-q", "-T", "largefile", "-E", "lazy_itable_init=0,lazy_journal_init=1", device], cwd=scratch)
        run(["mount", "-o", "noatime,discard", device, str(path)], cwd=scratch)
        (path / "lost+found").rmdir()
        yield disk


def _detach(disk: Disk, image: Path) -> None:
    """Undo as much of `attach` as was done."""
    disk.release()
    if disk.path.is_mount():
        run(["umount", "--lazy", str(disk.path)], cwd=image.parent)  # a killed server's children may still be ending
    if Path("/sys/block", disk.device, "loop").exists():
        run(["losetup", "--detach", f"/dev/{disk.device}"], cwd=image.parent)
    image.unlink(missing_ok=True)


def _remove(number: int) -> None:
    deadline = time.monotonic() + STOP_S
    while True:
        try:
            _control(_LOOP_CTL_REMOVE, number)
            return
        except OSError as error:
            if error.errno != errno.EBUSY or time.monotonic() > deadline:
                raise BenchmarkFailed(f"/dev/loop{number} cannot be removed: {error}") from error
        time.sleep(POLL_S)


def _control(request: int, number: int) -> int:
    with CONTROL.open("rb") as control:
        return fcntl.ioctl(control, request, number)


def probe(disk: Disk) -> dict[str, float]:
    """Return the rates of a limited disk, for a second's worth of each. The writes pass through the page cache."""
    size = MB_S * MB
    scattered = range(0, size - PAGE, size // IOPS // PAGE * PAGE)
    with (path := disk.path / "probe").open("wb", buffering=0) as file:
        bulk = _time_written(disk, lambda: file.write(bytes(size)))
        disk.evict()
        pages = _time_written(disk, lambda: [os.pwrite(file.fileno(), bytes(PAGE), offset) for offset in scattered])
    with open(os.open(path, os.O_RDONLY | os.O_DIRECT), "rb", buffering=0) as file, mmap.mmap(-1, PAGE) as aligned:
        began = time.monotonic()
        for offset in scattered:
            os.preadv(file.fileno(), [aligned], offset)
        reading = time.monotonic() - began
    return {"written_mb_s": MB_S / bulk, "writes_s": len(scattered) / pages, "reads_s": len(scattered) / reading}


def _time_written(disk: Disk, write: Callable[[], object]) -> float:
    began = time.monotonic()
    write()
    disk.sync()
    return time.monotonic() - began


def require_limits(rates: dict[str, float]) -> None:
    """Raise BenchmarkFailed if a probe was faster than the limits allow."""
    limits = {
        "written_mb_s": (MB_S, "MB of background writeback"),
        "writes_s": (IOPS, "writes of background writeback"),
        "reads_s": (IOPS, "reads"),
    }
    for key, (limit, what) in limits.items():
        if rates[key] > TOLERANCE * limit:
            raise BenchmarkFailed(
                f"blkio.throttle does not hold: a disk did {rates[key]:.0f} {what} a second, with a limit of {limit}. "
                f"Run this in the machine's root group of {BLKIO}, outside any container"
            )
