"""The context and namespace that kubectl would use, from kubeconfig files and the pod's service account.

The rules are those of client-go (`tools/clientcmd`): in a list of files the first value wins, and a file that is
missing or empty is skipped. The Python Kubernetes client would use the last file's `current-context` instead, so it is
always passed the context name that is resolved here.
"""

import os
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import yaml
from borealis_engine.service.paths import is_file

from borealis_manage.errors import CommandError

DEFAULT_NAMESPACE: Final = "default"
LOCAL_CONTEXT: Final = "borealis-local"  # the name of context, cluster and user in local mode's kubeconfig
ENV_STATE: Final = "BOREALIS_STATE"  # the directory of local mode, which has that kubeconfig
SERVICE_ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
REMEDY: Final = "set KUBECONFIG or --context, or run `borealis local up`"


@dataclass(frozen=True, slots=True, kw_only=True)
class Context:
    """A context of a kubeconfig."""

    name: str
    namespace: str  # empty if it names none
    local: bool  # whether it points to local mode
    plugin: str  # the program that its user's credentials come from; empty if there is none
    files: tuple[Path, ...]  # the kubeconfig files that are not empty


def split_paths(paths: str) -> list[Path]:
    """Split a path list, such as the value of KUBECONFIG, into absolute paths."""
    return [Path(os.path.expanduser(path)).absolute() for path in paths.split(os.pathsep) if path]


def find_context(paths: Sequence[Path], name: str = "") -> Context | None:
    """Return the context `name`, or the current one; None if the files do not have it."""
    configs = {path: config for path in paths if (config := _read(path))}
    name = name or next((each["current-context"] for each in configs.values() if each.get("current-context")), "")
    for entry in (entry for config in configs.values() for entry in config.get("contexts") or ()):
        if str(entry.get("name")) == str(name):
            context = entry.get("context") or {}
            namespace = str(context.get("namespace") or "")
            local = context.get("cluster") == LOCAL_CONTEXT
            plugin = _find_plugin(configs.values(), context.get("user"))
            return Context(name=name, namespace=namespace, local=local, plugin=plugin, files=tuple(configs))
    return None


def _find_plugin(configs: Iterable[dict[str, Any]], user: object) -> str:
    for entry in (entry for config in configs for entry in config.get("users") or ()):
        if entry.get("name") == user:
            return str(((entry.get("user") or {}).get("exec") or {}).get("command", ""))
    return ""


def _read(path: Path) -> dict[str, Any]:
    try:
        config = yaml.safe_load(path.read_text(encoding="utf-8")) or {}
    except FileNotFoundError:
        return {}
    except UnicodeDecodeError:
        raise CommandError(f"cannot use the kubeconfig {path}: save it as UTF-8") from None
    except (OSError, yaml.YAMLError) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is not YAML"  # the parser would quote secrets
        raise CommandError(f"cannot use the kubeconfig {path} ({reason}): {REMEDY}") from None
    if not isinstance(config, dict) or not all(_is_section(config, kind) for kind in ("cluster", "context", "user")):
        raise CommandError(f"cannot use the kubeconfig {path} (it is something else): {REMEDY}")
    if config and not is_file(path):  # the kubernetes package reads it a second time
        raise CommandError(f"cannot use the kubeconfig {path} (it is a pipe): save it as a file")
    return config


def _is_section(config: dict[str, Any], kind: str) -> bool:
    """Return whether the clusters, contexts or users of a kubeconfig are a list of named mappings."""
    entries = config.get(f"{kind}s") or []
    return isinstance(entries, list) and all(
        isinstance(each, dict) and "name" in each and isinstance(each.get(kind) or {}, dict) for each in entries
    )


def is_in_pod() -> bool:
    """Return whether this process runs in a pod that has a service account's token."""
    address = all(os.environ.get(f"KUBERNETES_SERVICE_{part}") for part in ("HOST", "PORT"))
    return address and is_file(SERVICE_ACCOUNT / "token")


def find_default_namespace() -> str:
    """Return the namespace to use if the context has none: the pod's own inside a pod, and otherwise `default`."""
    if not is_in_pod():
        return DEFAULT_NAMESPACE
    file = SERVICE_ACCOUNT / "namespace"
    return os.environ.get("POD_NAMESPACE") or (file.read_text().strip() if is_file(file) else "") or DEFAULT_NAMESPACE
