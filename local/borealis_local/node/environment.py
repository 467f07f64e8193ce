"""Builds a container's environment and command line from the pod's spec.

`$(NAME)` is expanded from the variables defined before it, `$$` escapes it, and an unknown name stays as it is, as in
Kubernetes. Mount paths are replaced by real paths first, so that expanded text is never rewritten again. Values from
Secrets are never rewritten.
"""

import base64
import math
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from borealis_engine.contract import names
from borealis_engine.contract.engines import DEFAULT_ENGINE, ENGINES
from borealis_engine.contract.quantities import parse_quantity

from borealis_local.engines import explain_missing
from borealis_local.errors import PodError
from borealis_local.machinery.resources import value_at
from borealis_local.node.paths import MountPathRewriter

Object = Mapping[str, Any]
Lookup = Callable[[str, str], Object | None]  # kind ("Secret" or "ConfigMap"), name -> object
IMAGE: Final = "local"  # name of the only image, with any tag: this machine's own programs
_REFERENCE = re.compile(r"\$\$|\$\(([A-Za-z0-9_.-]+)\)")
_FIELD_KEY = re.compile(r"^metadata\.(labels|annotations)\['([^']+)'\]$")


@dataclass(frozen=True, slots=True, kw_only=True)
class Command:
    """A command line with its environment."""

    argv: tuple[str, ...]
    env: Mapping[str, str]


def expand(text: str, env: Mapping[str, str]) -> str:
    """Replace each `$(NAME)` by its value in `env`."""

    def replaced(match: re.Match[str]) -> str:
        if match[0] == "$$":
            return "$"
        return env.get(match[1], match[0])

    return _REFERENCE.sub(replaced, text)


def container_command(
    container: Object, pod: Object, *, base: Mapping[str, str], lookup: Lookup, paths: MountPathRewriter
) -> Command:
    """Return a container's command line and environment, or raise PodError if they or its image cannot be resolved.

    The container's variables are added to those in `base`. `lookup` fetches a Secret or ConfigMap, and `paths`
    translates mount paths to paths on the host.
    """
    if container.get("image", IMAGE).partition(":")[0] != IMAGE:
        why = f"local mode pulls no images; it runs this machine's programs under the image name {IMAGE}"
        raise _not_pulled(str(container["image"]), why)
    env = container_variables(container, pod, lookup=lookup, paths=paths)
    words = [*container.get("command", ()), *container.get("args", ())]
    if not container.get("command"):
        raise PodError(
            "CreateContainerConfigError",
            f'container "{container["name"]}" has no command, and local mode has no images that could define one',
        )
    argv = [expand(w, env) for w in paths.texts(words)]
    return Command(argv=tuple(argv), env={**base, **env})


def require_programs(command: Command) -> None:
    """Raise PodError with the remedy if the command needs an SQL engine that this machine lacks. This blocks."""
    engine = ENGINES.get(command.env.get(names.ENV_ENGINE) or DEFAULT_ENGINE.name)
    major = command.env.get(names.ENV_ENGINE_VERSION)
    if engine and major and (missing := explain_missing(command.env, engine, major)):
        raise _not_pulled(IMAGE, missing)


def _not_pulled(image: str, why: str) -> PodError:
    return PodError("ImagePullBackOff", f'Back-off pulling image "{image}": ErrImagePull: {why}')


def container_variables(container: Object, pod: Object, *, lookup: Lookup, paths: MountPathRewriter) -> dict[str, str]:
    """Return the environment variables from a container's `envFrom` and `env`, in the order of their definition.

    `lookup` fetches a Secret or ConfigMap, and `paths` translates mount paths to paths on the host.
    """
    env: dict[str, str] = {}
    for source in container.get("envFrom", ()):
        env |= _all_of(source, lookup)
    for entry in container.get("env", ()):
        if "valueFrom" in entry:
            value = _value_from(entry["valueFrom"], container, pod, lookup)
        else:
            value = expand(paths.text(entry.get("value") or ""), env)
        if value is not None:
            env[entry["name"]] = value
    return env


def _all_of(source: Object, lookup: Lookup) -> dict[str, str]:
    kind = "Secret" if "secretRef" in source else "ConfigMap"
    reference = source.get("secretRef") or source.get("configMapRef") or {}
    found = lookup(kind, reference["name"])
    if found is None:
        if reference.get("optional"):
            return {}
        raise _missing(kind, reference["name"])
    return {source.get("prefix", "") + k: v for k, v in contents(kind, found).items()}


def contents(kind: str, obj: Object) -> dict[str, str]:
    """Return the values of a Secret or ConfigMap as text."""
    data = obj.get("data") or {}
    return {k: base64.b64decode(v).decode() for k, v in data.items()} if kind == "Secret" else dict(data)


def _value_from(source: Object, container: Object, pod: Object, lookup: Lookup) -> str | None:
    if "fieldRef" in source:
        return pod_field(pod, source["fieldRef"]["fieldPath"])
    if "resourceFieldRef" in source:
        kind, _, resource = source["resourceFieldRef"]["resource"].partition(".")
        amount = ((container.get("resources") or {}).get(kind) or {}).get(resource) or 0
        return str(
            math.ceil(parse_quantity(amount) / (parse_quantity(source["resourceFieldRef"].get("divisor", 1)) or 1))
        )
    kind, key = ("Secret", "secretKeyRef") if "secretKeyRef" in source else ("ConfigMap", "configMapKeyRef")
    reference = source[key]
    found = lookup(kind, reference["name"])
    values = contents(kind, found) if found is not None else {}
    if reference["key"] in values:
        return values[reference["key"]]
    if reference.get("optional"):
        return None
    if found is None:
        raise _missing(kind, reference["name"])
    raise PodError("CreateContainerConfigError", f'no key "{reference["key"]}" in {kind} "{reference["name"]}"')


def _missing(kind: str, name: str) -> PodError:
    return PodError("CreateContainerConfigError", f'{kind.lower()} "{name}" not found')


def pod_field(pod: Object, path: str) -> str:
    """Return the field of a pod at `path` as the downward API does; empty if it is not set."""
    if match := _FIELD_KEY.match(path):
        return str((pod["metadata"].get(match[1]) or {}).get(match[2], ""))
    value = value_at(pod, path)
    return "" if value is None else str(value)


def probe_command(words: Sequence[str], env: Mapping[str, str], paths: MountPathRewriter) -> list[str]:
    """Return the command line of an exec probe, with real paths and expanded variables."""
    return [expand(w, env) for w in paths.texts(words)]
