"""Refreshes a terminal view until Ctrl-C, and keeps retrying while the API server is unreachable."""

import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import Final

from rich.live import Live
from rich.text import Text

from borealis_manage.cli import output
from borealis_manage.cli.status_view import Canvas
from borealis_manage.errors import CommandError

EVERY_S: Final = 2.0


def can_redraw() -> bool:
    """Return whether stdout is a terminal that can show a view in place."""
    return output.out.is_terminal and not output.out.is_dumb_terminal


def poll[T](read: Callable[[], T]) -> Iterator[tuple[T, str]]:
    """Call `read` periodically, and yield its last successful result with the current error message, if any.

    Only an error from the first call is raised.
    """
    value = read()
    problem = ""
    at = datetime.now(UTC)
    while True:
        yield value, problem
        time.sleep(EVERY_S)
        try:
            value = read()
            problem = ""
            at = datetime.now(UTC)
        except CommandError as error:
            problem = f"Not updated since {at:%H:%M:%S} UTC, and trying again: {output.word(error)}"


def watch[T](read: Callable[[], T], render: Callable[[T], Text]) -> None:
    """Redraw the view on the terminal's alternate screen. On exit, print the last view on the normal screen."""
    readings = poll(read)
    value, problem = next(readings)
    try:
        with Live(console=output.out, screen=True, auto_refresh=False) as live:
            while True:
                live.update(_render_screen(render(value), problem), refresh=True)
                value, problem = next(readings)
    finally:
        output.out.print(render(value))
        if problem:
            output.note(problem)


def _render_screen(view: Text, problem: str) -> Text:
    """Return the view below a header with the time or the error. Truncate it, with a notice, to fit the terminal."""
    canvas = Canvas.of(output.out)
    console = output.out
    if problem:
        view = Text(view.plain, "dim")  # a stale view must not look healthy
    clock = f"{datetime.now(UTC):%H:%M:%S} UTC, every {EVERY_S:g} s; Ctrl-C ends"
    head = canvas.text(output.respell(problem), "bold red") if problem else Text(clock, "dim")
    lines = [*head.wrap(console, canvas.width), *view.split("\n", allow_blank=True)]
    if len(lines) > console.height:
        more = len(lines) - console.height + 1
        lines[console.height - 1 :] = [Text(f"{more} more lines: enlarge the window, or end with Ctrl-C", "dim")]
    return Text("\n").join(lines)
