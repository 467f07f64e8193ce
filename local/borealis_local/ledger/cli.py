"""`borealis ledger run|check`: write numbered rows under load, and audit them afterwards."""

import asyncio
import json
import signal
import sys
import time
import uuid
from collections.abc import Coroutine
from pathlib import Path
from typing import Annotated, Any, Final

import typer
from borealis_engine.contract.text import escape
from borealis_engine.service.paths import exists
from borealis_manage.cli.options import parse_seconds

from borealis_local.ledger import clients
from borealis_local.ledger.audit import Audit, audit
from borealis_local.ledger.book import Attempt, BookWriter, Outcome, Summary, read_book, summarise
from borealis_local.sessions import DRIVER_ERRORS

PATIENCE_S: Final = 30.0  # how long to wait until the endpoint answers

app = typer.Typer(
    no_args_is_help=True,
    help="""Verify that no acknowledged commit is lost.

    `run` writes numbered rows through an endpoint, and `check` looks for them afterwards.
    """,
)

Url = Annotated[
    str, typer.Option("--url", envvar="DATABASE_URL", help="Connection URI: postgresql://... or mysql://...")
]
Book = Annotated[Path, typer.Option("--book", help="File of outcomes, one JSON line for each commit.")]
Json = Annotated[bool, typer.Option("--json", help="Print one JSON object on stdout.")]


@app.command(epilog="Example: borealis ledger run --url $DATABASE_URL --book ledger.jsonl --seconds 30")
def run(
    url: Url,
    book: Book,
    clients_: Annotated[int, typer.Option("--clients", min=1, max=500, help="Connections.")] = 4,
    seconds: Annotated[
        float, typer.Option(parser=parse_seconds, metavar="DURATION", help="Duration; 0 runs until SIGTERM or Ctrl-C.")
    ] = 0,
    deadline: Annotated[float, typer.Option(parser=parse_seconds, metavar="DURATION", help="Of one commit.")] = 5,
    rate: Annotated[
        int, typer.Option(min=0, help="Maximum commits per second over all connections; 0 means no limit.")
    ] = 0,
    json_: Json = False,
) -> None:
    """Insert rows, and record the outcome of each commit in the --book file.

    The command runs until SIGTERM or Ctrl-C, or until --seconds have passed.
    """
    if exists(book):
        raise typer.BadParameter(f"{book} exists: name a new file, or remove it", param_hint="--book")
    _run_or_exit(_run(url, book, clients_, seconds, deadline, clients_ / rate if rate else 0))
    _, entries = _read(book)
    _print_summary(summarise(entries), json_=json_)


@app.command(epilog="Example: borealis ledger check --url $DATABASE_URL --book ledger.jsonl")
def check(url: Url, book: Book, json_: Json = False) -> None:
    """Verify that every acknowledged row exists exactly once.

    The exit status is 1 if the check fails.
    """
    run_id, entries = _read(book)
    result = audit(entries, _run_or_exit(clients.read_ids(url, run_id, patience=PATIENCE_S)))
    _print_audit(summarise(entries), result, json_=json_)
    if not result.ok:
        raise typer.Exit(1)


def _read(book: Path) -> tuple[str, list[Attempt]]:
    try:
        return read_book(book)
    except (OSError, ValueError) as error:
        raise typer.BadParameter(str(error), param_hint="--book") from error


def _run_or_exit[T](work: Coroutine[Any, Any, T]) -> T:
    """Run `work` and return its result; exit with status 2 and one line if the database cannot be reached."""
    try:
        return asyncio.run(work)
    except DRIVER_ERRORS as error:
        typer.echo(f"borealis ledger: {escape(str(error).strip())}", err=True)
        raise typer.Exit(2) from error


async def _run(url: str, book: Path, count: int, seconds: float, deadline: float, interval: float) -> None:
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    await clients.prepare(url, patience=PATIENCE_S)
    run_id = uuid.uuid4().hex
    seen = {outcome: 0 for outcome in Outcome}
    writer = BookWriter(book, run_id)

    def write(entry: Attempt) -> None:
        seen[entry.outcome] += 1
        writer.write(entry)

    try:
        async with asyncio.TaskGroup() as tasks:
            for first in range(count):
                client = clients.LedgerClient(
                    url=url, run=run_id, first=first, step=count, deadline=deadline, write=write, interval=interval
                )
                tasks.create_task(client.work(stop))
            await _progress(stop, seen, seconds)
    finally:
        writer.close()


async def _progress(stop: asyncio.Event, seen: dict[Outcome, int], seconds: float) -> None:
    end = time.monotonic() + seconds if seconds else float("inf")
    stopped = asyncio.ensure_future(stop.wait())
    while not stop.is_set():
        left = end - time.monotonic()
        await asyncio.wait({stopped}, timeout=max(0.0, min(2.0, left)))
        print(" ".join(f"{outcome.value}={count}" for outcome, count in seen.items()), file=sys.stderr)  # noqa: T201
        if time.monotonic() >= end:
            stop.set()


def _print_summary(summary: Summary, *, json_: bool) -> None:
    figures = {
        "acked": summary.acked,
        "unknown": summary.unknown,
        "refused": summary.refused,
        "longest_gap": round(summary.longest_gap, 3),
    }
    if json_:
        typer.echo(json.dumps({**figures, "errors": dict(summary.errors)}))
        return
    typer.echo(" ".join(f"{key}={value}" for key, value in figures.items()))
    for error, count in summary.errors:
        typer.echo(f"  {count} x {escape(error)}")


def _print_audit(summary: Summary, result: Audit, *, json_: bool) -> None:
    figures = {
        "acked": summary.acked,
        "lost": len(result.lost),
        "doubled": len(result.doubled),
        "risen": len(result.risen),
        "unknown_present": len(result.unknown_present),
        "unknown_absent": len(result.unknown_absent),
        "longest_gap": round(summary.longest_gap, 3),
    }
    if json_:
        ids = {
            name: list(getattr(result, name))
            for name in ("lost", "doubled", "risen", "unknown_present", "unknown_absent")
        }
        typer.echo(json.dumps({**figures, "ids": ids}))
        return
    typer.echo(" ".join(f"{key}={value}" for key, value in figures.items()))
    for name in ("lost", "doubled", "risen", "unknown_present", "unknown_absent"):
        if getattr(result, name):
            typer.echo(f"  {name}: {', '.join(map(str, getattr(result, name)))}")
