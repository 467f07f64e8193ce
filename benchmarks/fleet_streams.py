"""Stand-ins for the agents of many clusters: real TLS streams of statuses.

All clusters have pods of the same names under one authority, so one address for each name serves them all. A process of
its own sends the statuses, and a busy stand-in for the API server silences no stream.

Only PACED streams repeat their status as agents do; the others send it once. All of them at that pace would take more
than the two cores on which the operator, the pods and the API server run here.
"""

import asyncio
import time
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from multiprocessing import get_context
from multiprocessing.synchronize import Event
from pathlib import Path
from typing import Final

import uvloop
from borealis_engine.contract import names
from borealis_engine.contract.status import StorageStatus
from borealis_engine.service.accept_limiter import raise_descriptor_limit
from borealis_engine.transport.tls import load_tls
from borealis_operator.execute.certificates import Validity, issue_leaf, make_authority
from borealis_operator.observe.peer_identity import PodStatus
from borealis_operator.observe.port import Credentials, PodAddress

from benchmarks.processes import BenchmarkFailed

NETWORK: Final = "127.78.0"
START_S: Final = 60.0
PACED: Final = 200


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamingPods:
    """What the operator needs to listen to the pods of one cluster."""

    credentials: Credentials
    addresses: tuple[PodAddress, ...]


@contextmanager
def stream_statuses(folder: Path, statuses: Iterable[PodStatus]) -> Iterator[StreamingPods]:
    """Send each status from an address of its own during the block. Certificates go into `folder`."""
    valid = Validity(now=time.time(), lifetime_s=3600)
    authority = make_authority("uid", valid)
    trusted = authority.certificate.pem
    for role in (names.ROLE_STORAGE, names.ROLE_INSTANCE):
        leaf = issue_leaf(authority, "uid", role, valid)
        (secret := folder / f"fleet-{role}").mkdir()
        for name, text in (("ca.crt", trusted), ("tls.crt", leaf.certificate.pem), ("tls.key", leaf.key)):
            (secret / name).write_text(text)
    ours = issue_leaf(authority, "uid", names.ROLE_OPERATOR, valid)
    credentials = Credentials(cluster_uid="uid", ca=trusted, certificate=ours.certificate.pem, key=ours.key)
    lines = {_place(status, f"{NETWORK}.{n}"): f"{status.to_json()}\n".encode() for n, status in enumerate(statuses, 1)}
    spawn = get_context("spawn")
    listening = spawn.Event()
    process = spawn.Process(target=_run, args=(folder, lines, listening), daemon=True)
    process.start()
    try:
        if not listening.wait(START_S):
            raise BenchmarkFailed(f"the faked pods do not listen on {NETWORK}.*:{names.CONTROL_PORT}")
        yield StreamingPods(credentials=credentials, addresses=tuple(lines))
    finally:
        process.kill()
        process.join()


def _place(status: PodStatus, address: str) -> PodAddress:
    if isinstance(status, StorageStatus):
        return PodAddress(address=address, name=status.name, role=names.ROLE_STORAGE, member=status.member)
    return PodAddress(address=address, name=status.name, role=names.ROLE_INSTANCE)


def _run(folder: Path, lines: dict[PodAddress, bytes], listening: Event) -> None:
    raise_descriptor_limit()
    uvloop.run(_serve(folder, lines, listening))


async def _serve(folder: Path, lines: dict[PodAddress, bytes], listening: Event) -> None:
    servers, paced = [], asyncio.Semaphore(PACED)
    for pod, line in lines.items():
        context = load_tls(folder / f"fleet-{pod.role}", cluster_uid="uid").server
        answer = partial(_answer, line, paced)
        servers.append(await asyncio.start_server(answer, pod.address, names.CONTROL_PORT, ssl=context))
    listening.set()
    await asyncio.gather(*(server.serve_forever() for server in servers))


async def _answer(
    line: bytes, paced: asyncio.Semaphore, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Answer probes, and then stream. HTTP is written by hand, to leave the machine's CPU to the operator."""
    with closing(writer), suppress(OSError, asyncio.IncompleteReadError):  # the operator has hung up
        while names.EVENTS.encode() not in await reader.readuntil(b"\r\n\r\n"):
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(line), line))
        writer.write(b"HTTP/1.0 200 OK\r\n\r\n" + line)
        async with paced:
            while not writer.is_closing():
                writer.write(line)
                await asyncio.sleep(names.EVENTS_HEARTBEAT_S)
