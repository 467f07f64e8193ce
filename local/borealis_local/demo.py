"""`make demo`: starts a local cluster, kills its writer under load, and undoes a DELETE without WHERE.

The output fits on one screen. On success, its last line is `demo: ok failover=<seconds> acked=<n> lost=0 readers=<n>`;
otherwise the exit status is nonzero. For MySQL, whose replicas could diverge, the line ends with `checksums=equal`.
`--keep` leaves the cluster running. `--regions 2` runs the switchover demo in `regions.demo` instead.
"""

import argparse
import json
import os
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import Any

import yaml
from borealis_engine.contract.engines import DEFAULT_ENGINE, ENGINES, MYSQL, EngineProfile
from borealis_engine.service.paths import exists
from borealis_manage.cli import output, status_view
from borealis_manage.errors import CommandError
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.kube.contexts import ENV_STATE
from borealis_manage.operations import access, clusters
from borealis_manage.operations.sql.endpoints import is_usable
from borealis_manage.operations.status.assembly import read_overviews
from borealis_manage.operations.waiting import DONE, Pending, Wait
from rich.text import Text

from borealis_local import checksums
from borealis_local.cli import assets
from borealis_local.connection import connect_to
from borealis_local.ledger.book import is_acked_after
from borealis_local.regions.demo import show_switchover
from borealis_local.sessions import DRIVER_ERRORS, ask
from borealis_local.state import State, default_directory

BEFORE_S = 3.0  # how long the workload runs before the writer is killed
AFTER_S = 3.0  # how long it continues after the first commit on the new writer
FAILOVER_LIMIT_S = 60.0
CLIENTS = 4
BORDERS = tuple("╭│├╰+|")  # each line of the zone diagram in `borealis status` starts with one of these
ORDERS = (
    "create table orders (id int primary key)",
    "insert into orders with recursive n (i) as (select 0 union all select i + 1 from n where i < 99) "
    "select 100 * a.i + b.i from n a, n b",
)
NEW_ORDERS = "insert into orders values (10000), (10001), (10002)"
COUNT = "select count(*) as n from orders"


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
        if keep:
            print(f"\nThe cluster keeps running. Run `export {ENV_STATE}={shlex.quote(_state())}`,")
            print("then `borealis sql`, `borealis console`, and at last `borealis local down --purge`.")
    except (DemoFailed, CommandError, *DRIVER_ERRORS) as failure:
        keep = False
        raise SystemExit(f"demo: failed: {failure}") from failure
    except KeyboardInterrupt:
        keep = False
        raise
    finally:
        if not keep:
            _borealis("local", "down", "--purge")
    print(f"\n{line}")


def _demo(engine: EngineProfile) -> str:
    with tempfile.TemporaryDirectory() as scratch:
        client = _start(engine, Path(scratch))
        book = Path(scratch, "ledger.jsonl")
        url = access.find_login(client, _await_whole(client), reader=False).uri
        _kill_under_load(client, url, book)
        _undo_delete(client, url)
        checked = _check_ledger(url, book)  # the undo must have kept every commit too
    cluster = _await_whole(client)
    line = f"demo: ok failover={checked['longest_gap']:.1f} acked={checked['acked']} lost=0"
    line += f" readers={cluster['status']['readers']}"
    return f"{line} {_compare(url, access.find_login(client, cluster, reader=True).uri)}" if engine is MYSQL else line


def _start(engine: EngineProfile, scratch: Path) -> ApiClient:
    """Start the engine's example cluster with backtracking enabled, and print the diagram of its zones."""
    _announce(f"1. Start a {engine.title} cluster with six copies in three zones", "borealis local up")
    manifest = yaml.safe_load((assets.directory("examples") / assets.FIRST_CLUSTERS[engine]).read_text())
    manifest["spec"].pop("engineVersion", None)  # the installed version may be another than the example's
    manifest["spec"]["backtrackWindow"] = 1
    (scratch / "cluster.yaml").write_text(yaml.safe_dump(manifest))
    with _working("starting"):
        if exists(Path(_state()).expanduser()):
            _borealis("local", "down", "--purge")  # remove any cluster left by an earlier demo with --keep
        _borealis("local", "up", "--file", str(scratch / "cluster.yaml"))
    client = connect_to(State(root=Path(_state()).expanduser()))
    canvas = status_view.Canvas.of(output.out)
    for line in status_view.render(status_view.draw(read_overviews(client)[0], canvas), canvas).split():
        if line.plain.startswith(BORDERS):
            output.out.print(line)
    return client


def _kill_under_load(client: ApiClient, url: str, book: Path) -> None:
    _announce(f"2. Kill the writer while {CLIENTS} clients commit", "borealis local kill writer")
    old = _await_whole(client)["status"]["writer"]
    words = ["borealis", "ledger", "run", "--url", url, "--book", str(book), "--clients", str(CLIENTS)]
    with (
        _working("committing"),
        subprocess.Popen(words, env=_environment(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as ledger,
    ):
        try:
            _await_commit(book, since=0.0)
            time.sleep(BEFORE_S)
            _borealis("local", "kill", "writer")
            _await_commit(book, since=time.time())
            time.sleep(AFTER_S)
        finally:
            ledger.terminate()
    cluster = _await_whole(client)
    checked = _check_ledger(url, book)
    old, new = (_shorten(pod, cluster) for pod in (old, cluster["status"]["writer"]))
    _report(f"{new} took over from {old}. Commits paused for {checked['longest_gap']:.1f} s.")
    _report(f"All {checked['acked']:,} acknowledged commits are on the new writer.")


def _undo_delete(client: ApiClient, url: str) -> None:
    _announce("3. Run DELETE without WHERE, take new orders, and undo only the mistake")
    name = _await_whole(client)["metadata"]["name"]
    for statement in ORDERS:
        ask(url, statement)
    [(rows,)] = ask(url, COUNT)
    for statement in ("delete from orders", NEW_ORDERS):
        ask(url, statement)
    [(new,)] = ask(url, COUNT)
    with _working("searching"):
        found = json.loads(_borealis("history", name, "--table", "orders", "-o", "json"))["incidents"]
    if len(found) != 1:
        raise DemoFailed(f"the history has {len(found)} incidents instead of the one that emptied the table")
    incident = found[0]["id"]
    _report(f"DELETE FROM orders is incident {incident}.", "borealis history")
    with _working("looking"):
        [seen] = json.loads(_borealis("sql", name, "--at", incident, "-c", COUNT, "-o", "json"))
    _report(f"Before it, the table still has {int(seen['n']):,} rows.", "borealis sql --at")
    with _working("undoing"):
        _borealis("undo", name, incident, "--yes")
    [(total,)] = ask(url, COUNT)
    if total != rows + new:
        raise DemoFailed(f"after the undo, the table has {total} rows instead of {rows} old and {new} new ones")
    _report(f"All {rows:,} are back, beside {new} new orders.", "borealis undo")


def _check_ledger(url: str, book: Path) -> dict[str, Any]:
    """Verify that every acknowledged row exists exactly once, and return the test workload's statistics."""
    return dict(json.loads(_borealis("ledger", "check", "--url", url, "--book", str(book), "--json")))


def _compare(writer: str, reader: str) -> str:
    """Raise DemoFailed unless all tables have the same checksums on the writer and on a reader."""
    if not checksums.await_replay(writer, reader, seconds=FAILOVER_LIMIT_S):
        raise DemoFailed(f"the reader endpoint led to no reader with all commits within {FAILOVER_LIMIT_S:.0f} s")
    if differing := checksums.list_differences(checksums.read_checksums(writer), checksums.read_checksums(reader)):
        raise DemoFailed(f"the reader differs from the writer: {'; '.join(differing)}")
    return "checksums=equal"


def _await_commit(book: Path, *, since: float) -> None:
    deadline = time.monotonic() + FAILOVER_LIMIT_S
    while time.monotonic() < deadline:
        if exists(book) and any(is_acked_after(line, since) for line in book.read_text().splitlines()):
            return
        time.sleep(0.1)
    raise DemoFailed(f"no commit was acknowledged for {FAILOVER_LIMIT_S:.0f} s")


def _await_whole(client: ApiClient) -> Object:
    """Wait until the cluster's writer and all of its readers are ready, and return the DBCluster."""
    return Wait(lambda _: None, FAILOVER_LIMIT_S, "the cluster is not available").until(
        lambda: clusters.select_cluster(client, client.namespace, ""),
        lambda cluster: DONE if is_usable(client, cluster) else Pending(clusters.progress(cluster)),
    )


def _shorten(pod: str, cluster: Object) -> str:
    """Return the short name of a pod's instance, such as `instance-1`, as `borealis status` shows it."""
    return pod.removeprefix(f"{cluster['metadata']['name']}-").rpartition("-")[0]


def _announce(step: str, command: str = "") -> None:
    output.out.print(Text.assemble("\n", (step, "bold"), (_align(command, step), "cyan")))


def _report(result: str, command: str = "") -> None:
    line = f"   {result}"
    output.out.print(Text.assemble(line, (_align(command, line), "cyan")))


def _align(command: str, line: str) -> str:
    """Pad `command` with spaces, so that it is right-aligned when printed after `line`."""
    return f"  {command}".rjust(status_view.WIDTH - 1 - len(line)) if command else ""


@contextmanager
def _working(doing: str) -> Iterator[None]:
    """Show a spinner during the block if the output is a terminal, and erase it afterwards."""
    with output.out.status(doing) if output.out.is_terminal else nullcontext():
        yield


def _borealis(*words: str) -> str:
    """Run a `borealis` command, and return its stdout. If it fails, raise DemoFailed with its output."""
    done = subprocess.run(["borealis", *words], env=_environment(), capture_output=True, text=True, check=False)
    if done.returncode:
        raise DemoFailed(
            f"`borealis {' '.join(words[:2])}` exited with status {done.returncode}:\n{done.stdout}{done.stderr}"
        )
    return done.stdout


def _environment() -> dict[str, str]:
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    return {**os.environ, "PATH": path, ENV_STATE: _state()}


def _state() -> str:
    """Return the demo's state directory. It is not local mode's default one, because the demo deletes it."""
    return os.environ.get(ENV_STATE) or _own_state()


def _own_state() -> str:
    return f"{default_directory({**os.environ, ENV_STATE: ''}, root=os.geteuid() == 0)}-demo"
