"""Code shared by the programs of instance pods: reading the environment, serving the ports, startup and shutdown."""

import argparse
import asyncio
import os
import secrets
import signal
import sys
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final, Protocol

import uvloop

from borealis_engine.contract import names
from borealis_engine.contract.backup import BackupPlace
from borealis_engine.contract.engines import DEFAULT_ENGINE
from borealis_engine.contract.insights import ENV_INSIGHTS_TOKEN
from borealis_engine.contract.serverless import ENV_SERVERLESS, CapacityRange
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.statistics import STATISTICS
from borealis_engine.contract.status import Claim, InstanceStatus, Role
from borealis_engine.contract.volume import Lsn, VolumeConfig
from borealis_engine.instance.agent.attachment import Attachment, InstanceIdentity
from borealis_engine.instance.agent.monitoring.metrics import make_registry
from borealis_engine.instance.agent.settings.kept_settings import keep_volume, read_kept_volume
from borealis_engine.instance.agent.settings.tuning import parse_settings
from borealis_engine.instance.agent.travel.origin import OpenOrigin, open_source
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import InstanceSetup, LocalSettings, choose_buffers
from borealis_engine.main.confinement import confine_server
from borealis_engine.main.encryption import read_kms_key, require_key
from borealis_engine.main.engines import choose_engine, open_engine
from borealis_engine.main.environment import ConfigInvalid, Environment
from borealis_engine.main.insights import open_insights
from borealis_engine.main.log_export import export_logs, list_reports, read_trail
from borealis_engine.main.logs import JsonLines, log_as_json
from borealis_engine.offsite.backup.borrowed_backup import BorrowedBackup
from borealis_engine.offsite.backup.origin import BackupOrigin
from borealis_engine.service.accept_limiter import raise_descriptor_limit
from borealis_engine.service.heap import share_one_heap, trim_heap_when_idle
from borealis_engine.service.host.account import choose_account
from borealis_engine.service.host.disk_space import find_node_disk
from borealis_engine.service.host.errors import InstanceError
from borealis_engine.service.host.memory import memory_limit
from borealis_engine.service.host.path_aliases import name_socket_folder
from borealis_engine.service.host.process import reap_orphans
from borealis_engine.service.paths import exists
from borealis_engine.service.rest import is_resting, rest_when_idle, sleep_or_rest
from borealis_engine.service.startup import lasting_objects
from borealis_engine.volume.client.log.record_stream import SILENCE_S
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.client.spill import SpillClient
from borealis_engine.volume.core.leading.fault_detection import MemberHealth, slow_members
from borealis_engine.volume.core.point import Point
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.kms.key import KmsKey
from borealis_engine.volume.kms.wrapping import open_kms_key
from borealis_engine.volume.transport.control_server import (
    Changes,
    Command,
    Reply,
    Surface,
    serve_control,
    serve_probes,
)
from borealis_engine.volume.transport.errors import TlsInvalid
from borealis_engine.volume.transport.tasks import start_task
from borealis_engine.volume.transport.tls import Tls, load_tls

REAP_S: Final = 5.0  # interval at which a program that is PID 1 reaps dead child processes
ENVIRONMENT: Final = f"""\
environment:
  {names.ENV_CLUSTER}, {names.ENV_CLUSTER_UID}   name and uid of the DBCluster
  {names.ENV_VOLUME}      VolumeConfig as JSON
  {names.ENV_ZONE}        zone of this instance: it reads from storage nodes there first
  {names.ENV_DATA_DIR}    where data directories are made and thrown away
  {names.ENV_DATA_SHARED}  "true": that is on the node's disk, of which the kubelet wants 15 % free
  {names.ENV_DATA_LIMIT}  bytes that the pod may use of the node's disk; default: no limit
  {names.ENV_HUGE_PAGES}  bytes of huge pages that PostgreSQL may use; default: none
  {names.ENV_CONFINEMENT}  "true": Landlock hides the credentials from the server; default: as the volume says
  {names.ENV_RUN_DIR}     unix sockets
  {names.ENV_TLS_DIR}     holds ca.crt, tls.crt and tls.key (role {names.ROLE_INSTANCE})
  {names.ENV_SERVER_TLS_DIR}  holds tls.crt and tls.key that the server shows to clients; default: no TLS
  {names.ENV_SETTINGS}    parameters of the server, Settings as JSON; default: none
  {names.ENV_SOURCE_POINT}  where a new volume begins: `latest`, an LSN or a time of another volume; default: empty
  {names.ENV_SOURCE_BACKUP}  its backup, BackupPlace as JSON; default: the first origin in {names.ENV_VOLUME}
  {names.ENV_SOURCE_TEMPORARY}  `true` for a temporary clone, whose loan in that backup lapses after a day
  {names.ENV_SOURCE_ENCRYPTED}  "true": that backup must be encrypted
  {names.ENV_GUEST_TLS_DIR.format("N")}  certificates (role {names.ROLE_GUEST}) for origin N, from 0 on
  {names.ENV_BACKUP_SECRET_DIR}  settings and credentials of the object store; default: those of the environment
  {names.ENV_SOURCE_SECRET_DIR}  the same for the backup that the volume begins with
  {names.ENV_KMS_SECRET_DIR}  of an encrypted volume: the key of secret://, or address and credentials of the KMS
  {names.ENV_SOURCE_KMS_KEY_ID}, {names.ENV_SOURCE_KMS_SECRET_DIR}  the key of the source, if that is another one
  {names.ENV_KMS_CHECK_SECONDS}  between two checks of the KMS key; default 30, and 1 for secret://
  {names.ENV_KMS_GRACE_SECONDS}  for which the KMS may refuse the key; default 80, and 30 for secret://
  {names.ENV_LOG_EXPORT}  the audit log and the export of the server's log, LogExport as JSON; default: neither
  {names.ENV_LOG_SECRET_DIR}  settings and credentials of their object store
  {ENV_SERVERLESS}  CapacityRange as JSON: the agent accepts connections itself, and can pause; default: it does not
  {ENV_INSIGHTS_TOKEN}  that clients show to read statements and the performance history; default: no history
  {names.ENV_LEASE_SECONDS}   default {names.DEFAULT_LEASE_S:g}
  {names.ENV_ENGINE}      the SQL engine; default {DEFAULT_ENGINE.name}
  {names.ENV_ENGINE_VERSION}  its major version; default: the newest found
  {names.ENV_PG_BIN}      directory of PostgreSQL's server programs, or several with colons; default: searched for
  {names.ENV_MYSQL_BIN}   directory of mysqld; default: searched for
  {names.ENV_POD_NAME}, {names.ENV_POD_IP}   who and where it is; it binds to that address
"""
type Commands = Mapping[tuple[str, str], Command]


class InstanceRole(Protocol):
    """The main object of a program, such as an `Instance` or a `Materializer`, whose status the ports serve."""

    @property
    def attachment(self) -> Attachment:
        """The object that manages this pod's database server, with its readiness, parameters and counters."""

    @property
    def status(self) -> InstanceStatus:
        """The status for the operator."""

    @property
    def where(self) -> tuple[int, Lsn]:
        """The epoch and the durable LSN, which are added to every log message."""

    @property
    def member_health(self) -> tuple[MemberHealth, ...]:
        """The health of the volume's members, if this is the writer."""

    def configure(self, config: VolumeConfig) -> VolumeConfig:
        """Adopt a volume configuration if it is newer than the current one. Return the newer of the two."""

    async def run(self, stopping: asyncio.Event) -> bool:
        """Run the program until `stopping` is set, and return True. Return False if the process must be restarted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InstanceConfiguration:
    """The configuration of an instance pod, parsed from its environment variables."""

    cluster: str
    host: str
    engine: SqlEngine
    setup: InstanceSetup
    identity: InstanceIdentity
    volume: VolumeConfig
    guests: Mapping[str, Tls]  # credentials for the volume's origins, by the uid of each
    borrowed: BorrowedBackup | None  # reads blobs that may exist only in the backup that the volume was restored from
    kms_key: KmsKey | None  # None: the volume is not encrypted
    settings: Settings
    open_origin: OpenOrigin | None  # opens the source of a clone or restore; None for an empty database
    backup: tuple[BackupPlace, Path | None] | None  # where to make a backup, and the credentials
    capacity: CapacityRange | None = None  # None: the cluster is not serverless
    is_confined: bool = False


def read_configuration(environment: Environment, listen: Callable[[str], tuple[str, ...]]) -> InstanceConfiguration:
    """Read the environment. `listen` maps the pod's address to the server's listen addresses.

    Raise ConfigInvalid, TlsInvalid or InstanceError, which name the variable and the remedy.
    """
    volume = environment.volume()
    profile = choose_engine(os.environ)
    host = environment.text(names.ENV_POD_IP, "set it from status.podIP (downward API)")
    name = environment.text(names.ENV_POD_NAME, "set it from metadata.name (downward API)")
    run = name_socket_folder(environment.folder(names.ENV_RUN_DIR, "give an absolute path for unix sockets"))
    source_secret = environment.optional_folder(names.ENV_SOURCE_SECRET_DIR)
    place = LocalSettings(
        name=name,
        addresses=listen(host),
        port=profile.port,
        sockets=str(run),
        shared_buffers=choose_buffers(memory_limit()),
    )
    return InstanceConfiguration(
        cluster=environment.text(names.ENV_CLUSTER, "give the name of the DBCluster"),
        host=host,
        volume=volume,
        guests=read_guests(environment, volume),
        borrowed=BorrowedBackup(volume.backup_read, source_secret) if volume.backup_read else None,
        kms_key=read_kms_key(environment, volume),
        settings=read_settings(environment),
        open_origin=read_origin(environment, volume),
        backup=read_backup(environment, names.ENV_BACKUP, names.ENV_BACKUP_SECRET_DIR),
        capacity=environment.optional(ENV_SERVERLESS, CapacityRange.from_json, "give a CapacityRange as JSON"),
        is_confined=environment.flag(names.ENV_CONFINEMENT, default=volume.confined_servers),
        engine=open_engine(profile, os.environ),
        setup=InstanceSetup(
            data=environment.folder(names.ENV_DATA_DIR, "give the absolute path of a writable directory"),
            run=run,
            place=place,
            account=choose_account(profile),
            server_tls=environment.optional_folder(names.ENV_SERVER_TLS_DIR),
            logs=read_trail(environment, name),
            huge_pages=environment.parsed(names.ENV_HUGE_PAGES, int, "give a number of bytes", "0"),
            owns_shared_memory=os.getpid() == 1,  # local mode's pods share the machine's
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
    """Return the user's parameters as they were when the pod was created.

    Raise ConfigInvalid if they are malformed.
    """
    return environment.parsed(names.ENV_SETTINGS, parse_settings, "give Settings as JSON, or leave it out", "{}")


def read_origin(environment: Environment, volume: VolumeConfig) -> OpenOrigin | None:
    """Return a function that opens the source of a clone or restore; None if the volume starts empty.

    Raise ConfigInvalid if a variable is malformed.
    """
    remedy = "give `latest`, an LSN, or a time such as 2026-05-04T03:02:01Z"
    point = environment.optional(names.ENV_SOURCE_POINT, Point.parse, remedy)
    if point is None:
        return None
    key_id = environment.text(names.ENV_SOURCE_KMS_KEY_ID, "", "")
    key = open_kms_key(key_id, environment.optional_folder(names.ENV_SOURCE_KMS_SECRET_DIR)) if key_id else None
    if backup := read_backup(environment, names.ENV_SOURCE_BACKUP, names.ENV_SOURCE_SECRET_DIR):
        encrypted = environment.text(names.ENV_SOURCE_ENCRYPTED, "", "") == "true"
        is_temporary = environment.text(names.ENV_SOURCE_TEMPORARY, "", "") == "true"
        origin = partial(BackupOrigin, point, *backup, own=volume.cluster_uid, kms_key=key, encrypted=encrypted)
        return lambda members, _: origin(borrows=bool(members.backup), keys=members.keys, is_temporary=is_temporary)
    return partial(open_source, point, kms_key=key)


def read_guests(environment: Environment, volume: VolumeConfig) -> dict[str, Tls]:
    """Return the TLS credentials with which a clone reads from its source volumes, by the source cluster's UID.

    A source whose credentials are not mounted, because it was deleted, is skipped.
    """
    found = dict[str, Tls]()
    for number, origin in enumerate(volume.origins):
        folder = environment.optional_folder(names.ENV_GUEST_TLS_DIR.format(number))
        uid = origin.config.cluster_uid
        if folder is not None and exists(folder / "tls.key"):
            found[uid] = load_tls(folder, cluster_uid=uid)
    return found


def read_backup(environment: Environment, variable: str, secret: str) -> tuple[BackupPlace, Path | None] | None:
    """Read a backup's location, and the directory of its mounted credentials, from the environment.

    `variable` and `secret` are the names of the two environment variables. Return None if `variable` is not set, and
    raise ConfigInvalid if it is malformed.
    """
    place = environment.optional(variable, BackupPlace.from_json, "give a BackupPlace as JSON, or leave it out")
    return None if place is None else (place, environment.optional_folder(secret))


async def tune(instance: InstanceRole, body: bytes) -> Reply:
    """Handle the request that updates the user's parameters.

    HTTP statuses: 200 done, 202 deferred until the server starts, 400 malformed, 503 the database server failed.
    """
    try:
        done = await instance.attachment.tune(parse_settings(body))
    except ValueError as error:
        return Reply(status=400, body={"error": str(error)})
    except InstanceError as error:
        return Reply(status=503, body={"error": str(error)})
    return Reply(status=200 if done else 202)


async def limit_disk(body: bytes) -> Reply:
    """Handle the request that reports the sizeLimit of the pod's emptyDir. HTTP statuses: 200 done, 400 malformed."""
    try:
        claim = Claim.from_json(body)
    except (AttributeError, TypeError, ValueError) as error:
        return Reply(status=400, body={"error": f"not a Claim: {error}"})
    if node_disk := find_node_disk():
        node_disk.size_limit = claim.size
    return Reply(status=200)


@dataclass(frozen=True, slots=True, kw_only=True)
class InstanceProgram[R: InstanceRole]:
    """A program that runs one database server on the volume."""

    name: str
    description: str
    epilog: str
    listen: Callable[[str], tuple[str, ...]]  # maps the pod's address to the server's listen addresses
    make: Callable[[InstanceConfiguration, Members, Callable[[], None]], R]  # the callback signals a status change
    commands: Callable[[R], Commands]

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
            with lasting_objects():  # it imports the SQL engine
                configuration = read_configuration(Environment(), self.listen)
        except (ConfigInvalid, TlsInvalid, InstanceError) as error:
            sys.exit(self._complain(str(error), 2))
        if configuration.is_confined:
            confine_server(configuration.setup)
        raise_descriptor_limit()
        share_one_heap()
        lines = log_as_json(cluster=configuration.cluster, node=configuration.identity.name)
        try:
            asked = uvloop.run(self._run(configuration, lines))
        except (InstanceError, OSError) as error:
            sys.exit(self._complain(str(error), 1))
        sys.exit(0 if asked else 1)

    async def _run(self, configuration: InstanceConfiguration, lines: JsonLines) -> bool:
        """Run the instance.

        Return True after SIGTERM or SIGINT, and False if it ended by itself and needs a new process.
        """
        stop = asyncio.Event()
        loop = asyncio.get_running_loop()
        for signum in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(signum, stop.set)
        changes = Changes()
        identity = configuration.identity
        host = configuration.host
        members = make_members(configuration)
        configuration = with_spill(configuration, members)
        instance = self.make(configuration, members, changes.changed)
        key = configuration.kms_key
        logs = configuration.setup.logs
        role = require_key(instance, key, members, changes.changed, configuration.open_origin, logs)
        # Reading the durable LSN takes the leader back from the native fast path, which only the event loop may do
        lines.where = lambda: instance.where if threading.current_thread() is threading.main_thread() else (0, Lsn(0))
        counters = instance.attachment.counters
        queries, recording = open_insights(identity.name, instance.attachment, members, lambda: instance.where)
        surface = Surface(
            status=lambda: role.status,
            progress=lambda: (instance.where, instance.attachment.progress, slow_members(instance.member_health)),
            is_resting=is_resting,
            essence=lambda status: replace(status, cache=status.cache and replace(status.cache, size=0)),
            configure=role.configure,
            configuration=lambda: members.config,
            ready=lambda: instance.attachment.state.takes_connections,
            commands={**self.commands(instance), ("PUT", names.CLAIM): limit_disk},
            reports=list_reports(logs),
            metrics=make_registry(lambda: role.status, counters, lambda: instance.member_health),
            public={STATISTICS: lambda: counters.statistics.report},
            queries=queries,
            dropped=counters.drop,
        )

        def observe() -> object:
            idleness = _observe_idleness(instance.attachment)
            return None if idleness is None else (idleness, members.config.version)

        async with AsyncExitStack() as stack:
            await asyncio.to_thread(configuration.setup.prepare)
            await asyncio.to_thread(instance.attachment.cache_report.probe_disk)
            # The export outlasts the control server, so it stores all logins that were confirmed to the proxy
            await stack.enter_async_context(export_logs(logs, members, changes.changed))
            await stack.enter_async_context(serve_control(surface, changes, identity.tls, host=host))
            await stack.enter_async_context(serve_probes(surface, host=host))
            await stack.enter_async_context(recording)
            start_housekeeping(stack)
            stack.callback(start_task(rest_when_idle(observe), "the idle detector").cancel)
            return await role.run(stop)

    def _complain(self, message: str, status: int) -> int:
        sys.stderr.write(f"{self.name}: {message}\n")
        return status


def make_members(configuration: InstanceConfiguration) -> Members:
    """Return this process's view of the volume's storage nodes. If it is encrypted, its keys are not loaded yet.

    The newest configuration outlasts the container, so that its successor finds the nodes without an operator.
    """
    members = Members(
        tls=configuration.identity.tls,
        identity=secrets.token_hex(8),
        config=configuration.volume,
        guests=configuration.guests,
        backup=configuration.borrowed,
        keys=KeyRing() if configuration.volume.encrypted else None,
    )
    run = configuration.setup.run
    if (kept := read_kept_volume(run)) is not None:
        members.configure(kept)
    members.on_configured = partial(keep_volume, run)
    return members


def with_spill(configuration: InstanceConfiguration, members: Members) -> InstanceConfiguration:
    """Return a copy of the configuration that lets the instance move pages from a full disk to the storage nodes."""

    def open_spill(lease: str | None) -> SpillClient:
        return SpillClient(members, zone=configuration.identity.zone, lease=lease)

    return replace(configuration, setup=replace(configuration.setup, open_spill=open_spill))


def start_housekeeping(stack: AsyncExitStack) -> None:
    """Start background tasks that return free heap memory to the OS and, in PID 1, reap orphaned processes.

    The tasks are cancelled when `stack` closes.
    """
    stack.callback(start_task(trim_heap_when_idle(), "the trimming of the heap").cancel)
    if os.getpid() == 1:
        stack.callback(start_task(_reap(), "the reaping of processes").cancel)


async def _reap() -> None:
    while True:
        reap_orphans()
        await sleep_or_rest(REAP_S)


def _observe_idleness(attachment: Attachment) -> object:
    """Return a fingerprint of client activity. If two calls return the same one, the instance was idle in between.

    Return None if the instance is not ready, has log to replay, or may be busy for another reason. This sends
    no requests.
    """
    replica = attachment.replica
    if replica is None or not attachment.state.ready:
        return None
    if attachment.state.role is not Role.WRITER:
        is_fed = not replica.records.gone and time.monotonic() - replica.records.heard_at < SILENCE_S
        if not (is_fed and attachment.following.has_replayed_all) or attachment.following.standstill.reason:
            return None
    return replica.server.process.observe_clients()
