"""Records which jobs have passed, and on which source tree, so that an interrupted run can continue."""

import json
import os
import subprocess
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from tools.ci import ROOT

STAMPS: Final = ROOT / ".stamps"  # it has a folder for each suite
RESULTS: Final = ("tools/ci/seconds.json", "e2e/reports")  # that a run itself may rewrite


def hash_tree(checkout: Path = ROOT) -> str:
    """Return git's hash of the working tree, with uncommitted and new files, and without RESULTS."""
    with tempfile.TemporaryDirectory() as scratch:
        environment = os.environ | {"GIT_INDEX_FILE": f"{scratch}/index"}
        excluded = [f":(exclude){path}" for path in RESULTS]
        subprocess.run(["git", "add", "--", ".", *excluded], cwd=checkout, env=environment, check=True)
        return subprocess.check_output(["git", "write-tree"], cwd=checkout, env=environment, text=True).strip()


class Journal:
    """The jobs that have passed in one folder of logs, as seen from one source tree."""

    def __init__(self, folder: Path, tree: str) -> None:
        self.folder = folder
        self._tree = tree
        self._entries = folder / "journal.jsonl"
        self._completion = folder / "complete"

    @property
    def is_complete(self) -> bool:
        """Whether every job has passed on this tree."""
        return self._completion.exists() and self._completion.read_text() == self._tree

    def list_passed(self, *, on_any_tree: bool = False) -> dict[str, float]:
        """Return the seconds of each job that has passed, by its name."""
        text = self._entries.read_text() if self._entries.exists() else ""
        entries = map(json.loads, text.splitlines())
        return {name: seconds for name, seconds, tree in entries if on_any_tree or tree == self._tree}

    def add_passed(self, name: str, seconds: float) -> None:
        """Record that a job has passed."""
        with self._entries.open("a") as entries:
            entries.write(json.dumps([name, round(seconds, 1), self._tree]) + "\n")

    def mark_if_complete(self, names: Iterable[str]) -> None:
        """Mark the run as complete if all of these jobs have passed on this tree."""
        if self.list_passed().keys() >= set(names):
            self._completion.write_text(self._tree)
