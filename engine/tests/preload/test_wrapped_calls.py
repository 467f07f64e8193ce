"""The preloaded library under programs in C: every call that it wraps, those that it does not, and a killed agent."""

import asyncio
import errno
import os
import shutil
import signal
import subprocess
import sys
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

import pytest
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.instance.cache.fetching.map_layout import ANSWER, EXPECT, QUESTION
from borealis_engine.instance.cache.fetching.missing_pages import ALL, MissingPages, is_available
from borealis_engine.instance.cache.fetching.tracked_files import TrackedFiles
from borealis_engine.instance.cache.fetching.wrapped_calls import find_unwrapped_on_paths, read_symbols, require_wrapped
from borealis_engine.instance.directory.write_notes import WriteNotes
from borealis_engine.instance.images.testing import TOY
from borealis_engine.instance.preload import LIBRARY
from borealis_engine.service.host.errors import AttachFailed
from borealis_engine.volume.proto.pages import PAGE

from ..images.caches import build_with_sanitizers
from ..images.test_deferred_files import PATH_CALLS

pytestmark = [pytest.mark.skipif(not is_available(), reason="the preloaded library is not built"), pytest.mark.long]
FILES, PAGES, LOST = tuple("0123456"), 64, 63  # as in every_call.c
VALGRIND = ("valgrind", "--quiet", "--error-exitcode=9", "--leak-check=full")
READ = "import os; os.write(1, os.pread(os.open('0', os.O_RDONLY), 8192, 0))"


def compile_program(source: Path, folder: Path) -> Path:
    program = folder / source.stem
    subprocess.run(["cc", "-g", "-pthread", "-I", LIBRARY.parent, "-o", program, source], check=True)
    return program


@pytest.fixture(scope="module")
def driver(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return compile_program(Path(__file__).with_name("every_call.c"), tmp_path_factory.mktemp("driver"))


def lay_out(folder: Path, *, evicts: bool = False) -> TrackedFiles:
    files = TrackedFiles(MissingPages.create(folder, TOY, sockets=folder))
    files.map.head.evicts = evicts
    for name in FILES:
        (folder / name).write_bytes(bytes(PAGES * PAGE))
        files.track(name, is_absent=True)
    return files


async def answer(files: TrackedFiles, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Act as an agent that does not read ahead, lacks one page, and evicts what it can of the shared file."""
    shared = next(iter(files))
    with closing(writer), suppress(asyncio.IncompleteReadError, ConnectionError):
        while True:
            inode, page, _, kind, _ = QUESTION.unpack(await reader.readexactly(QUESTION.size))
            if page != LOST:
                with files.by_inode[inode].opened() as descriptor:
                    files.map.fill(inode, descriptor, [(page * PAGE, memoryview(bytes([page + 1]) * PAGE))])
            elif files.map.head.evicts:
                with shared.opened() as descriptor, suppress(OSError):  # a thread is slow
                    cold = ALL & ~files.map.take_used(shared.inode, 0)
                    files.map.evict([(shared.inode, descriptor, 0, cold)])
            if kind != EXPECT:
                writer.write(ANSWER.pack(errno.EIO if page == LOST else 0))


def test_every_call_on_files_that_postgresql_imports_is_wrapped(binaries: Binaries) -> None:
    assert {"pread", "pread64"} & read_symbols(Path(binaries.path("postgres")), imported=True)
    require_wrapped(binaries.path("postgres"))
    assert find_unwrapped_on_paths(binaries.path("postgres")) == []


def test_calls_that_are_not_wrapped_are_named(tmp_path: Path) -> None:
    source = tmp_path / "postgres.c"
    source.write_text("int pread(), preadv2(), unlinkat(); int main() { return pread() + preadv2() + unlinkat(); }")
    with pytest.raises(AttachFailed, match="imports preadv2, unlinkat, which"):
        require_wrapped(str(compile_program(source, tmp_path)))


def test_calls_that_would_miss_a_deferred_file_are_named(tmp_path: Path) -> None:
    source = tmp_path / "postgres.c"
    source.write_text("int access(), openat(), statx(); int main() { return access() + openat() + statx(); }")
    assert find_unwrapped_on_paths(str(compile_program(source, tmp_path))) == ["openat", "statx"]


def test_some_test_makes_every_call_that_is_wrapped(driver: Path) -> None:
    wrapped = {name for name in read_symbols(LIBRARY, imported=False) if not name.startswith("borealis_")}
    assert "pread" in wrapped
    assert wrapped <= read_symbols(driver, imported=True) | PATH_CALLS.keys()


@pytest.mark.parametrize("evicts", [False, True], ids=["pages stay", "pages go again"])
@pytest.mark.parametrize("under", ["nothing", "sanitizers", "valgrind"])
async def test_every_call_works_in_threads_and_forks(tmp_path: Path, driver: Path, under: str, evicts: bool) -> None:
    if under == "valgrind" and shutil.which("valgrind") is None:
        pytest.skip("valgrind is not here")
    files = lay_out(tmp_path, evicts=evicts)
    missing = files.map
    variables = {**os.environ, **missing.environment, **WriteNotes(tmp_path / "notes").environment}
    variables |= build_with_sanitizers(tmp_path) if under == "sanitizers" else {}
    command = [*(VALGRIND if under == "valgrind" else ()), str(driver)]
    async with await asyncio.start_unix_server(partial(answer, files), missing.page_socket):
        await asyncio.to_thread(subprocess.run, command, cwd=tmp_path, env=variables, check=True, timeout=120)


@pytest.mark.parametrize("step", ["asked", "claimed", "half written", "written", "present"])
def test_an_agent_that_is_killed_during_a_fill_leaves_an_error_or_the_whole_page(tmp_path: Path, step: str) -> None:
    """Later reads of a page that stays claimed wait until PostgreSQL ends, which it does with its agent."""
    missing = lay_out(tmp_path).map
    program = compile_program(Path(__file__).with_name("dying_agent.c"), tmp_path)
    before = missing.left
    variables = {**os.environ, **missing.environment}

    def read() -> subprocess.CompletedProcess[bytes]:
        command = [sys.executable, "-Sc", READ]
        return subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, check=False, timeout=60)

    with subprocess.Popen([program, step], cwd=tmp_path, stdout=subprocess.PIPE) as agent:
        assert agent.stdout is not None
        agent.stdout.readline()
        assert f"[Errno {errno.EIO}]" in read().stderr.decode()
    assert agent.returncode == -signal.SIGKILL
    assert before - missing.left == (1 if step == "present" else 0)
    if step == "present":
        assert read().stdout == b"\1" * PAGE
