"""The engine-independent setup and configuration of an instance's database servers."""

import secrets
import shutil
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from ipaddress import IPv6Address
from pathlib import Path
from typing import Final, Self

from borealis_engine.contract.names import ENV_DATA_DIR, ENV_RUN_DIR
from borealis_engine.contract.status import Leniency
from borealis_engine.contract.topology import Topology
from borealis_engine.instance.cache.spill_store import NoSpill, OpenSpill
from borealis_engine.instance.sql_engine.log_sink import LogSink
from borealis_engine.service.host.account import Account, make_private, own_name, require_reachable
from borealis_engine.service.host.directories import list_kept, spread
from borealis_engine.service.host.errors import PlaceUnusable
from borealis_engine.service.host.process import end_all_in
from borealis_engine.service.paths import exists

MIB: Final = 1 << 20
DEFAULT_BUFFERS: Final = 128 * MIB
LEAST_BUFFERS: Final = 32 * MIB


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalSettings:
    """The settings of a server that differ between instances."""

    name: str  # name of the pod
    addresses: tuple[str, ...]  # addresses to listen on; none for a server without clients
    port: int
    sockets: str  # directory of the unix sockets
    shared_buffers: int = DEFAULT_BUFFERS  # bytes of the server's page cache


@dataclass(frozen=True, slots=True, kw_only=True)
class InstanceSetup:
    """The local resources of an instance's servers: directories, an OS account, addresses and memory."""

    data: Path  # BOREALIS_DATA_DIR; each replica creates its data directory in it
    run: Path  # BOREALIS_RUN_DIR; holds the unix sockets; see `path_aliases.name_socket_folder`
    place: LocalSettings
    account: Account | None
    server_tls: Path | None = None  # BOREALIS_SERVER_TLS_DIR; holds the certificate for clients
    logs: LogSink | None = None  # None unless the cluster has an audit log, or exports the server log
    open_spill: OpenSpill = NoSpill  # opens the remote store for changed pages that do not fit into `data`
    huge_pages: int = 0  # BOREALIS_HUGE_PAGES; bytes
    owns_shared_memory: bool = False  # no other server uses /dev/shm

    def prepare(self) -> None:
        """Create the instance's directories, and remove the processes and data that an earlier agent has left.

        Data directories that the earlier agent has marked for reuse (see `list_kept`) are not deleted.
        """
        if {"\n", "\r"} & set(str(self.data)):  # servers write the path into line-oriented files
            raise PlaceUnusable(f"{ENV_DATA_DIR}={str(self.data)!r} has a line break; choose another path")
        own_name()
        self.data.mkdir(parents=True, exist_ok=True)
        spread(self.data)
        end_all_in(self.data)
        for old in set(self.data.iterdir()).difference(list_kept(self.data)):
            shutil.rmtree(old, ignore_errors=True)
        make_private(self.run, self.account)
        require_reachable(self.data / "any", self.account, ENV_DATA_DIR)
        require_reachable(self.run / "any", self.account, ENV_RUN_DIR)

    def fresh(self, kind: str) -> Path:
        """Return the path of a new, unused directory whose name begins with `kind`. Nothing is created."""
        return self.data / f"{kind}-{secrets.token_hex(4)}"

    def beside(self, name: str) -> Self:
        """Return the setup of a second server, which runs beside the instance's own and within its memory.

        It has no clients. Its sockets are in the subfolder `name` of `run`, which the caller creates.
        """
        run = self.run / name
        place = replace(self.place, addresses=(), sockets=str(run), shared_buffers=LEAST_BUFFERS)
        return replace(self, run=run, place=place, server_tls=None, logs=None, huge_pages=0, owns_shared_memory=False)


class Purpose(Enum):
    """Why a database server is started: to serve clients, to create page images, or for point-in-time recovery."""

    CLIENTS = auto()  # a reader, which may become the writer
    IMAGES = auto()  # the materializer: nothing delays replay, and no file changes while the server is `quiesced`
    RECOVERY = auto()  # point-in-time recovery: after replay the server changes no data by itself


@dataclass(frozen=True, slots=True, kw_only=True)
class Admission:
    """The client authentication settings. By default every role uses its password, with or without TLS."""

    tls_required: bool = False
    token_roles: tuple[str, ...] = ()  # these log in with a token, only over TLS; each matches `logins.ROLE_NAME`
    check_port: int = 0  # where `SqlEngine.answer_token_checks` listens on the loopback; 0: these roles are refused
    # Gets the number of connections that were refused for lack of TLS, on the thread that reads the server's log
    on_plaintext: Callable[[int], None] = field(default=lambda connections: None, compare=False, repr=False)


BY_PASSWORD: Final = Admission()


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerConfiguration:
    """The agent's part of a server's configuration. The engine adds its own settings, which take precedence."""

    purpose: Purpose = Purpose.CLIENTS
    parameters: Mapping[str, str] = field(default_factory=dict)  # the user's parameters that passed validation
    read_only: bool = False  # new transactions cannot write, except the agent's
    write_protected: bool = False  # no client can write, whatever it sets
    admission: Admission = BY_PASSWORD
    leniency: Leniency = Leniency.NONE  # only for the purpose RECOVERY
    floor: Mapping[str, int] = field(default_factory=dict)  # `ReplayLimits` that the log is known to need
    # The instance is elected. So its server starts with the wanted limits, even if it then cannot serve as a replica
    leads: bool = False
    topology: Topology = field(default_factory=Topology)
    # Returns `VolumeConfig.binlog_retention`, which also a server without parameters needs
    binlog_retention: Callable[[], float] = field(default=lambda: 0.0, compare=False, repr=False)
    level: Callable[[], int] = field(default=lambda: 0, compare=False, repr=False)  # returns `VolumeConfig.level`
    volume: str = field(default="", compare=False)  # `VolumeConfig.backup_uid`, under which no durable log is ever lost


def listen_addresses(pod_ip: str) -> tuple[str, ...]:
    """Return the pod's address, and 127.0.0.1 for port forwarding unless the pod's own is a loopback address."""
    return (pod_ip,) if _is_loopback(pod_ip) else (pod_ip, "127.0.0.1")


def _is_loopback(address: str) -> bool:
    """Return whether an address belongs to the loopback interface.

    IPv6 reserves only ::1 for loopback, so other IPv6 addresses are looked up among those assigned to the interface.
    """
    if ":" not in address:
        return address.startswith("127.")
    if address == "::1":
        return True
    table = Path("/proc/net/if_inet6")
    rows = table.read_text().splitlines() if exists(table) else []
    digits = IPv6Address(address).packed.hex()
    return any(row.startswith(digits) and row.endswith(" lo") for row in rows)


def choose_buffers(memory_limit: int | None) -> int:
    """Return the bytes of a server's page cache: a quarter of the container's memory, or a default without a limit."""
    return DEFAULT_BUFFERS if memory_limit is None else max(LEAST_BUFFERS, memory_limit // 4)
