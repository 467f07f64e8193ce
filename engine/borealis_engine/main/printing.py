"""Output of the `borealis-storage` commands: results on stdout, and errors on stderr."""

import os
import sys
from collections.abc import Iterable, Iterator

from borealis_engine.contract.text import escape


def print_lines(lines: Iterable[str]) -> None:
    """Print lines on stdout. A broken pipe, as with `| head`, does not change the exit status."""
    try:
        sys.stdout.writelines(f"{escape(line)}\n" for line in lines)
        sys.stdout.flush()
    except BrokenPipeError:
        # Otherwise the interpreter reports the broken pipe at its exit
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def complain(message: str) -> None:
    """Print a message of the program on stderr."""
    sys.stderr.write(f"borealis-storage: {escape(message)}\n")


def indent(lines: Iterable[str]) -> Iterator[str]:
    """Yield the lines indented by two spaces."""
    return (f"  {line}" for line in lines)
