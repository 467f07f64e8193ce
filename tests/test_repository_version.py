"""One version everywhere: nodes keep an image whose tag they know, so each release needs its own."""

import re
import tomllib
from importlib.metadata import version

import yaml
from borealis_engine.contract.versions import RELEASE_LEVELS, Level
from borealis_manage.cli.main import app
from typer.testing import CliRunner

from tests.repository import ROOT, texts

VERSION = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
IMAGE = re.compile(r"borealis/(?:operator:|client:|engine:\d+-|engine-mysql:[\d.]+-)(\d+\.\d+\.\d+)")


def test_the_chart_and_every_image_have_the_version_of_the_package() -> None:
    chart = yaml.safe_load((ROOT / "helm/borealis/Chart.yaml").read_text())
    assert (chart["version"], chart["appVersion"]) == (VERSION, VERSION)
    tags = {(str(path), tag) for path, text in texts(".md", ".yaml").items() for tag in IMAGE.findall(text)}
    assert ("helm/borealis/values.yaml", VERSION) in tags
    assert {(path, tag) for path, tag in tags if tag != VERSION} == set()


def test_a_cluster_can_stay_compatible_with_this_release_before_it_is_upgraded_to_the_next() -> None:
    assert RELEASE_LEVELS[VERSION] == max(Level)


def test_the_command_prints_its_version() -> None:
    done = CliRunner().invoke(app, ["--version"])
    assert (done.exit_code, done.output) == (0, f"borealis {version('borealis')}\n")
