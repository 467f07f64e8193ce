"""Renders the layout of the source from the first line of each package's docstring, and from the import contracts."""

import ast
import tomllib
from collections.abc import Iterator
from pathlib import Path

from tools.markdown_blocks import join_paragraphs, render_table
from tools.reference import ROOT


def list_distributed() -> list[Path]:
    """Return the folders of the top-level packages of the wheel."""
    wheel = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["hatch"]["build"]["targets"]["wheel"]
    return [ROOT / package for package in wheel["packages"]]


def render_contracts() -> str:
    """Return the list of the import contracts, by their names."""
    contracts = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["importlinter"]["contracts"]
    return "\n".join(f"- {contract['name']}" for contract in contracts)


def render_packages() -> str:
    """Return a section for each top-level package, with a row for each package in it."""
    return join_paragraphs(text for top in list_distributed() for text in _render_package(top))


def _render_package(top: Path) -> Iterator[str]:
    yield f"## {top.relative_to(ROOT)}"
    yield _read_summary(top / "__init__.py")
    folders = sorted(marker.parent for marker in top.glob("*/**/__init__.py"))
    rows = ((f"`{folder.relative_to(top)}`", _read_summary(folder / "__init__.py")) for folder in folders)
    yield render_table(("package", "its job"), rows)


def _read_summary(path: Path) -> str:
    """Return the first paragraph of a module's docstring; empty if it has none."""
    docstring = ast.get_docstring(ast.parse(path.read_text(encoding="utf-8"))) or ""
    return " ".join(docstring.partition("\n\n")[0].split())
