"""Output of the commands: live on a terminal, plain lines in a pipe, errors on stderr.

All output passes through `_literal`, so no text is interpreted as markup, an emoji or a terminal control sequence.
"""

import json
import re
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

import typer
import yaml
from borealis_engine.contract.text import escape, escape_line
from rich.console import Console
from rich.table import Column, Table
from rich.text import Text

from borealis_manage.cli.progress_lines import ProgressLines
from borealis_manage.errors import CommandError, NotFound
from borealis_manage.kube.scalars import TAG, needs_quotes
from borealis_manage.phrases import Argument, Phrase, Reference, render_phrase
from borealis_manage.progress import Progress

out = Console(highlight=False, soft_wrap=True)
err = Console(stderr=True, highlight=False, soft_wrap=True)
_COMMAND = re.compile(r"(?:(?<=`)|(?<=[$<]\()|(?<=  )|(?<=Example: ))borealis(?= [a-z])")


def program_name() -> str:
    """Return the name under which the program was invoked: `borealis` or `kubectl borealis`."""
    return "kubectl borealis" if Path(sys.argv[0]).name.startswith("kubectl") else "borealis"


def respell(text: str) -> str:
    """Replace `borealis` with `program_name()` in the commands in `text`: in backquotes, in `$(...)` or indented."""
    return _COMMAND.sub(program_name(), text)


def spell(reference: Reference, flags: str = "") -> str:
    """Return the command-line syntax for an option or operation that a message mentions.

    An option becomes `--name value`. An operation becomes a `borealis` command in backquotes, with `flags` appended.
    """
    if isinstance(reference, Argument):
        return f"--{reference.name} {reference.value}".rstrip()
    words = (program_name(), reference.name, reference.subject, word((reference.argument,)), flags)
    return f"`{' '.join(filter(None, words))}`"


def word(text: Phrase | CommandError, flags: str = "") -> str:
    """Format a message or error for the terminal, writing the options and operations that it mentions in CLI syntax.

    `flags` is appended to each command that the message suggests.
    """
    spelling = partial(spell, flags=flags)
    return text.describe(spelling) if isinstance(text, CommandError) else render_phrase(text, spelling)


def _literal(text: str) -> Text:
    return Text(escape(text))


def say(text: str) -> None:
    """Print one line to stdout."""
    out.print(_literal(respell(text)))


def note(text: Phrase | CommandError) -> None:
    """Print one line to stderr, where it does not disturb a script that reads the output."""
    err.print(_literal(respell(word(text))))


def pass_on(text: str) -> None:
    """Print text such as a log to stdout, preserving its tabs and newlines."""
    typer.echo(escape(text), nl=False)


def is_interactive() -> bool:
    """Return whether stdin and stderr are terminals, so that the user can be prompted."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def confirm(question: str) -> None:
    """Prompt for confirmation. Raise CommandError if the answer is not yes, or if there is no terminal."""
    if not is_interactive():
        raise CommandError("nothing was changed, because there is no terminal to ask on: add --yes")
    err.print(_literal(f"{question} [y/N] "), end="")
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise CommandError("nothing was changed; --yes skips the confirmation")


@contextmanager
def progress(first: str, *, aside: bool = False) -> Iterator[Progress]:
    """Show progress until the block ends: one line that changes on a terminal, a line for each step in a pipe.

    `first` is the initial message. With `aside`, progress goes to stderr, so that stdout has only the result.
    """
    console = err if aside else out
    if console.is_terminal and not console.is_dumb_terminal:
        with console.status(_literal(first)) as status:
            yield lambda phrase: status.update(_literal(word(phrase)))
        return
    began = time.monotonic()
    lines = ProgressLines()

    def print_step(phrase: Phrase) -> None:
        text = word(phrase)
        seconds = time.monotonic() - began
        if lines.admit(text, seconds):
            console.print(_literal(f"[{seconds:5.1f}s] {text}"))

    print_step(first)
    yield print_step


@contextmanager
def awaiting(first: str, *, aside: bool = True, undo: str = "") -> Iterator[Progress]:
    """Show progress while the block waits for the operator to carry out a request.

    `first` is the initial message. With `aside`, progress goes to stderr. On Ctrl-C, tell the user that the request is
    still in effect, and that the command `undo` withdraws it.
    """
    try:
        with progress(first, aside=aside) as shown:
            yield shown
    except KeyboardInterrupt:
        way_back = f"; `{undo}` withdraws it" if undo else ""
        note(f"interrupted: the request remains, and the operator continues with it{way_back}")
        raise


@contextmanager
def errors_to_stderr(kind: type[CommandError] = CommandError, *, status: int = 1, flags: str = "") -> Iterator[None]:
    """Print an error of type `kind` on stderr, and exit with `status`. Append `flags` to any command it suggests."""
    try:
        yield
    except kind as error:
        note(f"{program_name()}: {word(error, flags)}")
        raise typer.Exit(status) from error


@contextmanager
def unless_missing(*, ignore: bool) -> Iterator[None]:
    """If `ignore` is set, print a NotFound error from the block as a notice instead of raising it."""
    try:
        yield
    except NotFound as error:
        if not ignore:
            raise
        note(error)


class _Dumper(yaml.SafeDumper):
    """A YAML dumper that also quotes strings that Kubernetes reads as a Boolean or number, such as `y` or `1e3`."""

    def represent_scalar(self, tag: str, value: Any, style: str | None = None) -> yaml.ScalarNode:
        return super().represent_scalar(tag, value, '"' if tag == f"{TAG}str" and needs_quotes(value) else style)


def show(obj: Mapping[str, Any] | Sequence[Any], form: str) -> None:
    """Print an object as JSON or YAML. Raise CommandError for any other format."""
    if form == "json":
        text = json.dumps(obj, indent=2)
    elif form == "yaml":
        text = yaml.dump(obj, Dumper=_Dumper, sort_keys=False).removesuffix("\n")
    else:
        raise CommandError(f"unknown output {form!r}: use json, yaml, name or wide")
    pass_on(f"{text}\n")


def show_list(items: Sequence[Mapping[str, Any]], form: str) -> None:
    """Print objects as the List that kubectl prints."""
    show({"apiVersion": "v1", "kind": "List", "items": list(items)}, form)


def render_age(timestamp: str) -> str:
    """Format the time since a Kubernetes timestamp, such as `90m` or `3d`.

    Minutes are used from 2 minutes, hours from 2 hours, and days from 2 days.
    """
    seconds = max(0, int(time.time() - datetime.fromisoformat(timestamp).timestamp()))
    unit, size = next((each for each in (("d", 86400), ("h", 3600), ("m", 60)) if seconds >= 2 * each[1]), ("s", 1))
    return f"{seconds // size}{unit}"


def show_table(table: Mapping[str, Any], *, wide: bool) -> None:
    """Print a server-side table as kubectl does; columns of low priority only if `wide`."""
    columns = table["columnDefinitions"]
    kept = [i for i, c in enumerate(columns) if wide or not c.get("priority")]
    header = [columns[i]["name"].upper() for i in kept]
    rows = [["" if r["cells"][i] is None else str(r["cells"][i]) for i in kept] for r in table["rows"]]
    show_columns(header, rows)


def show_columns(header: Sequence[str], rows: Sequence[Sequence[str]], *, verbatim: bool = False) -> None:
    """Print rows in aligned columns below a header.

    On a terminal, the table is styled and fitted to the width, unless `verbatim` requires the cells to stay unchanged.
    """
    header, *rows = ([escape_line(cell) for cell in row] for row in (header, *rows))
    if out.is_terminal and not verbatim:
        shown = Table(*(Column(_literal(name)) for name in header), box=None, pad_edge=False, header_style="bold")
        for row in rows:
            shown.add_row(*map(_literal, row))
        out.print(shown)
        return
    widths = [max(len(r[i]) for r in [header, *rows]) for i in range(len(header))]
    for row in [header, *rows]:
        out.print(_literal("   ".join(c.ljust(w) for c, w in zip(row, widths, strict=True)).rstrip()))
