"""An engine's library in front of the common one passes calls on, and neither runs with a table of another layout."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from borealis_engine.engines.mysql import preload as mysql
from borealis_engine.engines.postgres import preload as postgres
from borealis_engine.instance import preload
from borealis_engine.instance.cache.fetching import missing_pages
from borealis_engine.service.host import shared_lease

pytestmark = pytest.mark.parametrize("library", [postgres.LIBRARY, mysql.LIBRARY], ids=["postgres", "mysql"])
CALLS = """
import ctypes, os, socket
libc, long, file = ctypes.CDLL(None), ctypes.c_long, os.open("file", os.O_RDWR | os.O_CREAT)
assert libc.fallocate64(file, 0, long(0), long(8)) == libc.posix_fallocate64(file, long(0), long(9)) == 0
os.write(file, b"a")
os.writev(file, [b"b"])
libc.pwrite(file, b"c", long(1), long(2))
libc.pwrite64(file, b"d", long(1), long(3))
libc.pwritev(file, (ctypes.c_char_p * 2)(b"e", 1), 1, long(4))
libc.pwritev64(file, (ctypes.c_char_p * 2)(b"f", 1), 1, long(5))
os.ftruncate(file, 6)
os.fsync(file)
near, far = socket.socketpair()
near.send(os.pread(file, 9, 0))
near.sendmsg([b"g"])
os.writev(2, [far.recv(9)])
"""


def run(library: Path, folder: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "LD_PRELOAD": f"{library} {preload.LIBRARY}", **variables}
    command = [sys.executable, "-Sc", CALLS]
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)


def test_each_wrapped_write_arrives(library: Path, tmp_path: Path) -> None:
    done = run(library, tmp_path)
    assert (done.returncode, done.stderr) == (0, "abcdefg")


@pytest.mark.parametrize("variable", [shared_lease.VARIABLE, missing_pages.VARIABLE])
def test_a_table_of_another_layout_ends_the_process(library: Path, tmp_path: Path, variable: str) -> None:
    (tmp_path / "table").write_bytes(bytes(4096))
    done = run(library, tmp_path, **{variable: "table"})
    assert done.returncode == -signal.SIGABRT
    assert "a table has another layout" in done.stderr
