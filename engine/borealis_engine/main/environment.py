"""The environment variables of a program. An error names the missing or wrong variable and the remedy."""

import os
from collections.abc import Callable, Mapping
from pathlib import Path

from borealis_engine.contract import names
from borealis_engine.contract.volume import VolumeConfig, parse


class ConfigInvalid(Exception):
    """An environment variable is missing or wrong. The message names it and the remedy."""


class Environment:
    """The environment variables of a program. Every method raises ConfigInvalid for an unusable value."""

    def __init__(self, variables: Mapping[str, str] | None = None) -> None:
        self._variables = os.environ if variables is None else variables

    def text(self, name: str, remedy: str, default: str | None = None) -> str:
        """Return a variable, or `default` if it is missing or empty.

        Without a default raise ConfigInvalid with `remedy`.
        """
        value = self._variables.get(name) or default
        if value is None:
            raise ConfigInvalid(f"{name} is not set: {remedy}")
        return value

    def parsed[T](self, name: str, parser: Callable[[str], T], remedy: str, default: str | None = None) -> T:
        """Parse a variable with `parser`. Parse `default` instead if the variable is missing or empty."""
        text = self.text(name, remedy, default)
        try:
            return parser(text)
        except (TypeError, ValueError) as error:
            raise ConfigInvalid(f"{name} cannot be read ({error}): {remedy}") from error

    def optional[T](self, name: str, parser: Callable[[str], T], remedy: str) -> T | None:
        """Parse a variable with `parser`; return None if it is not set."""
        return self.parsed(name, parser, remedy) if self._variables.get(name) else None

    def folder(self, name: str, remedy: str) -> Path:
        """Return a variable that holds an absolute path."""
        path = Path(self.text(name, remedy))
        if not path.is_absolute():
            raise ConfigInvalid(f"{name}={path} is not an absolute path: {remedy}")
        return path

    def optional_folder(self, name: str) -> Path | None:
        """Return a variable that holds an absolute path, or None if it is not set."""
        return self.folder(name, "leave it out or give an absolute path") if self._variables.get(name) else None

    def flag(self, name: str, *, default: bool) -> bool:
        """Return a variable that is `true` or `false`."""
        value = self.text(name, "", "true" if default else "false")
        if value not in ("true", "false"):
            raise ConfigInvalid(f"{name}={value} is neither true nor false: write one of them")
        return value == "true"

    def seconds(self, name: str, default: float) -> float:
        """Return a variable that holds seconds: more than 0 and less than 3600."""
        value = self.text(name, "", str(default))
        try:
            seconds = float(value)
        except ValueError:
            seconds = 0.0
        if not 0 < seconds < 3600:
            raise ConfigInvalid(f"{name}={value} is not a number of seconds: give one above 0, as {default}")
        return seconds

    def volume(self) -> VolumeConfig:
        """Return the volume's configuration as it was when the pod was created."""
        remedy = "give the VolumeConfig as JSON (the operator keeps it in ConfigMap <cluster>-volume)"
        config = self.parsed(names.ENV_VOLUME, parse, remedy)
        uid = self.text(names.ENV_CLUSTER_UID, "give the uid of the DBCluster")
        if config.cluster_uid != uid:
            raise ConfigInvalid(f"{names.ENV_CLUSTER_UID}={uid}, but {names.ENV_VOLUME} is of {config.cluster_uid}")
        return config
