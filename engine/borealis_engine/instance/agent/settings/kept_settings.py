"""Keeps the operator's last settings in the pod's run directory, which is in memory and outlives the container.

A container starts with the settings that its pod was created with. If it restarts while the operator is down, those
outdated settings would allow logins by an IAM identity that has since been removed from `spec.iam`, and refuse an
identity that was added. Likewise, the storage nodes may have other addresses by then.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from borealis_engine.contract.formats import JsonValue
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.volume import VolumeConfig, parse

log = logging.getLogger(__name__)
NAME: Final = "settings.json"
VOLUME: Final = "volume.json"


def keep_settings(run: Path, settings: Settings) -> None:
    """Save the settings for the next start of the container."""
    keep_value(run / NAME, settings)


def read_kept_settings(run: Path) -> Settings | None:
    """Return the saved settings; None if there are none, or they cannot be read."""
    return read_kept_value(run / NAME, Settings)


def keep_volume(run: Path, config: VolumeConfig) -> None:
    """Save the volume's configuration for the next start of the container."""
    keep_value(run / VOLUME, config)


def read_kept_volume(run: Path) -> VolumeConfig | None:
    """Return the saved configuration; None if there is none, or it cannot be read."""
    return _read_kept(run / VOLUME, lambda content: parse(content.decode()))


def keep_value(path: Path, value: JsonValue | VolumeConfig) -> None:
    """Save a value atomically as JSON. The file has mode 0600, because settings contain secret keys."""
    draft = path.with_name(f"{path.name}.partial")
    try:
        draft.touch(mode=0o600)
        draft.write_text(value.to_json())
        draft.replace(path)
    except OSError as error:
        log.warning("could not save %s, so a container restart will lose its latest content: %s", path.name, error)


def read_kept_value[T: JsonValue](path: Path, kind: type[T]) -> T | None:
    """Return a value that `keep_value` has saved; None if there is none, or it cannot be read."""
    return _read_kept(path, kind.from_json)


def _read_kept[Value](path: Path, decode: Callable[[bytes], Value]) -> Value | None:
    try:
        with suppress(FileNotFoundError):
            return decode(path.read_bytes())
    except (OSError, TypeError, ValueError) as error:
        log.warning("could not read %s, starting with the pod's initial values: %s", path.name, type(error).__name__)
    return None
