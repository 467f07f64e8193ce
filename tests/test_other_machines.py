"""The scripts that set up a user's machine or a runner of GitHub. Stand-ins replace all programs that change one."""

import os
import shutil
import subprocess
import sys

import pytest
from borealis_engine.testing.programs import find_programs
from packaging.requirements import Requirement

from tests.repository import ROOT, load_yaml
from tests.test_repository_chart import rendered
from tests.test_repository_dependencies import PROJECT
from tests.test_repository_suites import commands

OLD_PYTHON = f'exec {sys.executable} -S -c "import sys; sys.version_info = (3, 14, 6); $2"'
NEW_PYTHON = '[ "$2" != venv ] || mkdir "$3"'


def render_compiler(major):
    return f'if [ "$1" = -dumpversion ]; then echo {major}.2.0; else cat; fi'


def write_script(path, body):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{body}\n")
    path.chmod(0o755)


@pytest.fixture
def run(tmp_path):
    """Return a function that runs a copy of a script, on a machine with the given programs and without PostgreSQL."""
    path = tmp_path / "path"
    path.mkdir()
    shutil.copy(ROOT / ".python-version", tmp_path)
    for name in ("bash", "cat", "dirname", "grep", "ls", "mkdir", "rm", "sed", "touch", "uname"):
        (path / name).symlink_to(shutil.which(name))

    def run_script(script, *arguments, variables=(), **programs):
        for name, body in {"id": "echo 1000", **programs}.items():
            write_script(path / name, body)
        copy = tmp_path / script
        copy.parent.mkdir(exist_ok=True)
        copy.write_text((ROOT / script).read_text().replace("/usr/lib/postgresql", str(tmp_path / "absent")))
        words = [path / "bash", copy, *arguments]
        environment = {"PATH": str(path), **dict(variables)}
        return subprocess.run(words, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    return run_script


def test_a_user_who_is_not_root_gets_one_line_with_all_packages(run):
    for target in ("demo", "test"):
        assert commands(target, "--no-print-directory").splitlines()[0].endswith("tools/prepare packages postgres")
    done = run("tools/prepare", "packages", "postgres", python3='case "$2" in *ensurepip*) exit 1; esac')
    (line,) = done.stderr.splitlines()
    assert line.endswith("sudo apt-get install -y python3-venv gcc libc6-dev libssl-dev libzstd-dev postgresql")
    assert done.returncode == 1


@pytest.mark.parametrize(("error", "is_installed"), [("Could not get lock", True), ("Malformed entry", False)])
def test_the_setup_waits_for_another_apt_process(run, tmp_path, error, is_installed):
    apt = f'[ -e failed ] || {{ touch failed; echo "E: {error}" >&2; exit 100; }}; touch "$1"'
    done = run("tools/prepare", "packages", "postgres", id="echo 0", python3="", sleep="", **{"apt-get": apt})
    assert (tmp_path / "install").exists() is is_installed
    assert (error in done.stderr) is not is_installed


def test_the_environment_of_an_old_python_is_recreated(run, tmp_path):
    write_script(tmp_path / "env/bin/python", OLD_PYTHON)
    for name in ("pyvenv.cfg", "bin/pip"):
        (tmp_path / "env" / name).touch()
    done = run("tools/prepare", "venv", "env", cc=render_compiler(16), python3=NEW_PYTHON)
    assert (done.returncode, list((tmp_path / "env").iterdir())) == (0, [])


def test_an_old_python_and_an_old_compiler_are_replaced(run, tmp_path):
    write_script(tmp_path / "tools/toolchain", 'echo "$@"')
    write_script(tmp_path / ".programs/python/bin/python3", NEW_PYTHON)
    done = run("tools/prepare", "venv", "env", cc=render_compiler(12), python3=OLD_PYTHON)
    assert done.stdout.splitlines() == [f"{name} {tmp_path}/.programs/{name}" for name in ("gcc", "python")]
    assert (tmp_path / "env").is_dir()


@pytest.mark.parametrize(("chosen", "needed"), [("PYTHON=python3", "Python 3.15"), ("CC=cc", "GCC 16")])
def test_an_old_program_that_the_user_has_chosen_is_refused(run, chosen, needed):
    variables = dict([chosen.split("=")])
    done = run("tools/prepare", "venv", "env", variables=variables, cc=render_compiler(12), python3=OLD_PYTHON)
    assert done.returncode == 1
    assert done.stderr.startswith(f"missing: {needed} or newer")


def test_the_toolchain_does_not_replace_a_folder_of_the_user(run, tmp_path):
    write_script(tmp_path / "mine/script", "")
    done = run("tools/toolchain", "python", tmp_path / "mine")
    assert "has files that tools/toolchain did not install" in done.stderr
    assert (tmp_path / "mine/script").exists()


@pytest.mark.parametrize(("system", "machine"), [("darwin", "x86_64"), ("darwin", "arm64"), ("linux", "aarch64")])
def test_no_pin_contradicts_a_requirement(system, machine):
    def select(lines):
        place = {"sys_platform": system, "platform_machine": machine}
        return {
            each.name.lower(): each.specifier
            for each in map(Requirement, lines)
            if not each.marker or each.marker.evaluate(place)
        }

    pins = select(subprocess.check_output([ROOT / "tools/pins"], text=True).splitlines())
    wanted = select(PROJECT["dependencies"])
    assert [name for name in wanted for pin in pins.get(name, ()) if pin.version not in wanted[name]] == []
    assert ("cryptography" in pins) is (machine != "x86_64")


def test_only_the_tests_install_developer_tools_extensions_and_helm(tmp_path):
    demo, test = (commands(target, f"VENV={tmp_path}") for target in ("demo", "test"))
    assert "tools.install '.'" in demo
    for words in ("[dev]", "prepare postgres", "prepare helm"):
        assert (words in demo, words in test) == (False, True)


def test_pgbouncer_comes_with_debians_security_fixes(run, tmp_path):
    mirrors = "echo file:/debian/; echo file:/debian-security/; exit 1"
    run("tools/prepare", "pgbouncer", **{"apt-get": mirrors})
    assert "file:/debian-security/ trixie-security" in (tmp_path / ".programs/pgbouncer/apt/sources.list").read_text()


def test_the_container_of_the_workflows_has_what_tests_would_skip_without(run, tmp_path):
    manifest = "echo args:; echo '  - --cert-dir=/tmp'"
    done = run(".github/in-debian", ".ci/run", sudo="", go="", micromamba="", curl=manifest, docker='echo "$@"')
    needed = {"--privileged", "SHARD", "METRICS_SERVER_MANIFEST=/src/build/metrics-server.yaml"}
    assert needed <= set(done.stdout.split()), done.stderr
    (server,) = load_yaml((tmp_path / "build/metrics-server.yaml").read_text())
    assert server["args"] == ["--cert-dir=/tmp", "--kubelet-insecure-tls"]


@pytest.mark.long
def test_helm_4_renders_the_same_objects(monkeypatch):
    switches = ("console", "monitoring.alerts", "monitoring.dashboard", "monitoring.podMonitors")
    arguments = ("--include-crds", *(f"--set={name}.enabled=true" for name in switches))
    usual = rendered(*arguments)
    monkeypatch.setenv("PATH", str(find_programs("helm-4")), prepend=os.pathsep)
    assert rendered(*arguments) == usual
