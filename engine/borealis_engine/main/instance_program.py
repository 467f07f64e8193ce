"""What the programs of an instance pod share: their environment, their ports, and how they begin and end."""

import argparse
import asyncio
import os
import secrets
import signal
import sys
import threading
from collections.abc import Callable, Mapping
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final, Generic, TypeAlias, TypeVar

import uvloop

from borealis_engine.backup.loans import BorrowedBackup
from borealis_engine.backup.origin import BackupOrigin
from borealis_engine.client.members import Members
from borealis_engine.contract import names
from borealis_engine.contract.backup import BackupPlace
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.volume import Lsn, VolumeConfig
from borealis_engine.control.server import Changes, Command, Reply, Surface, serve_control, serve_probes
from borealis_engine.main.environment import ConfigInvalid, Environment
from borealis_engine.main.logs import JsonLines, log_as_json
from borealis_engine.postgres.account import choose_account
from borealis_engine.postgres.attached import Site
from borealis_engine.postgres.binaries import find_binaries
from borealis_engine.postgres.errors import PostgresError
from borealis_engine.postgres.lives import InstanceIdentity, Lives
from borealis_engine.postgres.memory import memory_limit
from borealis_engine.postgres.metrics import make_registry
from borealis_engine.postgres.origin import OpenOrigin, Point, open_source
from borealis_engine.postgres.process import reap_strangers
from borealis_engine.postgres.settings import LocalSettings, choose_buffers
from borealis_engine.postgres.tuning import parse_settings
from borealis_engine.transport.door import raise_descriptor_limit
from borealis_engine.transport.errors import TlsInvalid
from borealis_engine.transport.tls import Tls, load_tls

REAP_S: Final = 5.0  # seconds between two looks for dead child processes, where the program is PID 1
ENVIRONMENT: Final = f"""\
environment:
  {names.ENV_CLUSTER}, {names.ENV_CLUSTER_UID}   name and uid of the DBCluster
  {names.ENV_VOLUME}      VolumeConfig as JSON
  {names.ENV_ZONE}        zone of this instance: it reads from storage nodes there first
  {names.ENV_DATA_DIR}    where data directories are made and thrown away
  {names.ENV_RUN_DIR}     unix sockets; a short path
  {names.ENV_TLS_DIR}     holds ca.crt, tls.crt and tls.key (role {names.ROLE_INSTANCE})
  {names.ENV_SERVER_TLS_DIR}  holds tls.crt and tls.key that PostgreSQL shows to clients; default: no TLS
  {names.ENV_SETTINGS}    parameters of PostgreSQL, Settings as JSON; default: none
  {names.ENV_SOURCE_POINT}  where a new volume begins: `latest`, an LSN or a time of another volume; default: empty
  {names.ENV_SOURCE_BACKUP}  its backup, BackupPlace as JSON; default: the first origin in {names.ENV_VOLUME}
  {names.ENV_GUEST_TLS_DIR.format("N")}  certificates (role {names.ROLE_GUEST}) for origin N, from 0 on
  {names.ENV_BACKUP_SECRET_DIR}  settings and credentials of the object store; default: those of the environment
  {names.ENV_SOURCE_SECRET_DIR}  the same for the backup that the volume begins with
  {names.ENV_LEASE_SECONDS}   default {names.DEFAULT_LEASE_S:g}
  {names.ENV_ENGINE_VERSION}  major of PostgreSQL; default: the newest found
  {names.ENV_PG_BIN}      directory of PostgreSQL's server programs; default: searched for
  {names.ENV_POD_NAME}, {names.ENV_POD_IP}   who and where it is; it binds to that address
"""
Commands: TypeAlias = Mapping[tuple[str, str], Command]
L = TypeVar("L", bound=Lives)


@dataclass(frozen=True, slots=True, kw_only=True)
class InstanceConfiguration:
    """The checked environment of an instance pod."""

    cluster: str
    host: str
    site: Site
    identity: InstanceIdentity
    volume: VolumeConfig
    guests: Mapping[str, Tls]  # credentials for the volume's origins, by the uid of each
    borrowed: BorrowedBackup | None  # the blobs of the volume that may lie in a backup alone
    settings: Settings
    open_origin: OpenOrigin | None  # leads to what a new volume begins with; None for an empty database
    backup: tuple[BackupPlace, Path | None] | None  # where to make a backup, and the credentials


def read_configuration(environment: Environment, listen: Callable[[str], tuple[str, ...]]) -> InstanceConfiguration:
    """Read the environment. `listen` returns where PostgreSQL listens, by the pod's address.

    Raise ConfigInvalid, TlsInvalid or PostgresError, which name the variable and the remedy.
    """
    volume = environment.volume()
    host = environment.text(names.ENV_POD_IP, "set it from status.podIP (downward API)")
    name = environment.text(names.ENV_POD_NAME, "set it from metadata.name (downward API)")
    run = environment.folder(names.ENV_RUN_DIR, "give an absolute, short path for unix sockets")
    source_secret = environment.optional_folder(names.ENV_SOURCE_SECRET_DIR)
    place = LocalSettings(
        name=name,
        addresses=listen(host),
        port=names.POSTGRES_PORT,
        sockets=str(run),
        shared_buffers=choose_buffers(memory_limit()),
    )
    return InstanceConfiguration(
        cluster=environment.text(names.ENV_CLUSTER, "give the name of the DBCluster"),
        host=host,
        volume=volume,
        guests=read_guests(environment, volume),
        borrowed=BorrowedBackup(volume.backup_read, source_secret) if volume.backup_read else None,
        settings=read_settings(environment),
        open_origin=read_origin(environment, volume),
        backup=read_backup(environment, names.ENV_BACKUP, names.ENV_BACKUP_SECRET_DIR),
        site=Site(
            data=environment.folder(names.ENV_DATA_DIR, "give the absolute path of a writable directory"),
            run=run,
            place=place,
            binaries=find_binaries(os.environ),
            account=choose_account(),
            server_tls=environment.optional_folder(names.ENV_SERVER_TLS_DIR),
        ),
        identity=_read_identity(environment, name, volume),
    )


def _read_identity(environment: Environment, name: str, volume: VolumeConfig) -> InstanceIdentity:
    secret = environment.folder(names.ENV_TLS_DIR, "mount the Secret <cluster>-tls-instance and give its absolute path")
    return InstanceIdentity(
        name=name,
        zone=environment.text(names.ENV_ZONE, "give the zone that the pod is bound to"),
        lease=environment.seconds(names.ENV_LEASE_SECONDS, names.DEFAULT_LEASE_S),
        tls=load_tls(secret, cluster_uid=volume.cluster_uid),
    )


def read_settings(environment: Environment) -> Settings:
    """Return the user's PostgreSQL parameters as they were when the pod was created.

    Raise ConfigInvalid if they are malformed.
    """
    remedy = "give Settings as JSON, or leave it out"
    try:
        return parse_settings(environment.text(names.ENV_SETTINGS, remedy, "{}"))
    except ValueError as error:
        raise ConfigInvalid(f"{names.ENV_SETTINGS} cannot be read ({error}): {remedy}") from error


def read_origin(environment: Environment, volume: VolumeConfig) -> OpenOrigin | None:
    """Return the way to the content with which a new volume begins.

    Raise ConfigInvalid if a variable is malformed.
    """
    remedy = "give `latest`, an LSN, or a time such as 2026-05-04T03:02:01Z"
    text = environment.text(names.ENV_SOURCE_POINT, remedy, "")
    if not text:
        return None
    try:
        point = Point.parse(text)
    except ValueError as error:
        raise ConfigInvalid(f"{names.ENV_SOURCE_POINT}={text} cannot be read ({error}): {remedy}") from error
    if backup := read_backup(environment, names.ENV_SOURCE_BACKUP, names.ENV_SOURCE_SECRET_DIR):
        return lambda members, _: BackupOrigin(point, *backup, own=volume.cluster_uid, borrows=bool(members.backup))
    return partial(open_source, point)


def read_guests(environment: Environment, volume: VolumeConfig) -> dict[str, Tls]:
    """Return the credentials for the volume's origins. Those of an origin that was deleted since are gone."""
    found = dict[str, Tls]()
    for number, origin in enumerate(volume.origins):
        folder, uid = environment.optional_folder(names.ENV_GUEST_TLS_DIR.format(number)), origin.config.cluster_uid
        if folder is not None and (folder / "tls.key").exists():
            found[uid] = load_tls(folder, cluster_uid=uid)
    return found


def read_backup(environment: Environment, variable: str, secret: str) -> tuple[BackupPlace, Path | None] | None:
    """Return the backup that a variable names, and the folder that the variable `secret` names; None without one.

    Raise ConfigInvalid if it is malformed.
    """
    remedy = "give a BackupPlace as JSON, or leave it out"
    text = environment.text(variable, remedy, "")
    if not text:
        return None
    try:
        place = BackupPlace.from_json(text)
    except (TypeError, ValueError) as error:
        raise ConfigInvalid(f"{variable} cannot be read ({error}): {remedy}") from error
    return place, environment.optional_folder(secret)


async def tune(instance: Lives, body: bytes) -> Reply:
    """Carry out the command that sends the user's parameters.

    Statuses: 200 done, 202 waits for PostgreSQL's start, 400 malformed, 503 PostgreSQL did not do it.
    """
    try:
        done = await instance.tune(parse_settings(body))
    except ValueError as error:
        return Reply(status=400, body={"error": str(error)})
    except PostgresError as error:
        return Reply(status=503, body={"error": str(error)})
    return Reply(status=200 if done else 202)


@dataclass(frozen=True, slots=True, kw_only=True)
class InstanceProgram(Generic[L]):
    """A program that runs one PostgreSQL on the volume."""

    name: str
    description: str
    epilog: str
    listen: Callable[[str], tuple[str, ...]]  # returns where PostgreSQL listens, by the pod's address
    make: Callable[[InstanceConfiguration, Members, Callable[[], None]], L]  # the last one is called at each change
    commands: Callable[[L], Commands]

    def main(self) -> None:
        """Run the program. Exit statuses: 0 after SIGTERM, 1 if a new process is needed, 2 for a wrong environment."""
        parser = argparse.ArgumentParser(
            prog=self.name,
            description=self.description,
            epilog=self.epilog,
            formatter_class=argparse.RawDescriptionHelpFormatter,
        )
        parser.parse_args()
        try:
            configuration = read_configuration(Environment(), self.listen)
        except (ConfigInvalid, TlsInvalid, PostgresError) as error:
            sys.exit(self._complain(str(error), 2))
        raise_descriptor_limit()
        lines = log_as_json(cluster=configuration.cluster, node=configuration.identity.name)
        try:
            asked = uvloop.run(self._run(configuration, lines))
        except (PostgresError, OSError) as error:
            sys.exit(self._complain(str(error), 1))
        sys.exit(0 if asked else 1)

    async def _run(self, configuration: InstanceConfiguration, lines: JsonLines) -> bool:
        """Run the instance.

        Return True after SIGTERM or SIGINT, and False if it ended by itself and needs a new process.
        """
        stop, loop = asyncio.Event(), asyncio.get_running_loop()
        for signum in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(signum, stop.set)
        changes, identity, host = Changes(), configuration.identity, configuration.host
        members = Members(
            tls=identity.tls, identity=secrets.token_hex(8), config=configuration.volume, guests=configuration.guests,
            backup=configuration.borrowed,
        )  # fmt: skip
        instance = self.make(configuration, members, changes.changed)
        # A look at D takes the leader back from the fast path, which only the event loop may do
        lines.where = lambda: instance.where if threading.current_thread() is threading.main_thread() else (0, Lsn(0))
        surface = Surface(
            status=lambda: instance.status,
            configure=instance.configure,
            configuration=lambda: members.config,
            ready=lambda: instance.ready,
            commands=self.commands(instance),
            metrics=make_registry(lambda: instance.status, instance.counters, lambda: instance.member_health),
            dropped=instance.counters.drop,
        )
        async with AsyncExitStack() as stack:
            await asyncio.to_thread(configuration.site.prepare)
            await stack.enter_async_context(serve_control(surface, changes, identity.tls, host=host))
            await stack.enter_async_context(serve_probes(surface, host=host))
            if os.getpid() == 1:
                reaping = loop.create_task(_reap())
                stack.callback(reaping.cancel)
            return await instance.run(stop)

    def _complain(self, message: str, status: int) -> int:
        sys.stderr.write(f"{self.name}: {message}\n")
        return status


async def _reap() -> None:
    while True:
        reap_strangers()
        await asyncio.sleep(REAP_S)
