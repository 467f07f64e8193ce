"""The manual's table of the gate has every feature of the README, and names only tests that the gate runs."""

import re
import subprocess
import sys

import pytest

from tests.repository import ROOT


def read_section(page, title):
    return (ROOT / page).read_text().split(f"\n## {title}\n")[1].partition("\n## ")[0]


def list_rows():
    lines = re.findall(r"(?m)^\|(.*)\|(.*)\|(.*)\|$", read_section("docs/develop/gate.md", "The features"))
    return [[cell.strip() for cell in line] for line in lines[2:]]


def list_tests(cell):
    return {(file, name) for name, file in re.findall(r"\[(test_\w+)\]\(\.\./\.\./(.+?)\)", cell)}


def collect(files, marks):
    command = [sys.executable, "-m", "pytest", "--collect-only", "-m", marks, *sorted(files)]
    return set(re.findall(r"(?m)^(\S+?)::(?:\w+::)?(test_\w+)", subprocess.check_output(command, cwd=ROOT, text=True)))


def test_every_feature_of_the_readme_has_a_row_with_a_test():
    promised = read_section("README.md", "Features")
    areas, features, tests = zip(*list_rows(), strict=True)
    assert re.findall(r"(?m)^- \W*([^]*:.]+)", promised) == list(filter(None, areas))
    assert set(re.findall(r"\(docs/(.+?)\)", promised)) <= set(re.findall(r"\(\.\./(.+?)\)", " ".join(features)))
    assert all(map(list_tests, tests))


@pytest.mark.long
@pytest.mark.core
def test_the_gate_runs_every_test_of_the_table():
    named = {test for _, _, cell in list_rows() for test in list_tests(cell)}
    files = {file for file, _ in named}
    on_kind = {file for file in files if file.startswith("e2e/")}
    assert named <= collect(on_kind, "core") | collect(files - on_kind, "core or tour or not long")
