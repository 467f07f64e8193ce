"""A program that was written against a release keeps working: no public name goes, and each one is on the list."""

import subprocess

import pytest

from tests.public_names import LIST, find_names, read_list
from tests.releases import LAST, ROOT


@pytest.fixture(scope="module")
def offered() -> set[str]:
    return find_names()


def test_no_public_name_has_gone(offered: set[str]) -> None:
    gone = sorted(read_list() - offered)
    assert not gone, f"a release has offered these; bring them back, and mark them as deprecated: {gone}"


def test_every_public_name_is_on_the_list(offered: set[str]) -> None:
    new = sorted(offered - read_list())
    assert not new, f"run `.venv/bin/python -m tests.public_names`, which adds these for good: {new}"


@pytest.mark.long  # a shallow clone lacks the commit
def test_the_list_has_every_name_of_the_last_release() -> None:
    shown = subprocess.check_output(["git", "show", f"{LAST}:{LIST.relative_to(ROOT)}"], cwd=ROOT, text=True)
    assert sorted(set(shown.splitlines()) - read_list()) == []
