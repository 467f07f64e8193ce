"""A cluster with a proxy, and what its pods report."""

from dataclasses import replace
from typing import Any

from ..stage import Stage, change, told


async def enable(stage: Stage, **proxy: Any) -> list[str]:
    """Turn the proxy on, and return its pods."""
    change(stage, proxy={"enabled": True, **proxy})
    await stage.settle()
    return proxies(stage)


def proxies(stage: Stage, role: str = "") -> list[str]:
    names = [name for name in stage.named("Pod") if "-proxy-" in name]
    return [name for name in names if role in ("", stage.pod(name)["metadata"]["labels"].get("borealis.dev/role"))]


def uid_of(stage: Stage, pod: str) -> str:
    return str(stage.pod(pod)["metadata"]["uid"])


def report(stage: Stage, *pods: str, **changes: Any) -> None:
    statuses = stage.world.proxies.statuses
    for uid in (uid_of(stage, pod) for pod in pods):
        statuses[uid] = replace(statuses[uid], **changes)


def verdict(stage: Stage) -> tuple[str, str]:
    found = told(stage)["ProxyReady"]
    return found["status"], found["reason"]
