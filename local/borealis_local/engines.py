"""Checks the prerequisites of local mode: Linux, an SQL engine's binaries, and the native libraries."""

import sys
from collections.abc import Callable, Mapping
from typing import Final

from borealis_engine.contract.engines import MYSQL, POSTGRESQL, EngineProfile
from borealis_engine.contract.names import ENV_ENGINE_VERSION, ENV_PG_BIN
from borealis_engine.engines.mysql.binaries import find_mysql
from borealis_engine.engines.postgres.binaries import find_binaries
from borealis_engine.service.host.errors import BinariesMissing
from borealis_engine.service.paths import exists
from borealis_manage.errors import CommandError

_FINDERS: Final[Mapping[EngineProfile, Callable[[Mapping[str, str]], object]]] = {
    POSTGRESQL: find_binaries,
    MYSQL: find_mysql,
}


def explain_missing(environ: Mapping[str, str], engine: EngineProfile, major: str = "") -> str:
    """Return why this machine cannot run an engine, or one `major` of it, with the remedy; empty if it can."""
    try:
        _FINDERS[engine]({**environ, ENV_ENGINE_VERSION: major})
    except BinariesMissing as error:
        return str(error)
    return ""


def engine_majors(environ: Mapping[str, str], engine: EngineProfile = POSTGRESQL) -> list[str]:
    """Return the supported majors whose server programs are installed, oldest first."""
    return [major for major in engine.versions if not explain_missing(environ, engine, major)]


def offered_majors(environ: Mapping[str, str]) -> list[str]:
    """Return the engine major versions that local mode configures the operator to accept.

    An engine that is not installed is still listed, with its default version, so that its pods are created and the
    local kubelet can explain how to install it. If it were omitted, the operator would advise setting a Helm chart
    value, which does not apply to local mode.
    """
    return [major for engine in _FINDERS for major in engine_majors(environ, engine) or [engine.usual]]


def offered_images(environ: Mapping[str, str]) -> list[str]:
    """Return the keys of the operator's map of engine images, such as `17` and `17-postgis`.

    Local mode runs no containers, so both variants use the binaries that are installed on this machine.
    """
    majors = offered_majors(environ)
    return [*majors, *(f"{major}-postgis" for major in majors if major in POSTGRESQL.versions)]


def choose_engine(environ: Mapping[str, str]) -> EngineProfile:
    """Return the engine of a first cluster: PostgreSQL, unless this machine has only MySQL."""
    only_mysql = not environ.get(ENV_PG_BIN) and not engine_majors(environ) and engine_majors(environ, MYSQL)
    return MYSQL if only_mysql else POSTGRESQL


def require_linux() -> None:
    """Raise CommandError, with the remedy, unless the operating system is Linux."""
    if sys.platform != "linux":
        raise CommandError(
            "local mode needs Linux: run it in a virtual machine or a container, or use the other commands with a "
            "Kubernetes such as kind"
        )


def require_engine(environ: Mapping[str, str], engine: EngineProfile) -> None:
    """Raise CommandError with the remedy unless an installed version of the engine can run here."""
    if not engine_majors(environ, engine):
        raise CommandError(explain_missing(environ, engine) or explain_missing(environ, engine, engine.usual))


def require_any_engine(environ: Mapping[str, str]) -> None:
    """Raise CommandError with the remedy for PostgreSQL unless one of the engines can run here."""
    if not engine_majors(environ) and not engine_majors(environ, MYSQL):
        require_engine(environ, POSTGRESQL)


def explain_unbuilt() -> str:
    """Return a warning about missing native libraries, with the remedy; empty if none is missing.

    pip hides compiler errors during installation, so without this warning a failed build would go unnoticed.
    """
    from borealis_engine.engines.postgres.preload import LIBRARY
    from borealis_engine.instance import preload
    from borealis_engine.volume import fastpath  # these would slow the start of every command

    libraries = (fastpath.FILE, preload.LIBRARY, LIBRARY)
    if not (missing := [library.name for library in libraries if not exists(library)]):
        return ""
    return (
        f"Borealis was installed without {', '.join(missing)}, so a cancelled commit can become visible before it is "
        "durable, and commits and new instances are slower: install a C compiler (`apt-get install gcc libc6-dev "
        "libssl-dev libzstd-dev`), then Borealis again with pip's --force-reinstall --no-cache-dir"
    )
