"""`borealis-storage`: runs one member of a volume. Its environment configures it."""

import argparse
import asyncio
import logging
import signal
import sys
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace

import uvloop

from borealis_engine.contract import names
from borealis_engine.contract.status import Claim
from borealis_engine.contract.volume import MemberId
from borealis_engine.main.environment import ConfigInvalid, Environment
from borealis_engine.main.logs import JsonLines, log_as_json
from borealis_engine.service.accept_limiter import raise_descriptor_limit
from borealis_engine.service.heap import share_one_heap, trim_heap_when_idle
from borealis_engine.storage.disk.errors import StoreError
from borealis_engine.storage.disk.lock import DiskLock
from borealis_engine.storage.server.disk_wait import DiskLockWait
from borealis_engine.storage.server.node import StorageNode, StorageSettings
from borealis_engine.storage.server.pages.keeper import HASTY, PAGE_PACE
from borealis_engine.volume.transport.control_server import Changes, Reply, Surface, serve_control, serve_probes
from borealis_engine.volume.transport.errors import TlsInvalid
from borealis_engine.volume.transport.tasks import start_task
from borealis_engine.volume.transport.tls import Tls, load_tls

log = logging.getLogger("borealis-storage")

EXAMPLE = f"""\
environment:
  {names.ENV_CLUSTER}, {names.ENV_CLUSTER_UID}   name and uid of the DBCluster
  {names.ENV_MEMBER_ID}   identity of this disk, 16 hex digits
  {names.ENV_FORMAT}      true: an empty disk may become this member (default false)
  {names.ENV_VOLUME}      VolumeConfig as JSON
  {names.ENV_DATA_DIR}    where the journal and the images are kept
  {names.ENV_TLS_DIR}     holds ca.crt, tls.crt and tls.key (role {names.ROLE_STORAGE})
  {names.ENV_LEASE_SECONDS}   default {names.DEFAULT_LEASE_S:g}
  {names.ENV_POD_NAME}, {names.ENV_POD_IP}   who and where it is; it binds to that address alone
  {names.ENV_HASTY_IMAGES}   true: drop what makers of images leave behind after {HASTY.grace_s:g} s (default false)

ports: {names.LOG_PORT} log protocol, {names.CONTROL_PORT} control (both mTLS), {names.PROBE_PORT} probes and metrics

example:
  {names.ENV_CLUSTER}=demo {names.ENV_CLUSTER_UID}=5d4c {names.ENV_MEMBER_ID}=00112233aabbccdd \\
  {names.ENV_FORMAT}=true {names.ENV_DATA_DIR}=/var/lib/borealis {names.ENV_TLS_DIR}=/etc/borealis/tls \\
  {names.ENV_VOLUME}="$(cat volume.json)" {names.ENV_POD_NAME}=demo-storage-0 {names.ENV_POD_IP}=10.0.0.7 \\
  borealis-storage
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class StorageConfiguration:
    """The configuration of a storage node, parsed from its environment variables."""

    cluster: str
    storage: StorageSettings
    tls: Tls


def read_configuration(environment: Environment) -> StorageConfiguration:
    """Read the environment. Raise ConfigInvalid or TlsInvalid, which name the variable and the remedy."""
    volume = environment.volume()
    settings = StorageSettings(
        name=environment.text(names.ENV_POD_NAME, "set it from metadata.name (downward API)"),
        member=MemberId(environment.text(names.ENV_MEMBER_ID, "give 16 hex digits that name this disk")),
        config=volume,
        data=environment.folder(names.ENV_DATA_DIR, "give the absolute path where the volume is mounted"),
        allow_format=environment.flag(names.ENV_FORMAT, default=False),
        lease_s=environment.seconds(names.ENV_LEASE_SECONDS, names.DEFAULT_LEASE_S),
        host=environment.text(names.ENV_POD_IP, "set it from status.podIP (downward API)"),
        page_pace=HASTY if environment.flag(names.ENV_HASTY_IMAGES, default=False) else PAGE_PACE,
    )
    folder = environment.folder(names.ENV_TLS_DIR, "mount the Secret <cluster>-tls-storage and give its absolute path")
    return StorageConfiguration(
        cluster=environment.text(names.ENV_CLUSTER, "give the name of the DBCluster"),
        storage=settings,
        tls=load_tls(folder, cluster_uid=volume.cluster_uid),
    )


# Exit status EX_TEMPFAIL (sysexits.h): the container runtime starts the program again, which opens the disk again
AGAIN = 75


def make_surface(storage: StorageNode) -> Surface:
    """Return the status, probes, metrics and commands that the node's HTTP servers expose.

    The liveness probe fails once the node needs a restart, in case the process does not exit by itself.
    """
    return Surface(
        status=storage.status,
        progress=storage.progress,
        is_resting=lambda: storage.shell.pulse.is_resting,
        essence=lambda status: replace(status, bytes_free=status.bytes_free.bit_length(), clock=0),
        configure=storage.configure,
        configuration=lambda: storage.node.config,
        ready=lambda: storage.fit,
        healthy=lambda: not storage.renewal.is_set(),
        metrics=storage.metrics.registry,
        dropped=storage.metrics.dropped,
        commands={("PUT", names.CLAIM): lambda body: _hold_to(storage, body)},
    )


async def run(configuration: StorageConfiguration, lines: JsonLines) -> int:
    """Run the storage node until SIGTERM or SIGINT, and return the exit status.

    The node also exits, in order to be restarted, after a failure that a restart may resolve, as when a full disk has
    free space again. `lines` is the log formatter, which is set up to add the node's epoch and LSN to each message.
    """
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for signum in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signum, stop.set)
    lock = DiskLock(configuration.storage.data)  # the kernel releases it when the process ends
    if not await DiskLockWait(configuration.storage, lock).wait(stop, configuration.tls):
        return 0
    storage = StorageNode(configuration.storage, configuration.tls)
    changes = Changes()
    lines.where = lambda: (storage.node.durable.epoch, storage.node.durable.flush)
    surface = make_surface(storage)
    host = configuration.storage.host
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(storage.running(changes))
        await stack.enter_async_context(serve_control(surface, changes, configuration.tls, host=host))
        await stack.enter_async_context(serve_probes(surface, host=host))
        stack.callback(start_task(trim_heap_when_idle(), "the trimming of the heap").cancel)
        log.info("storage node is serving on %s in state %s", host, storage.state.value)
        renewing = asyncio.create_task(storage.renewal.wait())
        renewing.add_done_callback(lambda _: stop.set())
        await stop.wait()
        renewing.cancel()
        log.info("storage node is stopping")
    return AGAIN if storage.renewal.is_set() else 0


async def _hold_to(storage: StorageNode, body: bytes) -> Reply:
    try:
        claim = Claim.from_json(body)
    except (AttributeError, TypeError, ValueError) as error:
        return Reply(status=400, body={"error": f"not a Claim: {error}"})
    storage.hold_to(claim)
    if claim.frees_orphans and storage.shell.spill is not None:
        await asyncio.to_thread(storage.shell.spill.release_orphans)
    return Reply(status=200)


def main() -> None:
    """Run the program `borealis-storage`.

    Exit statuses: 1 for an unusable disk or address, 2 for a wrong environment, 75 to ask for a restart. Subcommands
    such as `inspect` have their own exit statuses.
    """
    if sys.argv[1:]:
        _run_command()
    try:
        configuration = read_configuration(Environment())
    except (ConfigInvalid, TlsInvalid) as error:
        sys.exit(_complain(str(error), 2))
    raise_descriptor_limit()
    share_one_heap()
    lines = log_as_json(cluster=configuration.cluster, node=configuration.storage.name)
    try:
        sys.exit(uvloop.run(run(configuration, lines)))
    except (StoreError, OSError) as error:
        sys.exit(_complain(str(error), 1))


def _run_command() -> None:
    """Run the command that the arguments name, and exit."""
    # Imported here because a serving node needs none of them
    from borealis_engine.main import backup_commands, image_commands, inspection

    parser = argparse.ArgumentParser(
        prog="borealis-storage",
        description=(
            "Runs one storage node of a Borealis volume. Without a command, it is configured by environment variables."
        ),
        epilog=EXAMPLE,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.set_defaults(work=None)
    commands = parser.add_subparsers(metavar="COMMAND", title="commands (without one it serves)")
    inspection.add_commands(commands)
    image_commands.add_commands(commands)
    backup_commands.add_commands(commands)
    given = parser.parse_args()
    if given.work:
        sys.exit(given.work(given))


def _complain(message: str, status: int) -> int:
    sys.stderr.write(f"borealis-storage: {message}\n")
    return status


if __name__ == "__main__":
    main()
