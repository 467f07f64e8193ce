"""The mysqld options that are chosen when a database is created, and stored in a file in its data directory.

Invariant: every mysqld that opens the directory runs with them. The file is in each image, so this also holds for
restores, clones and other regions, and for servers that start without the user's parameters. A database of an earlier
release has no such file, and keeps MySQL's defaults.
"""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from borealis_engine.contract.mysql_parameters import AT_CREATION
from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.service.paths import exists

FILE: Final = "borealis.options"  # JSON: the values by name
GENERATES_KEYS: Final = "sql_generate_invisible_primary_key"
NEW_DEFAULTS: Final[Mapping[str, str]] = {  # parameters override them
    GENERATES_KEYS: "OFF",  # releases 0.3.0 and 0.4.0 stored ON (docs/design/mysql.md#tables-without-keys)
    "binlog_row_event_max_size": "2M",  # a replica scans a table without a key once for each event
}
_SWITCH: Final = {"1": "ON", "TRUE": "ON", "0": "OFF", "FALSE": "OFF"}


def choose_creation_options(parameters: Mapping[str, str]) -> dict[str, str]:
    """Return the options for a new database. Raise CommandFailed for an invalid value, since they are permanent."""
    chosen = {name: _normalize(name, value) for name, value in parameters.items() if name in AT_CREATION}
    for name, value in chosen.items():
        if why := explain_value(name, value):
            raise CommandFailed(f"spec.parameters.{name}: {why}; correct it, and the database is created")
    return {**NEW_DEFAULTS, **chosen}


def expects_keyless_tables(created: Mapping[str, str]) -> bool:
    """Return whether a release has created the database that leaves tables without a key, and guards them instead."""
    return created.get(GENERATES_KEYS) == "OFF"


def explain_value(name: str, value: str) -> str:
    """Return why `value` is invalid for a parameter that is fixed at database creation, or an empty string."""
    allowed = AT_CREATION[name].values
    if _normalize(name, value) in allowed:
        return ""
    return f"it must be {' or '.join(allowed) if len(allowed) == 2 else f'a number from {allowed[0]} to {allowed[-1]}'}"


def find_conflicts(parameters: Mapping[str, str], created: Mapping[str, str]) -> dict[str, str]:
    """Return the parameters that conflict with the options the database was created with, each with the reason."""
    kept = {name: created.get(name, choice.default) for name, choice in AT_CREATION.items() if name in parameters}
    return {
        name: f"the database was created with {value}, and keeps that: import it into a new cluster to change it"
        for name, value in kept.items()
        if _normalize(name, parameters[name]) != value
    }


def write_creation_options(data: Path, options: Mapping[str, str]) -> None:
    """Store the options in a new data directory."""
    (data / FILE).write_text(json.dumps(options, sort_keys=True))


def read_creation_options(data: Path) -> dict[str, str]:
    """Return the mysqld options that were fixed at database creation; empty if the data directory records none."""
    return dict(json.loads((data / FILE).read_text())) if exists(data / FILE) else {}


def _normalize(name: str, value: str) -> str:
    return _SWITCH.get(value.upper(), value.upper()) if "ON" in AT_CREATION[name].values else value
