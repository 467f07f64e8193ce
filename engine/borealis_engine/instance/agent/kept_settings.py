"""Keeps the operator's last settings in the pod's run directory, which is in memory and outlives the container.

A container starts with the settings that its pod was created with. If it restarts while the operator is down, those
outdated settings would allow logins by an IAM identity that has since been removed from `spec.iam`, and refuse an
identity that was added.
"""

import logging
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeVar

from borealis_engine.contract.formats import JsonValue
from borealis_engine.contract.settings import Settings

log = logging.getLogger(__name__)
T = TypeVar("T", bound=JsonValue)
NAME: Final = "settings.json"


def keep_settings(run: Path, settings: Settings) -> None:
    """Save the settings for the next start of the container."""
    keep_value(run / NAME, settings)


def read_kept_settings(run: Path) -> Settings | None:
    """Return the saved settings; None if there are none, or they cannot be read."""
    return read_kept_value(run / NAME, Settings)


def keep_value(path: Path, value: JsonValue) -> None:
    """Save a value atomically as JSON. The file has mode 0600, because settings contain secret keys."""
    draft = path.with_name(f"{path.name}.partial")
    try:
        draft.touch(mode=0o600)
        draft.write_text(value.to_json())
        draft.replace(path)
    except OSError as error:
        log.warning("could not save %s, so a container restart will lose its latest content: %s", path.name, error)


def read_kept_value(path: Path, kind: type[T]) -> T | None:
    """Return a value that `keep_value` has saved; None if there is none, or it cannot be read."""
    try:
        with suppress(FileNotFoundError):
            return kind.from_json(path.read_bytes())
    except (OSError, TypeError, ValueError) as error:
        log.warning("could not read %s, starting with the pod's initial values: %s", path.name, type(error).__name__)
    return None
