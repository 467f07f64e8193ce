"""Container probes: single attempts, and the health state that results from the probe's thresholds."""

import asyncio
import os
import re
import signal
import ssl
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import cache
from typing import Any
from urllib.parse import quote

from borealis_engine.contract.addresses import join_host_port

Object = Mapping[str, Any]
Exec = Callable[[Sequence[str], float], Awaitable[bool]]
_SUCCESS = re.compile(rb"HTTP/1\.[01] [23]\d\d\s")


@dataclass(slots=True, kw_only=True)
class ProbeState:
    """State of one probe; `healthy` is None until a threshold is reached."""

    success_threshold: int
    failure_threshold: int
    healthy: bool | None = None
    streak: int = 0  # attempts in a row with the result `last`
    last: bool | None = None

    def count(self, success: bool) -> bool | None:
        """Record one probe result, and return whether the container is healthy; None until a threshold is reached."""
        self.streak = self.streak + 1 if success is self.last else 1
        self.last = success
        threshold = self.success_threshold if success else self.failure_threshold
        if self.streak >= threshold:
            self.healthy = success
        return self.healthy


async def watch_probe(
    probe: Object, attempt: Callable[[], Awaitable[bool]], tell: Callable[[bool], None], *, until: bool | None = None
) -> None:
    """Run a probe periodically, and report each state change to `tell`. Return once the state equals `until`."""
    verdict = ProbeState(
        success_threshold=probe.get("successThreshold", 1), failure_threshold=probe.get("failureThreshold", 3)
    )
    await asyncio.sleep(probe.get("initialDelaySeconds", 0))
    while True:
        before = verdict.healthy
        state = verdict.count(await attempt())
        if state is not None and state != before:
            tell(state)
        if state is not None and state is until:
            return
        await asyncio.sleep(probe.get("periodSeconds", 10))


async def probe_once(probe: Object, *, address: str, ports: Mapping[str, int], run: Exec) -> bool:
    """Run a container's exec, HTTP or TCP probe once, and return whether it succeeded."""
    timeout = float(probe.get("timeoutSeconds", 1))
    if "exec" in probe:
        return await run(probe["exec"]["command"], timeout)
    action = probe.get("httpGet") or probe.get("tcpSocket") or {}
    port = action.get("port", 0)
    number = ports.get(port, 0) if isinstance(port, str) and not port.isdigit() else int(port)
    host = action.get("host") or address
    return await (_http if "httpGet" in probe else _tcp)(action, host, number, timeout)


async def _http(action: Object, host: str, port: int, timeout: float) -> bool:
    """Send an HTTP probe on a raw socket. A cluster needs a dozen per second, and a client library costs far more."""
    given = {h["name"].title(): h["value"] for h in action.get("httpHeaders", ())}
    defaults = {"Host": join_host_port(host, port), "Connection": "close"}
    headers = "".join(f"{name}: {value}\r\n" for name, value in (defaults | given).items())
    path = quote(action.get("path", "").removeprefix("/"), safe="/?&=%:+,;@")
    try:
        async with asyncio.timeout(timeout):
            context = _unverified() if action.get("scheme") == "HTTPS" else None
            reader, writer = await asyncio.open_connection(host, port, ssl=context)
            with closing(writer):
                writer.write(f"GET /{path} HTTP/1.1\r\n{headers}\r\n".encode())
                return _SUCCESS.match(await reader.readline()) is not None
    except TimeoutError, OSError, ValueError:  # the last one for a line without end
        return False


@cache
def _unverified() -> ssl.SSLContext:
    """Return a context that takes any certificate, as the kubelet's probes do."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


async def _tcp(_: Object, host: str, port: int, timeout: float) -> bool:
    try:
        async with asyncio.timeout(timeout):
            _reader, writer = await asyncio.open_connection(host, port)
    except OSError, TimeoutError:
        return False
    writer.close()
    return True


async def run_command(words: Sequence[str], timeout: float, *, env: Mapping[str, str], directory: str) -> bool:
    """Run an exec probe; return whether it ended with status 0 within `timeout` seconds."""
    try:
        process = await asyncio.create_subprocess_exec(
            *words,
            env=dict(env),
            cwd=directory,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.DEVNULL,
            stderr=asyncio.subprocess.DEVNULL,
            start_new_session=True,
        )
    except OSError:
        return False
    try:
        async with asyncio.timeout(timeout):
            return await process.wait() == 0
    except TimeoutError:
        return False
    finally:
        if process.returncode is None:
            os.killpg(process.pid, signal.SIGKILL)
            await process.wait()
