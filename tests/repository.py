"""The tracked files of the repository and their text, for the tests of its rules."""

import ast
import subprocess
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import yaml

ROOT = Path(__file__).resolve().parent.parent
BINARY = {".png", ".gz", ".zst", ".ico", ".jpg", ".wal", ".bin"}

Documented = ast.Module | ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef


@cache
def tracked() -> tuple[Path, ...]:
    """Return every tracked file that exists, relative to the root; skip the test outside a git checkout."""
    done = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        pytest.skip("not a git checkout: there are no tracked files")
    return tuple(path for name in done.stdout.split("\0") if name and (path := Path(name)) and (ROOT / path).is_file())


def texts(*suffixes: str) -> dict[Path, str]:
    """Return the text of the tracked files with one of these suffixes, or of all text files if none is given."""
    return {
        path: (ROOT / path).read_text(encoding="utf-8")
        for path in tracked()
        if path.suffix not in BINARY and (not suffixes or path.suffix in suffixes) and not (ROOT / path).is_symlink()
    }


@cache
def definitions() -> dict[Path, list[tuple[str, Documented]]]:
    """Return every module, class and function with its place; each file is parsed once for all rules."""
    return {
        path: [
            (f"{path}:{getattr(node, 'lineno', 1)}", node)
            for node in ast.walk(ast.parse(text))
            if isinstance(node, Documented)
        ]
        for path, text in texts(".py").items()
    }


def load_yaml(text: str) -> list[Any]:
    """Return the documents that are not empty. Without libyaml, the CRDs take a second each time."""
    return [document for document in yaml.load_all(text, getattr(yaml, "CSafeLoader", yaml.SafeLoader)) if document]


def load_crds() -> list[dict[str, Any]]:
    """Return the CustomResourceDefinitions in the order of their files."""
    return [crd for path in sorted((ROOT / "crds").glob("*.yaml")) for crd in load_yaml(path.read_text())]
