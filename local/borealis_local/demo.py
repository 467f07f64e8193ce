"""`make demo`: start a local cluster, kill its writer under load, and show each command of the way.

The last line of stdout is `demo: ok failover=<seconds> acked=<n> lost=0 readers=<n>`; after anything else the exit
status is not 0. For MySQL, whose readers repeat the writer's work, the line ends with `checksums=equal`. With `--keep`
the cluster goes on running afterwards. With `--regions 2` the demo is that of `regions.demo`.
"""

import argparse
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from borealis_engine.contract.engines import DEFAULT_ENGINE, ENGINES, MYSQL, EngineProfile
from borealis_engine.postgres.binaries import find_binaries
from borealis_manage.kube.contexts import ENV_STATE

from borealis_local import checksums
from borealis_local.ledger.book import is_acked_after
from borealis_local.regions.demo import show_switchover
from borealis_local.sessions import DRIVER_ERRORS
from borealis_local.state import State, default_directory

BEFORE_S = 3.0  # load before the kill
AFTER_S = 3.0  # load after the first commit that follows
FAILOVER_LIMIT_S = 60.0
ORDERS = (
    "create table orders (id serial primary key, item char(36) not null, placed timestamp(6) default now(6))",
    "insert into orders (item) with recursive n (i) as (select 1 union all select i + 1 from n where i < 100) "
    "select uuid() from n a, n b",
    "select count(*) as orders, version() from orders",
)


class DemoFailed(Exception):
    """A step of the demo failed; the message says which."""


def main() -> None:
    """Run the demo; exit status 1 if a step failed."""
    parser = argparse.ArgumentParser(prog="make demo", description=__doc__)
    parser.add_argument("--keep", action="store_true", help="leave the cluster running and say how to connect")
    parser.add_argument("--engine", choices=ENGINES, default=DEFAULT_ENGINE.name)
    parser.add_argument("--regions", type=int, choices=(1, 2), default=1, help="2: move the writer to another region")
    given = parser.parse_args()
    keep = given.keep
    if given.regions == 2:
        if keep:
            parser.error("--keep needs one region: the link between two ends with the demo")
        raise SystemExit(show_switchover(ENGINES[given.engine]))
    if _state() != _own_state() and State(root=Path(_state()).expanduser()).exists():
        raise SystemExit(f"demo: {ENV_STATE} names a state that the demo would delete: unset it, or name a new folder")
    try:
        line = _demo(ENGINES[given.engine])
    except DemoFailed as failure:
        print(f"demo: failed: {failure}", file=sys.stderr)
        line = ""
    if keep and line:
        _run("borealis", "local", "status")
        print(f"\nThe cluster keeps running. First: export {ENV_STATE}={shlex.quote(_state())}")
        print("then `borealis local sql` connects, and `borealis local down --purge` removes it all.")
    else:
        _run("borealis", "local", "down", "--purge", check=False)
    if not line:
        raise SystemExit(1)
    print(line)


def _demo(engine: EngineProfile) -> str:
    _run("borealis", "local", "up", *(("--engine", engine.name) if engine is MYSQL else ()))
    _run("borealis", "local", "status")
    url = _output("borealis", "local", "uri")
    if engine is MYSQL:
        _run("borealis", "local", "sql", "--", "--table", "--execute", "; ".join(ORDERS))
    else:
        _pgbench(url)
    with tempfile.TemporaryDirectory() as scratch:
        book = Path(scratch, "ledger.jsonl")
        _load_and_kill(url, book)
        checked = json.loads(_output("borealis", "ledger", "check", "--url", url, "--book", str(book), "--json"))
    readers = _await_readers()
    _run("borealis", "local", "status")
    if checked["lost"] or checked["doubled"]:
        raise DemoFailed(f"the ledger found {checked['lost']} lost and {checked['doubled']} doubled rows")
    line = f"demo: ok failover={checked['longest_gap']:.1f} acked={checked['acked']} lost=0 readers={readers}"
    return f"{line} {_compare(url)}" if engine is MYSQL else line


def _compare(writer: str) -> str:
    """Show the checksums of all tables on the writer and on a reader; DemoFailed unless they are equal."""
    reader = _output("borealis", "local", "uri", "--reader")
    try:
        if not checksums.await_replay(writer, reader, seconds=FAILOVER_LIMIT_S):
            raise DemoFailed(f"the reader endpoint led to no reader with all commits within {FAILOVER_LIMIT_S:.0f} s")
        expected, found = checksums.read_checksums(writer), checksums.read_checksums(reader)
    except DRIVER_ERRORS as error:
        raise DemoFailed(f"the tables could not be compared: {error}") from error
    print(f"\n{'CHECKSUM TABLE':24}{'WRITER':>12}{'READER':>12}")
    for table, checksum in expected.items():
        print(f"{table:24}{checksum!s:>12}{found.get(table)!s:>12}")
    if differing := checksums.list_differences(expected, found):
        raise DemoFailed(f"the reader differs from the writer: {'; '.join(differing)}")
    return "checksums=equal"


def _pgbench(url: str) -> None:
    pgbench = find_binaries(os.environ).path("pgbench")
    _run(pgbench, "--initialize", "--quiet", "--scale", "1", url)
    _run(pgbench, "--client", "4", "--time", "5", "--progress", "1", url)


def _load_and_kill(url: str, book: Path) -> None:
    ledger = _start("borealis", "ledger", "run", "--url", url, "--book", str(book), "--clients", "4")
    try:
        _await_commit(book, since=0.0)
        time.sleep(BEFORE_S)
        killed = time.time()
        _run("borealis", "local", "kill", "writer")
        _await_commit(book, since=killed + 0.2)
        time.sleep(AFTER_S)
    finally:
        ledger.terminate()
        ledger.wait(timeout=30)


def _await_commit(book: Path, *, since: float) -> None:
    deadline = time.monotonic() + FAILOVER_LIMIT_S
    while time.monotonic() < deadline:
        if book.exists() and any(is_acked_after(line, since) for line in book.read_text().splitlines()):
            return
        time.sleep(0.1)
    raise DemoFailed(f"no commit was acknowledged for {FAILOVER_LIMIT_S:.0f} s")


def _await_readers() -> int:
    deadline = time.monotonic() + FAILOVER_LIMIT_S
    while time.monotonic() < deadline:
        [cluster] = json.loads(_output("borealis", "local", "get", "dbcluster", "-o", "json", quiet=True))["items"]
        if (ready := cluster["status"].get("readers", 0)) >= cluster["spec"]["readers"]:
            return int(ready)
        time.sleep(0.5)
    raise DemoFailed(f"the readers were not ready again within {FAILOVER_LIMIT_S:.0f} s")


def _environment() -> dict[str, str]:
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    return {**os.environ, "PATH": path, ENV_STATE: _state()}


def _state() -> str:
    """Return a state directory for the demo alone, because the demo deletes it at the end."""
    return os.environ.get(ENV_STATE) or _own_state()


def _own_state() -> str:
    return f"{default_directory({**os.environ, ENV_STATE: ''}, root=os.geteuid() == 0)}-demo"


def _show(command: tuple[str, ...]) -> None:
    words = [Path(command[0]).name, *(_without_password(word) for word in command[1:])]
    print(f"\n$ {shlex.join(words)}", flush=True)


def _without_password(word: str) -> str:
    return re.sub(r"(://[^:/@]+):[^@]+@", r"\1:***@", word)


def _run(*command: str, check: bool = True) -> None:
    _show(command)
    done = subprocess.run(command, env=_environment(), check=False)
    if check and done.returncode:
        raise DemoFailed(f"{Path(command[0]).name} ended with exit code {done.returncode}")


def _output(*command: str, quiet: bool = False) -> str:
    if not quiet:
        _show(command)
    done = subprocess.run(command, env=_environment(), check=False, stdout=subprocess.PIPE, text=True)
    if done.returncode and not done.stdout:
        raise DemoFailed(f"{Path(command[0]).name} ended with exit code {done.returncode}")
    return done.stdout.strip()


def _start(*command: str) -> "subprocess.Popen[bytes]":
    _show(command)
    return subprocess.Popen(command, env=_environment(), stdout=subprocess.DEVNULL)


if __name__ == "__main__":
    main()
