"""Adds asynchronous subcommands, such as `borealis-storage image ls`, to an argument parser."""

import argparse
from collections.abc import Callable, Coroutine
from typing import Any

import uvloop

type Commands = argparse._SubParsersAction[argparse.ArgumentParser]
type Run = Callable[[argparse.Namespace], Coroutine[Any, Any, int]]


def add_command(
    commands: Commands, name: str, title: str, run: Run | None = None, *, notes: str
) -> argparse.ArgumentParser:
    """Add a subcommand to an argument parser, with `notes` at the end of its help.

    `run` executes the subcommand and returns the exit status. Without `run`, the subcommand only groups others.
    """
    style = argparse.RawDescriptionHelpFormatter
    text = f"{title[0].upper()}{title[1:]}."
    parser = commands.add_parser(name, help=title, description=text, epilog=notes, formatter_class=style)
    if run:
        parser.set_defaults(work=lambda given: uvloop.run(run(given)))
    return parser
