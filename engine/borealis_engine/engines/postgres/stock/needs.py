"""Finds the parameters and extensions that a database needs from a stock server. A backup has no parameters."""

from collections import defaultdict
from dataclasses import dataclass, field
from typing import Final

from borealis_engine.contract.settings import DEFAULT_SLOTS, SLOTS, Settings
from borealis_engine.engines.postgres.extensions.descriptions import Installation
from borealis_engine.engines.postgres.extensions.parameters import add_parameters
from borealis_engine.engines.postgres.settings import LIMITS
from borealis_engine.engines.postgres.sql.records import Subject, read_records
from borealis_engine.engines.postgres.sql.session import Session, parse_integer, rows
from borealis_engine.engines.postgres.statistics.culprits import decode_name
from borealis_engine.instance.sql_engine.stock_conversion import describe_prepared

_EXTENSIONS: Final = """
    select extname, extversion, extname in (select name from pg_available_extensions) from pg_extension
    where extname <> 'plpgsql'
"""
# Recovery turns the tracking on. If the source did not track, it has begun with the next transaction
_HAS_COMMIT_TIMES: Final = """
    select from pg_control_checkpoint()
    where oldest_commit_ts_xid::text not in ('0', split_part(next_xid, ':', 2))
"""
_SUBSCRIPTIONS: Final = "select subname from pg_subscription where subenabled order by 1"
_RESTRICTIONS: Final = ("cron.enable_superuser_jobs",)  # parameters that only protect Borealis's own superuser
_PREPARED: Final = "select textsend(gid) from pg_prepared_xacts order by prepared"
_ORIGINS: Final = "select count(*) from pg_replication_origin"


@dataclass(slots=True, kw_only=True)
class Needs:
    """What has been found so far."""

    parameters: dict[str, str] = field(default_factory=dict)
    extensions: set[str] = field(default_factory=set)  # each with its version
    warnings: list[str] = field(default_factory=list)
    _by_database: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))  # names of extensions

    async def survey_server(self, connection: Session) -> None:
        """Read the shared state. No transaction may have committed since the promotion."""
        for name in LIMITS:  # those of the WAL, so that prepared transactions and their locks fit
            [(value,)] = await rows(connection, "select current_setting(%s)", (name,))
            self.parameters[name] = str(value)
        [(origins,)] = await rows(connection, _ORIGINS)
        self.parameters[SLOTS] = str(DEFAULT_SLOTS + parse_integer(origins))
        await connection.execute("checkpoint")
        if await rows(connection, _HAS_COMMIT_TIMES):
            self.parameters["track_commit_timestamp"] = "on"
        if subscriptions := [str(name) for (name,) in await rows(connection, _SUBSCRIPTIONS)]:
            self.warnings.append(
                f"these subscriptions were disabled, because their slots may have advanced: {', '.join(subscriptions)}"
            )
        if prepared := [decode_name(name) for (name,) in await rows(connection, _PREPARED)]:
            self.warnings.append(describe_prepared(prepared))
        if slots := [record.key for record in await read_records(connection, Subject.SLOT)]:
            self.parameters["wal_level"] = "logical"
            self.warnings.append(f"these replication slots were not exported: {', '.join(slots)}")

    async def survey_database(self, connection: Session, database: str) -> None:
        """Read the extensions and publications of the session's database."""
        if await rows(connection, "select from pg_publication limit 1"):
            self.parameters["wal_level"] = "logical"
        for name, version, is_installed in await rows(connection, _EXTENSIONS):
            self.extensions.add(f"{name} {version}")
            self._by_database[database].append(str(name))
            if not is_installed:
                self.warnings.append(f"database {database} needs the extension {name}, which is not installed here")

    def list_parameters(self, installation: Installation) -> dict[str, str]:
        """Return all parameters, including the libraries of those extensions that are installed on this machine."""
        settings = Settings(extensions={database: tuple(names) for database, names in self._by_database.items()})
        added = add_parameters(installation, self.parameters, settings, lists_plugins=False)
        return {name: value for name, value in added.items() if name not in _RESTRICTIONS}
