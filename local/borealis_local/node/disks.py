"""File systems that enforce the size of ephemeral volumes, such as those of `spec.instance.scratch`.

A container mounts them in a mount namespace of its own, so the kernel unmounts them when its last process exits,
whatever has ended it. From outside, the files are below `/proc/PID/root`.

With the privilege to mount, a volume is an ext4 file system in a sparse file, which lies in the volume's directory and
outlives the container. Without it, a small volume is a tmpfs in a user namespace, and is empty at each start. Any other
volume is a plain directory.
"""

import ctypes
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import cache
from pathlib import Path
from typing import Final

from borealis_engine.service.paths import exists

IMAGE: Final = "disk.ext4"
ENV_XFS: Final = "BOREALIS_TEST_XFS"  # for tests: new volumes get XFS instead of ext4, and cannot be enlarged
TMPFS_SHARE: Final = 16  # a tmpfs takes at most this fraction of the machine's memory
_TRIAL_SIZE: Final = 8 << 20
_CANNOT_MOUNT: Final = 3  # exit status of a trial; Python exits with 1 or 2 if the trial itself fails
_CLONE_NEWNS: Final = 0x20000
_CLONE_NEWUSER: Final = 0x10000000
_MS_RECURSIVE_SLAVE: Final = 0x4000 | 0x80000
_PATH: Final = "/usr/sbin:/usr/bin:/sbin:/bin"


class FileSystem(StrEnum):
    """The type of file system that enforces a volume's size."""

    EXT4 = "ext4"
    TMPFS = "tmpfs"


@dataclass(frozen=True, slots=True, kw_only=True)
class Disk:
    """A file system that a container mounts over the directory of a pod's volume, to enforce the volume's size."""

    directory: str
    size: int  # bytes
    file_system: str  # a FileSystem


def choose_file_system(size: int) -> FileSystem | None:
    """Return a file system that this process can mount to enforce `size` bytes, or None. The first call blocks."""
    if _can_mount(FileSystem.EXT4):
        return FileSystem.EXT4
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    if size <= memory // TMPFS_SHARE and _can_mount(FileSystem.TMPFS):
        return FileSystem.TMPFS
    return None


def explain_unenforced(what: str) -> str:
    """Return the warning that a volume's size limit is not enforced, because no file system can be mounted for it."""
    return (
        f"{what} is not enforced, and pods use the free space of the state directory: to enforce it, run local mode "
        "as root on a machine with loop devices and mkfs.ext4"
    )


def prepare_disk(directory: Path, size: int) -> Disk | None:
    """Create or enlarge the file system that limits a pod's volume to `size` bytes, and return it.

    Return None if the volume stays a plain directory without a limit. No file system is created if `size` exceeds the
    host's free space, because the host's disk fills up first. Inside a file system on a sparse file, that would appear
    as I/O errors instead of as a full disk.

    This function blocks, and raises OSError if an external program fails.
    """
    image = directory / IMAGE
    if not exists(image) and size >= shutil.disk_usage(directory).free:
        return None
    file_system = choose_file_system(size)
    if file_system is None:
        return None
    if file_system is FileSystem.EXT4:
        if exists(image):
            _enlarge(image, size)
        elif any(path != _draft(image) for path in directory.iterdir()):
            return None  # the volume is in use as a plain directory, and a mount would hide its files
        else:
            _format(image, size, xfs=bool(os.environ.get(ENV_XFS)))
    return Disk(directory=str(directory), size=size, file_system=file_system)


def mount_disks(disks: Sequence[Disk]) -> None:
    """Move this process, which must have one thread, into a new mount namespace that has `disks`. Raise OSError."""
    if not disks:
        return
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.unshare(_CLONE_NEWNS) != 0:
        _enter_user_namespace(libc)
    _check(libc.mount(None, b"/", None, _MS_RECURSIVE_SLAVE, None), "mount --make-rslave /")
    for disk in disks:
        if disk.file_system == FileSystem.EXT4:
            # mount reuses the file's loop device if it has one, so two containers never get separate file systems
            _run("mount", "-o", "loop,discard,noatime", f"{disk.directory}/{IMAGE}", disk.directory)
        else:
            options = f"size={disk.size},mode=755".encode()
            _check(libc.mount(b"tmpfs", os.fsencode(disk.directory), b"tmpfs", 0, options), "mount -t tmpfs")


def _enter_user_namespace(libc: ctypes.CDLL) -> None:
    """Enter a new user namespace with the same user and group, so that an unprivileged process can mount a tmpfs.

    See user_namespaces(7).
    """
    user = os.geteuid()
    group = os.getegid()
    if user == 0:
        raise PermissionError("root may not mount here, and in a user namespace it could not become the server's user")
    _check(libc.unshare(_CLONE_NEWUSER | _CLONE_NEWNS), "unshare")
    Path("/proc/self/setgroups").write_text("deny")
    Path("/proc/self/uid_map").write_text(f"{user} {user} 1")
    Path("/proc/self/gid_map").write_text(f"{group} {group} 1")


def _draft(image: Path) -> Path:
    return image.with_suffix(".new")


def _format(image: Path, size: int, *, xfs: bool = False) -> None:
    """Create an ext4 or XFS file system of `size` bytes in the sparse file `image`.

    As with a CSI driver, it is journaled and has no blocks reserved for root.
    """
    draft = _draft(image)
    draft.touch(mode=0o600)
    os.truncate(draft, size)
    if xfs:
        _run("mkfs.xfs", "-q", "-f", str(draft))
    else:
        _run("mkfs.ext4", "-q", "-F", "-b", "4096", "-m", "0", "-E", "lazy_journal_init=1", str(draft))
    draft.replace(image)


def _enlarge(image: Path, size: int) -> None:
    """Grow a file system to the size of its PVC. If it is mounted, this is left to a later container start."""
    if size <= image.stat().st_size or _run("losetup", "--associated", str(image)):
        return
    _run("e2fsck", "-f", "-p", str(image), highest_code=1)  # 1: it has corrected something
    _run("resize2fs", str(image), f"{size >> 10}K")
    os.truncate(image, size)


@cache
def _can_mount(file_system: FileSystem) -> bool:
    """Test in a subprocess whether mounting works.

    Capabilities, seccomp, AppArmor or missing devices can prevent it. Raise OSError if the trial cannot run.
    """
    with tempfile.TemporaryDirectory(prefix="borealis-disk-") as directory:
        trial = [sys.executable, "-P", __file__, file_system, directory]
        done = subprocess.run(trial, capture_output=True, text=True, check=False)
    if done.returncode not in (0, _CANNOT_MOUNT):
        reason = done.stderr.strip() or f"the trial exited with status {done.returncode}"
        raise OSError(f"could not test whether {file_system} can be mounted: {reason}")
    return done.returncode == 0


def _try_mount(file_system: str, directory: str) -> int:
    try:
        if file_system == FileSystem.EXT4:
            _format(Path(directory, IMAGE), _TRIAL_SIZE)
        mount_disks([Disk(directory=directory, size=_TRIAL_SIZE, file_system=file_system)])
    except OSError:
        return _CANNOT_MOUNT
    return 0


def _run(*words: str, highest_code: int = 0) -> str:
    done = subprocess.run(
        words, env={"PATH": _PATH}, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
    )
    if not 0 <= done.returncode <= highest_code:
        raise OSError(f"{' '.join(words)} failed: {done.stderr.strip() or done.stdout.strip()}")
    return done.stdout


def _check(result: int, call: str) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), f"{call}: {os.strerror(ctypes.get_errno())}")


if __name__ == "__main__":
    sys.exit(_try_mount(*sys.argv[1:]))
