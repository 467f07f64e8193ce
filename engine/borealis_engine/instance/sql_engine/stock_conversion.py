"""The protocol by which an engine turns a recovered data directory into one for its stock server."""

from collections.abc import Container, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from borealis_engine.contract.formats import JsonValue
from borealis_engine.instance.sql_engine.server import Server
from borealis_engine.service.host.account import Account
from borealis_engine.service.host.errors import SpecInvalid


@dataclass(frozen=True, slots=True, kw_only=True)
class StockDirectory(JsonValue):
    """What the new administrator of a data directory has to know."""

    superuser: str
    without_password: tuple[str, ...] = ()  # accounts that could log in only with an IAM token
    extensions: tuple[str, ...] = ()  # that the server needs, each with its version
    warnings: tuple[str, ...] = ()


class StockConversion(Protocol):
    """Removes Borealis from a data directory, using the programs of the directory's major version."""

    async def convert(self, server: Server, data: Path, *, superuser: str, password: str) -> StockDirectory:
        """Remove Borealis's accounts and objects, shut `server` down, and configure `data` for a stock server.

        The server must have been promoted. The agent's account gets the name `superuser` and the `password`. With an
        empty `superuser`, it gets the engine's usual name if that is free.
        """

    def render_start(self, data: Path, account: Account | None) -> list[str]:
        """Return the command with which this process's user starts the stock server in the background."""


def choose_superuser(wanted: str, usual: Sequence[str], taken: Container[str]) -> str:
    """Return `wanted`, or without it the first of the `usual` names that is free. Raise SpecInvalid if it is taken."""
    candidates = [wanted] if wanted else usual
    for name in candidates:
        if name not in taken:
            return name
    raise SpecInvalid(f"the database already has {' and '.join(candidates)}: choose another name for the superuser")


def describe_prepared(names: Sequence[str]) -> str:
    """Return the warning for an export that has these prepared transactions."""
    return f"these prepared transactions keep their locks until you commit them or roll them back: {', '.join(names)}"
