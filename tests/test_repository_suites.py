"""What the targets of make run, what they need, and what the linter and the type checker see."""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from borealis_engine.testing import programs

from tests import suites
from tests.repository import ROOT, tracked


def commands(target, *variables):
    """Return what make would run for a target."""
    environment = {key: value for key, value in os.environ.items() if not key.startswith("MAKE")}
    return subprocess.check_output(["make", "--dry-run", target, *variables], cwd=ROOT, env=environment, text=True)


def test_test_and_test_long_divide_all_tests_between_them():
    selections = [re.findall(r'bin/pytest .*-m "([^"]*)"', commands(target)) for target in ("test", "test-long")]
    assert selections == [["not long"], ["long and not tour", "not mysql", "mysql"]]  # the last two are the tours


@pytest.mark.parametrize("target", ["test-long", "test-files", "soak"])
def test_the_long_suites_run_on_the_major_version_of_the_image(target):
    (major,) = re.findall(r"PG_MAJOR=(\d+)", commands("images"))
    assert f'/.programs/postgresql-{major}/bin" ' in commands(target, "PG_BIN=")


def test_test_long_goes_on_with_the_schedule_after_the_last_of_test():
    seeds = [re.findall(r"--first (\d+) --seeds (\d+)", commands(target)) for target in ("test", "test-long")]
    assert seeds == [[("0", "100")], [("100", "1900" if suites.FULL else "400")]]


@pytest.mark.parametrize(
    ("target", "needs"), [("demo", False), ("test", False), ("images", False), ("test-long", True)]
)
def test_only_long_tests_need_micromamba(target, needs):
    assert bool(re.search("tools/prepare (seaweedfs|postgresql-)", commands(target))) is needs


@pytest.mark.slow
@pytest.mark.parametrize(("sample", "outside"), [("", "024"), ("7", "013")])
def test_the_cases_outside_a_sample_are_long(tmp_path, monkeypatch, sample, outside):
    monkeypatch.setenv("SAMPLE", sample)
    (tmp_path / "test_it.py").write_text(
        "import pytest\n@pytest.mark.sampled(2)\n"
        "@pytest.mark.parametrize('n', [pytest.param(0, marks=pytest.mark.mysql), 1, 2, 3, 4])\n"
        "def test_it(n): pass\n"
    )
    options = ["--disable-plugin-autoload", "-p", "tests.suites", "--collect-only", "-q", "-m", "long", tmp_path]
    listed = subprocess.check_output([sys.executable, "-m", "pytest", *options], cwd=ROOT, text=True)
    assert re.findall(r"test_it\[(\d)", listed) == list(outside)


def test_the_linter_sees_all_code():
    listed = subprocess.check_output([sys.executable, "-m", "ruff", "check", "--show-files"], cwd=ROOT, text=True)
    assert {ROOT / path for path in tracked() if path.suffix == ".py"} <= set(map(Path, listed.splitlines()))


def test_the_type_checker_sees_all_but_tests():
    checked = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["mypy"]["files"]
    code = [path for path in tracked() if path.suffix == ".py" and not {"tests", "e2e", "conftest.py"} & {*path.parts}]
    assert [path for path in code if not any(map(path.is_relative_to, checked))] == []


@pytest.mark.parametrize(("ci", "outcome"), [("", pytest.skip.Exception), ("true", pytest.fail.Exception)])
def test_missing_programs_skip_a_test_with_the_remedy_but_fail_it_in_ci(ci, outcome, tmp_path, monkeypatch):
    monkeypatch.setattr(programs, "PROGRAMS", tmp_path)
    monkeypatch.setenv("CI", ci)
    with pytest.raises((pytest.skip.Exception, pytest.fail.Exception), match="run `tools/prepare seaweedfs`") as caught:
        programs.find_programs("seaweedfs")
    assert caught.type is outcome


def test_prepare_asks_for_micromamba_repeats_an_interrupted_install_and_installs_once(tmp_path):
    tools = tmp_path / "tools"
    path = tmp_path / "path"
    shutil.copytree(ROOT / "tools", tools)
    shutil.copy(ROOT / ".python-version", tmp_path)
    path.mkdir()
    for program in ("bash", "chmod", "dirname", "mkdir", "rm", "touch"):
        (path / program).symlink_to(shutil.which(program))

    def prepare(status=None):
        """Run it with a micromamba that installs the program and ends with `status`."""
        if status is not None:
            install = 'mkdir -p "$5/bin" && touch "$5/bin/weed" && chmod +x "$5/bin/weed"'
            (path / "micromamba").write_text(f"#!/bin/sh\n{install}\nexit {status}\n")
            (path / "micromamba").chmod(0o755)
        done = subprocess.run(
            [tools / "prepare", "seaweedfs"], env={"PATH": str(path)}, capture_output=True, text=True, check=False
        )
        return done.returncode, done.stderr.partition(" ")[0]

    assert prepare() == (1, "missing:")
    assert prepare(1) == (1, "installing")
    assert prepare(0) == (0, "installing")
    assert prepare(1) == (0, "")
    assert (tmp_path / ".programs/seaweedfs/bin/weed").exists()
