"""Programs that long tests need. `tools/prepare NAME` installs each into `.programs/NAME`."""

import os
from pathlib import Path
from typing import Final

import pytest

PROGRAMS: Final = Path(__file__).parents[3] / ".programs"


def find_programs(name: str) -> Path:
    """Return the bin folder of a program such as `seaweedfs`.

    If the folder is missing, the test is skipped with the remedy. With CI=true it fails, since CI skips nothing.
    """
    folder = PROGRAMS / name / "bin"
    _require(folder, name)
    return folder


def require_pgaudit(program: str) -> None:
    """Skip or fail as `find_programs` does, unless the PostgreSQL with this server program has pgaudit."""
    _require(Path(program).resolve().parents[1] / "lib" / "pgaudit.so", "postgres")


def _require(path: Path, name: str) -> None:
    if not path.exists():
        remedy = f"{path} is missing: run `tools/prepare {name}`"
        if os.environ.get("CI") == "true":
            pytest.fail(remedy, pytrace=False)
        pytest.skip(remedy)
