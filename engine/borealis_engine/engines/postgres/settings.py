"""Renders PostgreSQL's configuration: fixed settings, limits, and the user's parameters. It does no I/O.

In postgresql.conf the user's parameters come before Borealis's own, so that they could not replace one even if they
were not filtered. Settings that protect durability are on PostgreSQL's command line. It overrides every file, so
neither SQL nor a superuser's ALTER SYSTEM changes them.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, fields, replace
from typing import Final, Self

from borealis_engine.contract.monitoring import MONITOR_ROLE
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.settings import (
    DEFAULT_SLOT_LIMIT,
    DEFAULT_SLOTS,
    SLOT_LIMIT,
    SLOTS,
    ClassSize,
    parse_size,
)
from borealis_engine.engines.postgres.formats.majors import (
    ALTER_SYSTEM_SINCE,
    IO_METHOD_SINCE,
    LAYOUTS,
    ORIGINS_SINCE,
    RESERVED_SINCE,
    WORKER_SLOTS_SINCE,
)
from borealis_engine.instance.sql_engine.server_certificate import CERTIFICATE, KEY
from borealis_engine.instance.sql_engine.setup import MIB, LocalSettings, Purpose, ServerConfiguration

STANDBY_NAME: Final = "volume"  # the log writer's application_name and slot, and the only synchronous standby
AGENTS: Final = "agent"  # name of the map in pg_ident.conf
FEED_PORT: Final = 5433  # part of the name of the feed's unix socket; nothing listens on TCP there
DEFAULT_LOG_LIMIT: Final = 64 * MIB
LOCKS: Final = "max_locks_per_transaction"

LIMITS: Final[Mapping[str, str]] = {  # defaults of the settings that replay depends on; see the module `limits`
    "max_connections": "500",
    "max_worker_processes": "16",
    "max_wal_senders": "10",
    SLOTS: str(DEFAULT_SLOTS),
    "max_prepared_transactions": "100",
    LOCKS: "64",
}
# Replay must track each replication origin of the writer. Before PostgreSQL 18, max_replication_slots is the limit.
# An origin's id has 16 bits, so no log needs more than these, which take 4 MB. A user's own value is ignored.
ORIGINS: Final = "max_active_replication_origins"
MOST_ORIGINS: Final = 65535
# Replay takes the writer's exclusive locks. The lock table grows with the processes for autovacuum, whose number users
# may raise. A server without clients gets this many: pg_control records the other relevant limits.
# See docs/design/postgresql.md#limits-for-replay.
REPLAY_WORKERS: Final = 256
_LOG: Final[Mapping[str, str]] = {  # `serverlog` relies on these
    "log_destination": "stderr",
    "logging_collector": "off",
    "log_line_prefix": "",
    "log_min_messages": "warning",
    "log_error_verbosity": "verbose",
    "lc_messages": "C",
}
DISPOSABLE: Final[Mapping[str, str]] = {  # on the command line
    "fsync": "off",
    "full_page_writes": "off",
    "restart_after_crash": "off",
    "synchronous_commit": "on",
    "synchronous_standby_names": STANDBY_NAME,
    "archive_mode": "off",
    # In the data directory, so that a killed server leaves no files in /dev/shm. Pods override it (`shared_memory`)
    "dynamic_shared_memory_type": "mmap",
    # A limit would also apply to the log writer's slot; `slots.watch` limits the others
    "max_slot_wal_keep_size": "-1",
    "wal_receiver_timeout": "10s",
    "wal_retrieve_retry_interval": "100ms",
    "recovery_target_timeline": "latest",
    "hot_standby": "on",
    "password_encryption": "scram-sha-256",
    **_LOG,
}
INITDB: Final[Mapping[str, str]] = {  # what initdb writes into postgresql.conf, which image 0 does not contain
    "datestyle": "iso, mdy",
    "timezone": "UTC",
    "log_timezone": "UTC",
    "lc_monetary": "C.UTF-8",
    "lc_numeric": "C.UTF-8",
    "lc_time": "C.UTF-8",
    "default_text_search_config": "pg_catalog.english",
}
# With `try`, PostgreSQL maps the huge pages of its node, and gets SIGBUS because the pod's cgroup allows it none
NO_HUGE_PAGES: Final[Mapping[str, str]] = {"huge_pages": "off"}
# For a server that runs briefly. Confinement may keep it from creating files in /dev/shm
PRIVATE_MEMORY: Final[Mapping[str, str]] = {**NO_HUGE_PAGES, "dynamic_shared_memory_type": "mmap"}
DEFAULTS: Final[Mapping[str, str]] = {  # defaults that differ from PostgreSQL's own; users may change them
    **INITDB,
    **NO_HUGE_PAGES,
    "wal_level": "replica",
    "wal_compression": "lz4",  # of whole pages, as an index build logs them
    "log_checkpoints": "off",
    "checkpoint_warning": "0",  # it would advise a larger max_wal_size
    "ssl_min_protocol_version": "TLSv1.2",
    "maintenance_io_concurrency": "512",  # replay announces so many pages ahead, and the agent fetches them together
}
BUFFERS: Final = "shared_buffers"
RESERVED: Final = 3  # reserved_connections, in addition to as many superuser connections for the agent
TOPOLOGY: Final = ("borealis.instance", "borealis.writer", "borealis.readers")  # `sql.builtins` reads them
PRELOAD: Final = "shared_preload_libraries"
WAL_SIZE: Final = "max_wal_size"  # users may set a smaller one
# Names with a dot belong to extensions
NAME: Final = re.compile(r"[a-z_][a-z0-9_]*(\.[a-z_][a-z0-9_]*)?", re.ASCII)
_ESCAPES: Final = {"\\": r"\\", "'": "''", "\n": r"\n", "\r": r"\r"}


@dataclass(frozen=True, slots=True, kw_only=True)
class PostgresConfiguration(ServerConfiguration):
    """Everything that determines postgresql.conf."""

    place: LocalSettings
    major: int = min(LAYOUTS)  # decides the defaults of the limits
    tls: bool = False  # certificate and key are in the data directory
    lz4: bool = False  # PostgreSQL is known to be built with it
    huge_pages: bool = False  # the pod has enough of them
    library: str = ""  # a list; these are preloaded before those of the user's shared_preload_libraries
    urgent: bool = False  # a promotion is pending, so replay cancels conflicting queries immediately
    draining: bool = False  # as `read_only`, while consumers of slots confirm the last commits before an upgrade
    log_limit: int = DEFAULT_LOG_LIMIT  # bytes of log since the last checkpoint, at most; see checkpoints.py
    limits: Mapping[str, int] | None = None  # with which the server was started; None: the wanted ones
    is_hot: bool = True  # False: it admits no session before its promotion, so its limits may be below the log's

    def with_choices(self, chosen: ServerConfiguration) -> Self:
        """Return a copy in which the engine-independent fields are replaced by those of `chosen`."""
        return replace(self, **{each.name: getattr(chosen, each.name) for each in fields(ServerConfiguration)})

    @property
    def wanted_limits(self) -> dict[str, int]:
        """Return the requested or default values of the settings that replay depends on, such as max_connections."""
        defaults = list_default_limits(self.major)
        return {name: int(self.parameters.get(name, default)) for name, default in defaults.items()}

    @property
    def buffers(self) -> int:
        """Return `shared_buffers` in bytes."""
        return parse_size(self.parameters.get(BUFFERS, ""), "8kB") or self.place.shared_buffers

    @property
    def slot_limit(self) -> int:
        """Return how many bytes of WAL a user's replication slot may retain."""
        return parse_size(self.parameters.get(SLOT_LIMIT, "")) or DEFAULT_SLOT_LIMIT

    @property
    def working_space(self) -> int:
        """Return the disk space in bytes to reserve for flushing shared buffers, and for WAL between checkpoints."""
        return self.buffers + 2 * self.max_wal_size

    @property
    def max_wal_size(self) -> int:
        """Return `max_wal_size` in bytes. The user's own value applies if it is smaller."""
        return min(parse_size(self.parameters.get(WAL_SIZE, "")) or self.log_limit, self.log_limit)


def list_default_limits(major: int) -> dict[str, str]:
    """Return a major version's defaults for the settings that replay depends on, such as max_connections."""
    return {**LIMITS, LOCKS: str(int(LIMITS[LOCKS]) * LAYOUTS[major].lock_factor)}


def choose_defaults(size: ClassSize, memory: int) -> dict[str, str]:
    """Return the default PostgreSQL parameters for an instance class, using RDS's formulas.

    Settings that a standby must match, such as max_connections, depend only on the class and not on this pod's
    `memory`, so they are equal on all instances.
    """
    return {
        "max_connections": str(min(max(size.memory // 9531392, int(LIMITS["max_connections"])), 5000)),
        "max_worker_processes": str(max(2 * size.cpu, int(LIMITS["max_worker_processes"]))),
        "max_parallel_workers": str(max(size.cpu // 2, 8)),
        "effective_cache_size": f"{memory // 2 // MIB}MB",
        "maintenance_work_mem": f"{min(max(memory // 63963136, 64), 2047)}MB",
    }


def render_configuration(configuration: PostgresConfiguration) -> str:
    """Return the text of postgresql.conf."""
    place = configuration.place
    own = {
        "cluster_name": place.name,
        "listen_addresses": ",".join(place.addresses),
        "port": str(place.port),
        "unix_socket_directories": quote_item(place.sockets),
        "unix_socket_permissions": "0700",
        BUFFERS: f"{configuration.buffers // 1024}kB",
        "primary_conninfo": f"host={quote_conninfo(place.sockets)} port={FEED_PORT} user=feed sslmode=disable",
        WAL_SIZE: f"{configuration.max_wal_size // MIB}MB",
        # Feedback comes only at this interval. The receiver reports its positions whenever they change
        "wal_receiver_status_interval": "1s" if "hot_standby_feedback" in configuration.parameters else "10s",
        "ssl": "off",
        SLOT_LIMIT: DISPOSABLE[SLOT_LIMIT],
    }
    if configuration.tls:
        own |= {"ssl": "on", "ssl_cert_file": CERTIFICATE, "ssl_key_file": KEY}
    if configuration.library:  # not on the command line, so that a change of the user's list asks for a restart
        theirs = configuration.parameters.get(PRELOAD, "").strip()
        own[PRELOAD] = f"{configuration.library},{theirs}" if theirs else configuration.library
    if (known := configuration.topology).instance:
        own |= zip(TOPOLOGY, (known.instance, known.writer, ",".join(known.readers)), strict=True)
    if configuration.read_only or configuration.draining or configuration.write_protected:
        own |= {"default_transaction_read_only": "on", "autovacuum": "off"}
    if configuration.purpose is Purpose.RECOVERY:
        # Without the last one, a promotion would delete the times of commits that the source has kept
        own |= {"autovacuum": "off", "max_logical_replication_workers": "0", "track_commit_timestamp": "on"}
    if configuration.purpose is Purpose.IMAGES:  # restartpoints are made on demand
        own |= {"checkpoint_timeout": "1d", WAL_SIZE: "1TB", "wal_recycle": "off", "hot_standby_feedback": "off"}
        # A restartpoint that began before the pause leaves dirty buffers. Nothing may write them during a capture
        own |= {"bgwriter_lru_maxpages": "0"}
    if configuration.urgent or configuration.purpose is Purpose.IMAGES:
        own |= {"max_standby_streaming_delay": "0", "max_standby_archive_delay": "0"}
    # PostgreSQL would wait for a restart for as long as the file differs from its command line
    parameters = {name: value for name, value in configuration.parameters.items() if name != ORIGINS}
    limits = {name: str(value) for name, value in (configuration.limits or configuration.wanted_limits).items()}
    defaults = DEFAULTS if configuration.lz4 else {**DEFAULTS, "wal_compression": "off"}
    if configuration.huge_pages:
        defaults = {**defaults, "huge_pages": "try"}
    return render_settings({**defaults, **parameters, **limits, **own})


def command_line(major: int, *, has_clients: bool = True, is_hot: bool = True) -> list[str]:
    """Return the arguments of `postgres` other than its data directory. `is_hot` sets `hot_standby`.

    A server without clients, such as the materializer, does not get the user's parameters. Its arguments must therefore
    let it replay WAL regardless of the parameters with which that WAL was written.
    """
    known = {**DISPOSABLE, "hot_standby": "on" if is_hot else "off"}
    if major >= RESERVED_SINCE:
        known["reserved_connections"] = str(RESERVED)
    if major >= ALTER_SYSTEM_SINCE:
        known["allow_alter_system"] = "off"
    if major >= ORIGINS_SINCE:
        known[ORIGINS] = str(MOST_ORIGINS)
    if major >= IO_METHOD_SINCE:
        known["io_method"] = "sync"  # only then do scans announce their pages, so that missing ones are prefetched
    if not has_clients:
        workers = "autovacuum_worker_slots" if major >= WORKER_SLOTS_SINCE else "autovacuum_max_workers"
        known[workers] = str(REPLAY_WORKERS)
    return render_arguments(known)


def render_arguments(settings: Mapping[str, str]) -> list[str]:
    """Return settings as `-c name=value` arguments. If a command line repeats a name, its last value applies."""
    return [part for name, value in settings.items() for part in ("-c", f"{name}={value}")]


def render_settings(settings: Mapping[str, str]) -> str:
    """Return lines for a configuration file.

    Raise ValueError for a malformed name, which could inject a second setting.

    Values are quoted so that each stays on its line (GUC_scanstr, misc/guc-file.l).
    """
    if strange := [name for name in settings if not NAME.fullmatch(name)]:
        raise ValueError(f"{strange[0]!r} is not a valid parameter name")
    return "".join(
        f"{name} = '{''.join(_ESCAPES.get(each, each) for each in value)}'\n" for name, value in settings.items()
    )


def render_identities(user: str) -> str:
    """Return the text of pg_ident.conf. It lets one operating system user connect as the agent's roles."""
    return "".join(f"{AGENTS} {quote_item(user)} {role}\n" for role in (SUPERUSER, MONITOR_ROLE))


def quote_item(value: str) -> str:
    """Quote a list item for postgresql.conf (SplitDirectoriesString), or a field for pg_ident.conf."""
    return '"' + value.replace('"', '""') + '"'


def quote_conninfo(value: str) -> str:
    """Quote a value for a connection string (conninfo_parse, libpq/fe-connect.c)."""
    return "'" + value.replace("\\", "\\\\").replace("'", "\\'") + "'"
