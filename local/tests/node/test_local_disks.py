"""Which file system a volume gets, with and without the privilege to mount."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from borealis_local.node import disks
from borealis_local.node.disks import FileSystem, choose_file_system, prepare_disk

UNPRIVILEGED = """
import ctypes, os, sys, tempfile
from borealis_local.node.disks import Disk, mount_disks
if os.geteuid() == 0:
    os.setgid(65534)
    os.setuid(65534)
    ctypes.CDLL(None).prctl(4, 1)  # PR_SET_DUMPABLE, which setuid has cleared: /proc/self belongs to the user again
directory = tempfile.mkdtemp(dir=sys.argv[1])
try:
    mount_disks([Disk(directory=directory, size=16 << 20, file_system="tmpfs")])
except PermissionError:
    sys.exit(77)
disk = os.statvfs(directory)
print(disk.f_blocks * disk.f_frsize >> 20, os.access(directory, os.W_OK))
"""


@pytest.mark.long
def test_an_unprivileged_user_gets_a_tmpfs():
    with tempfile.TemporaryDirectory() as folder:
        Path(folder).chmod(0o777)
        done = subprocess.run([sys.executable, "-c", UNPRIVILEGED, folder], capture_output=True, text=True, check=False)
    if done.returncode == 77:
        pytest.skip("this machine forbids user namespaces")
    assert done.stdout.split() == ["16", "True"], done.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("trial", "reason"),
    [("import absent", "No module named 'absent'"), ("import os; os.kill(os.getpid(), 9)", "exited with status -9")],
)
def test_a_broken_trial_is_not_taken_for_a_missing_privilege(tmp_path, monkeypatch, trial, reason):
    can_mount = disks._can_mount.__wrapped__
    assert can_mount(FileSystem.TMPFS) in (True, False)
    (tmp_path / "trial.py").write_text(trial)
    monkeypatch.setattr(disks, "__file__", str(tmp_path / "trial.py"))
    with pytest.raises(OSError, match=reason):
        can_mount(FileSystem.TMPFS)


def test_a_large_volume_never_takes_memory(monkeypatch):
    monkeypatch.setattr(disks, "_can_mount", lambda file_system: file_system is FileSystem.TMPFS)
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    assert choose_file_system(memory // 32) is FileSystem.TMPFS
    assert choose_file_system(memory // 8) is None


def test_a_volume_above_the_free_space_is_a_directory(tmp_path, monkeypatch):
    monkeypatch.setattr(disks, "_can_mount", lambda _: True)
    assert prepare_disk(tmp_path, 1 << 60) is None
    assert not list(tmp_path.iterdir())


def test_no_mount_hides_the_files_of_an_earlier_start(tmp_path, monkeypatch):
    monkeypatch.setattr(disks, "_can_mount", lambda _: True)
    (tmp_path / "data").mkdir()
    assert prepare_disk(tmp_path, 16 << 20) is None
