"""Searches the pod logs of a soak test for published page images, crashes, corruption and unexpected errors."""

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

ALARMS: Final = ("differs from its directory", "PANIC:", "Assertion failure", "mysqld got signal")
TRACE: Final = 600  # characters of a stack trace that are shown
_MADE: Final = re.compile(r"published image (\w+): .* changed")
_ATTACHED: Final = re.compile(r"attached in .* from image (\w+)")


def read_lines(state: Path, pod: str = "*") -> Iterator[Mapping[str, str]]:
    """Yield the parsed log lines of one pod or of all pods. Skip partial lines left by a killed process."""
    for log in sorted((state / "logs").glob(f"default_{pod}/*.log")):
        for line in log.read_text(errors="replace").splitlines():
            with suppress(ValueError):
                yield {"message": "", **json.loads(line)}  # the result of a job has no message


def find_alarms(state: Path) -> set[str]:
    """Return the log messages that report a server panic, a crash, or a page image that differs from its source."""
    lines = (line for line in read_lines(state) if any(alarm in line["message"] for alarm in ALARMS))
    return {f"{line['node']}: {line['message']}" for line in lines}


def find_surprises(state: Path) -> set[str]:
    """Return the errors that the programs did not expect, with the end of their stack traces."""
    return {
        f"{line['node']}: {line['message']} {line['trace'][-TRACE:]}" for line in read_lines(state) if "trace" in line
    }


def find_made(state: Path) -> set[str]:
    """Return the names of the page images that materializers have published."""
    return set(_find(_MADE, state, "*-materializer-*"))


def find_attached(state: Path, pod: str = "*") -> list[str]:
    """Return the names of the page images from which instances started, according to the logs.

    The volume's initial page image has the name "0".
    """
    return list(_find(_ATTACHED, state, pod))


def _find(pattern: re.Pattern[str], state: Path, pod: str) -> Iterator[str]:
    return (found[1] for line in read_lines(state, pod) if (found := pattern.match(line["message"])))
