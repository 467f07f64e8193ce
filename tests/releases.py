"""Earlier releases as git has them, to run their programs beside those of the working tree.

They run with today's Python and libraries. Their own code, the native libraries included, is unchanged.
release_support has what they expect of the Python of their time.
"""

import os
import re
import shlex
import signal
import subprocess
import sys
import sysconfig
import tempfile
import tomllib
import venv
from contextlib import suppress
from functools import cache
from pathlib import Path

from borealis_local.node.shim import descendants

ROOT = Path(__file__).resolve().parent.parent
FIRST = "4268e71"  # speaks version 3 of the log protocol
V0_1 = "8091ae9"
V0_2 = "46e0f9da"
V0_3 = "2b0f6d74"
V0_4 = "e61a35dc"
LAST = V0_4  # the release from which users upgrade pod by pod; change it with each release
SUPPORT = ROOT / "tests" / "release_support"
ENV_COMMAND = "BOREALIS_TEST_COMMAND"


@cache
def extract(commit: str) -> Path:
    """Return a folder with the files of a commit. It is kept for later runs."""
    folder = ROOT / ".stamps" / "releases" / commit
    if not folder.exists():
        done = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=False)
        assert done.returncode == 0, f"no commit {commit} here, try `git fetch --unshallow`: {done.stderr.decode()}"
        folder.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
            made = Path(scratch, commit)
            made.mkdir()
            subprocess.run(["tar", "--extract", "--directory", made], input=done.stdout, check=True)
            for build in made.glob("engine/borealis_engine/**/build"):
                variables = {"PYTHON": sys.executable, "CPPFLAGS": "-Wno-error", **_find_code(made)}  # GCC is newer
                subprocess.run([build], env=os.environ | variables, check=True)
            if not folder.exists():  # another worker of the test run may have been faster
                made.rename(folder)
    return folder


def render_python(tree: Path) -> list[str]:
    """Return the command of a Python that imports the code of a tree."""
    return ["env", *(f"{name}={value}" for name, value in _find_code(tree).items()), sys.executable]


def render_command(tree: Path, main: str) -> list[str]:
    """Return the command that calls `main`, given as module:function, with the code of a tree."""
    module, function = main.split(":")
    return [*render_python(tree), "-c", f"from {module} import {function}; {function}()"]


def list_packages(tree: Path) -> list[str]:
    """Return the folders of the packages that a release has."""
    project = tomllib.loads((tree / "pyproject.toml").read_text())
    return list(project["tool"]["hatch"]["build"]["targets"]["wheel"]["packages"])


def _find_code(tree: Path) -> dict[str, str]:
    return {"PYTHONPATH": os.pathsep.join(map(str, _list_paths(tree)))}


def _list_paths(tree: Path) -> list[Path]:
    """Return the folders from which the programs of a tree import. The working tree gets no support."""
    packages = [(tree / package).parent for package in list_packages(tree)]
    return packages if tree == ROOT else [*packages, SUPPORT]


def runs_release(supervisor: int, tree: Path) -> bool:
    """Return whether the processes of a local mode have the native library of a tree, and no other one."""
    loaded = set[str]()
    for pid in descendants(supervisor):
        with suppress(FileNotFoundError, ProcessLookupError, PermissionError):  # it has ended, or is a server's
            loaded.update(re.findall(r"/.*/libborealis\.so", Path(f"/proc/{pid}/maps").read_text()))
    return loaded == {str(find_library(tree))}


def find_library(tree: Path) -> Path:
    """Return the native library of a tree. Its folder differs between releases."""
    (library,) = tree.resolve().glob("engine/borealis_engine/**/libborealis.so")
    return library


def execute() -> None:
    """Replace this process with the command in ENV_COMMAND; for a forked `Program`."""
    command = shlex.split(os.environ.pop(ENV_COMMAND))
    os.execvp(command[0], command)


def _create_python(folder: Path, *paths: Path) -> Path:
    """Return a new Python that finds modules in `paths`, and then wherever this one does."""
    venv.create(folder, symlinks=True)
    (packages,) = folder.glob("lib/python*/site-packages")
    lines = [*map(str, paths), f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})", ""]
    (packages / "borealis.pth").write_text("\n".join(lines))
    return folder / "bin" / "python"


def _read_scripts(tree: Path) -> dict[str, str]:
    return dict(tomllib.loads((tree / "pyproject.toml").read_text())["project"]["scripts"])


def install_whole(tree: Path, folder: Path) -> Path:
    """Return a Python with all programs of a tree beside it. Its local mode and its CRDs are the tree's too."""
    python = _create_python(folder, *_list_paths(tree))
    for name, main in _read_scripts(tree).items():
        module, function = main.split(":")
        script = python.with_name(name)
        script.write_text(f"#!{python}\nfrom {module} import {function}\nraise SystemExit({function}())\n")
        script.chmod(0o755)
    return python


class Installation:
    """A Python for local mode whose operator and pods are of the release that was installed last."""

    def __init__(self, folder: Path) -> None:
        self.python = _create_python(folder)

    def install(self, tree: Path, *variables: str) -> None:
        """Have new processes run a tree's programs with `variables` (NAME=VALUE). Restart the operator if it runs."""
        for name, main in _read_scripts(tree).items():
            script = self.python.with_name(name)
            command = shlex.join(["env", *variables, *render_command(tree, main)])
            script.write_text(f'#!/bin/sh\necho $$ > "$0.pid"\nexec {command} "$@"\n')
            script.chmod(0o755)
        if (operator := self.python.with_name("borealis-operator.pid")).exists():
            os.kill(int(operator.read_text()), signal.SIGTERM)
