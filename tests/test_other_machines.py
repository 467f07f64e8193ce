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


@pytest.fixture
def run(tmp_path):
    """Return a function that runs a copy of a script, on a machine with the given programs and without PostgreSQL."""
    path = tmp_path / "path"
    path.mkdir()
    for name in ("bash", "cat", "dirname", "grep", "mkdir", "rm", "sed", "touch", "uname"):
        (path / name).symlink_to(shutil.which(name))

    def run_script(script, *arguments, **programs):
        for name, body in {"id": "echo 1000", **programs}.items():
            (path / name).write_text(f"#!/bin/sh\n{body}\n")
            (path / name).chmod(0o755)
        copy = tmp_path / script
        copy.parent.mkdir(exist_ok=True)
        copy.write_text((ROOT / script).read_text().replace("/usr/lib/postgresql", str(tmp_path / "absent")))
        words = [path / "bash", copy, *arguments]
        return subprocess.run(words, cwd=tmp_path, env={"PATH": str(path)}, capture_output=True, text=True, check=False)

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


def test_an_old_python_is_refused_and_its_environment_is_recreated(run, tmp_path):
    old = f'exec {sys.executable} -S -c "import sys; sys.version_info = (3, 9, 6); $2"'
    assert "Python 3.11 or newer" in run("tools/prepare", "venv", "env", python3=old).stderr
    (tmp_path / "env/bin").mkdir(parents=True)
    shutil.copy(tmp_path / "path/python3", tmp_path / "env/bin/python")
    for name in ("pyvenv.cfg", "bin/pip"):
        (tmp_path / "env" / name).touch()
    done = run("tools/prepare", "venv", "env", cc="cat", python3='[ "$2" != venv ] || mkdir "$3"')
    assert (done.returncode, list((tmp_path / "env").iterdir())) == (0, [])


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
