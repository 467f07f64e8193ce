"""Chooses the preloaded libraries and server parameters that extensions need. The functions do blocking file I/O."""

from collections.abc import Mapping
from typing import Final

from borealis_engine.contract.settings import Settings
from borealis_engine.engines.postgres.extensions.descriptions import Installation
from borealis_engine.engines.postgres.settings import PRELOAD

PLUGINS: Final = "output_plugin_libraries"  # recent minor releases load only the output plugins that it lists
BUILT_IN_PLUGINS: Final = "pgoutput, test_decoding"


def list_replay_libraries(installation: Installation) -> list[str]:
    """Return the libraries that every server must preload to replay the WAL of this container image's extensions."""
    described = installation.read_descriptions().values()
    return sorted({each.library for each in described if each.replay and installation.has_library(each.library)})


def add_parameters(
    installation: Installation, parameters: Mapping[str, str], settings: Settings, *, lists_plugins: bool
) -> dict[str, str]:
    """Return the user's parameters plus those that the extensions need. Unavailable extensions add nothing.

    `lists_plugins` is True if this PostgreSQL version has a parameter that lists the permitted output plugins for
    logical decoding. Requested plugins are then added to that list.
    """
    described = installation.read_descriptions()
    chosen = dict(parameters)
    for database, names in sorted(settings.extensions.items()):
        for name in names:
            if (it := described.get(name)) is None or (it.library and not installation.has_library(it.library)):
                continue
            if it.library and not it.output_plugin:
                chosen[PRELOAD] = _add_item(chosen.get(PRELOAD, ""), it.library)
            elif it.library and lists_plugins:
                chosen[PLUGINS] = _add_item(chosen.get(PLUGINS, BUILT_IN_PLUGINS), it.library)
            defaults = {key: value.replace("{database}", database) for key, value in it.parameters.items()}
            chosen = {**defaults, **chosen, **({} if settings.runs_jobs else it.without_jobs)}
    return chosen


def split_libraries(items: str) -> list[str]:
    """Return the names in a list such as shared_preload_libraries."""
    return [each.strip().strip('"').removeprefix("$libdir/").removesuffix(".so") for each in items.split(",")]


def _add_item(items: str, item: str) -> str:
    if item in split_libraries(items):
        return items
    return f"{items},{item}" if items.strip() else item
