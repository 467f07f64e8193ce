"""Disks as a cloud rents them: loop devices with a file system each, and limits on their operations and bytes.

With cgroups of version 1, the kernel's flusher threads write in the root group, whoever made the pages dirty. So the
limits are set there. Each device is made for its disk and removed with it, which also removes all its settings.
"""

import errno
import fcntl
import os
import shutil
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks.processes import STOP_S, BenchmarkFailed, run

IOPS: Final = 3000
MB_S: Final = 125
MB: Final = 1_000_000
SIZE: Final = 50 << 30  # bytes, as a storage node's claim; only what is in use takes space
BLKIO: Final = Path("/sys/fs/cgroup/blkio")
CONTROL: Final = Path("/dev/loop-control")
PROGRAMS: Final = ("losetup", "mkfs.ext4", "mount", "umount")
SECTOR: Final = 512
POLL_S: Final = 0.05
# From linux/loop.h
_LOOP_CTL_ADD: Final = 0x4C80
_LOOP_CTL_REMOVE: Final = 0x4C81


class DiskWork(NamedTuple):
    """Operations and bytes of a disk: in all, or in a second."""

    reads: float
    writes: float
    read_bytes: float
    written_bytes: float

    def rates_since(self, before: DiskWork, seconds: float) -> DiskWork:
        """Return the work of a second since an earlier count."""
        return DiskWork(*((now - then) / seconds for now, then in zip(self, before, strict=True)))


@dataclass(frozen=True, slots=True, kw_only=True)
class Disk:
    """A loop device, and where it is mounted."""

    device: str  # such as loop8
    path: Path

    def bound_dirty_pages(self, dirty_bytes: int) -> None:
        """Limit the dirty pages that may wait for this disk."""
        (self._block / "bdi/max_bytes").write_text(str(dirty_bytes))
        (self._block / "bdi/strict_limit").write_text("1")

    def release(self) -> None:
        """Lift the limits on reads and writes."""
        self.throttle(DiskWork(0, 0, 0, 0))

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

    def count(self) -> DiskWork:
        """Return the work of the disk so far."""
        return parse_counters((self._block / "stat").read_text())

    @property
    def _block(self) -> Path:
        return Path("/sys/block", self.device)

    def throttle(self, most: DiskWork) -> None:
        """Limit the work of a second; 0 is no limit."""
        number = (self._block / "dev").read_text().strip()
        for name, limit in zip(("read_iops", "write_iops", "read_bps", "write_bps"), most, strict=True):
            (BLKIO / f"blkio.throttle.{name}_device").write_text(f"{number} {limit:.0f}")


def parse_counters(stat: str) -> DiskWork:
    """Parse a block device's `stat` (the kernel's Documentation/block/stat.rst)."""
    reads, _, read, _, writes, _, written = map(int, stat.split()[:7])
    return DiskWork(reads, writes, read * SECTOR, written * SECTOR)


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
def attach(path: Path, scratch: Path, size: int = SIZE) -> Iterator[Disk]:
    """Mount a new, empty disk without limits at `path` for a block. Its bytes are in a file in `scratch`."""
    path.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        number = _control(_LOOP_CTL_ADD, -1)
        stack.callback(_remove, number)
        disk = Disk(device=f"loop{number}", path=path)
        device = f"/dev/{disk.device}"
        image = scratch / f"{disk.device}.img"
        stack.callback(_detach, disk, image)
        image.touch(mode=0o600)
        os.truncate(image, size)
        run(["losetup", "--direct-io=on", device, str(image)], cwd=scratch)  # else the file's pages are a second cache
        # A cloud's disk has no volatile cache. A flush would also wait for what the other disks have written
        Path("/sys/block", disk.device, "queue/write_cache").write_text("write through")
        run(["mkfs.ext4", "-q", "-N", "50000", "-E", "lazy_itable_init=0,lazy_journal_init=1", device], cwd=scratch)
        run(["mount", "-o", "noatime,discard", device, str(path)], cwd=scratch)
        (path / "lost+found").rmdir()
        yield disk


@contextmanager
def mount_memory(path: Path) -> Iterator[None]:
    """Mount a tmpfs at `path` for a block, as the kubelet does for an emptyDir in memory."""
    path.mkdir(parents=True, exist_ok=True)
    run(["mount", "-t", "tmpfs", "tmpfs", str(path)], cwd=path.parent)
    try:
        yield
    finally:
        run(["umount", "--lazy", str(path)], cwd=path.parent)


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
