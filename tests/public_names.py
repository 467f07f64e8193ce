"""The names that users' programs rely on, read from the working tree.

`python -m tests.public_names` adds the new ones to public_names.txt. It never removes one.
"""

import argparse
import re
import sys
from collections.abc import Iterator, Mapping
from typing import Any

import yaml
from borealis_engine.contract import names as engine_names
from borealis_engine.contract.dbcluster import annotations
from borealis_engine.contract.extensions import PLAIN
from borealis_operator.api import names as operator_names

from tools.reference import ROOT
from tools.reference.api import read_definitions
from tools.reference.chart import CHART
from tools.reference.programs import list_subcommands, list_subparsers, load_parsers, read_scripts
from tools.reference.reasons import read_vocabulary
from tools.reference.registries import read_metrics

LIST = ROOT / "tests" / "public_names.txt"
ROUTE = re.compile(r"""(?:add_get|add_put|add_post|web\.post)\(\s*"(/[^"]*)\"""")


def read_list() -> set[str]:
    """Return the names that a release has offered."""
    return set(LIST.read_text().splitlines())


def find_names() -> set[str]:
    """Return every public name of the working tree as `KIND NAME`."""
    return {*_of_crds(), *_of_plans(), *_of_metrics(), *_of_programs(), *_of_chart(), *_of_pods()}


def _of_crds() -> Iterator[str]:
    yield from (f"field DBCluster.spec.extensions[].name={name}" for name in PLAIN)  # the schema takes any name
    for spec in read_definitions():
        kind = spec["names"]["kind"]
        yield from (f"resource {name}" for name in (spec["names"]["plural"], *spec["names"].get("shortNames", ())))
        for version in spec["versions"]:
            yield from _of_schema(kind, version["schema"]["openAPIV3Schema"])
            yield from (f"column {kind} {column['name']}" for column in version.get("additionalPrinterColumns", ()))


def _of_schema(path: str, schema: Mapping[str, Any]) -> Iterator[str]:
    yield from (f"field {path}={value}" for value in schema.get("enum", ()))
    for name, inner in schema.get("properties", {}).items():
        yield f"field {path}.{name}"
        yield from _of_schema(f"{path}.{name}", inner)
    if "items" in schema:
        yield from _of_schema(f"{path}[]", schema["items"])


def _of_plans() -> Iterator[str]:
    yield from (f"condition {word}" for word in read_vocabulary().conditions)
    yield from (f"reason {word}" for word in read_vocabulary().words)


def _of_metrics() -> Iterator[str]:
    for name, metric in read_metrics().items():
        yield f"metric {name}"
        yield from (f"metric {name}{{{label}}}" for label in metric.labels)


def _of_programs() -> Iterator[str]:
    yield from (f"command {program}" for program in read_scripts())
    for program, parser in load_parsers().items():
        yield from (_of_parser if isinstance(parser, argparse.ArgumentParser) else _of_command)(program, parser)


def _of_command(words: str, command: Any) -> Iterator[str]:
    yield f"command {words}"
    options = (option for each in command.params for option in (*each.opts, *each.secondary_opts))
    yield from (f"flag {words} {option}" for option in options if option.startswith("-"))
    for name, inner in list_subcommands(command).items():
        yield from _of_command(f"{words} {name}", inner)


def _of_parser(words: str, parser: argparse.ArgumentParser) -> Iterator[str]:
    yield f"command {words}"
    for action in parser._actions:
        yield from (f"flag {words} {option}" for option in action.option_strings if option not in ("-h", "--help"))
    for name, inner in list_subparsers(parser).items():
        yield from _of_parser(f"{words} {name}", inner)


def _of_chart() -> Iterator[str]:
    yield from _of_values("", yaml.safe_load((CHART / "values.yaml").read_text()))
    for path in CHART.rglob("*.yaml"):
        yield from (f"alert {name}" for name in re.findall(r"alert: (\w+)", path.read_text()))


def _of_values(prefix: str, values: Mapping[str, Any]) -> Iterator[str]:
    for name, value in values.items():
        yield f"value {prefix}{name}"
        if isinstance(value, dict):
            yield from _of_values(f"{prefix}{name}.", value)


def _of_pods() -> Iterator[str]:
    """Yield routes, variables of the environment, labels and annotations."""
    for name, value in (*vars(engine_names).items(), *vars(annotations).items(), *vars(operator_names).items()):
        if name.isupper() and isinstance(value, str):
            kinds = {"/": "route", "BOREALIS_": "variable", f"{operator_names.GROUP}/": "key"}
            yield from (f"{kind} {value}" for start, kind in kinds.items() if value.startswith(start))
    for package in ROOT.glob("*/borealis_*"):
        yield from (f"route {route}" for path in package.rglob("*.py") for route in ROUTE.findall(path.read_text()))


if __name__ == "__main__":
    new = find_names() - read_list()
    LIST.write_text("".join(f"{name}\n" for name in sorted(read_list() | new)))
    sys.stdout.writelines(f"added {name}\n" for name in sorted(new))
