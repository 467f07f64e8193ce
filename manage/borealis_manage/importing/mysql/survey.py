"""Read-only checks of a source server: its contents, its privileges and settings, and its active writers."""

from collections.abc import Iterator, Sequence
from typing import Final

from borealis_engine.contract.engines import MYSQL
from borealis_engine.contract.mysql_names import quote_name

from borealis_manage.errors import InvalidArgument, InvalidState, NotFound
from borealis_manage.importing.importer import DUMP, FROM, SCHEMA, name_some
from borealis_manage.importing.mysql import accounts, dialect
from borealis_manage.importing.mysql.record import BinlogPosition
from borealis_manage.importing.mysql.servers import OWN_SESSION, ImportSession, quote_text

SYSTEM_DATABASES: Final = MYSQL.reserved_names | {SCHEMA}
TO_READ: Final = frozenset({"SELECT", "SHOW VIEW", "TRIGGER", "EVENT"})  # without them, objects are hidden silently
TO_FOLLOW: Final = frozenset({"LOCK TABLES", "REPLICATION CLIENT", "REPLICATION SLAVE"})
NEEDED: Final = {  # a source that lacks one of these variables behaves as needed
    "log_bin": "ON",
    "binlog_format": "ROW",
    "binlog_row_image": "FULL",
    "binlog_row_value_options": "",
    "binlog_transaction_compression": "OFF",
    "log_slave_updates": "ON",
}
_NOTED: Final = ("sql_mode", "time_zone", "transaction_isolation", "explicit_defaults_for_timestamp")
_SESSIONS: Final = f"""
    select concat(user, ' (connection ', id, ')') from information_schema.processlist
    where is_used_lock({OWN_SESSION.format("id")}) is null and command not like 'Binlog Dump%'
      and command not in ('Daemon', 'Quit', 'Killed') and user not in ('event_scheduler', 'rdsadmin', 'borealis_admin')
"""


def choose_databases(source: ImportSession, named: str) -> list[str]:
    """Return the named database, or else all user databases of the source. Raise CommandError if there is none."""
    found = [name for name in source.column("show databases") if name not in SYSTEM_DATABASES]
    if named and named not in found:
        raise NotFound(
            (FROM, " names no database that can be imported"),
            field=FROM,
            remedy=f"its user sees: {name_some(found) or 'none'}",
        )
    if not found:
        raise NotFound(
            ("the user in ", FROM, " sees no database that can be imported"),
            field=FROM,
            remedy="grant it SELECT on *.*",
        )
    return [named] if named else found


def check_source(source: ImportSession, databases: Sequence[str], *, by_dump: bool) -> None:
    """Check the source's version, privileges and settings. Raise CommandError listing everything that must change.

    `by_dump` means that the import only copies the rows, so the requirements for binlog replication do not apply.
    """
    if source.version < (5, 7):
        raise InvalidArgument(
            "the source is older than MySQL 5.7",
            field=FROM,
            remedy=("save it with mysqldump, and give ", FROM, " the file"),
            reason="SourceUnfit",
        )
    if not by_dump and (source.is_mariadb or source.version[0] != 8):
        raise InvalidArgument(
            "only MySQL 8 can be followed while it serves", field=DUMP, remedy=("add ", DUMP), reason="SourceUnfit"
        )
    changes = list(_find_missing_privileges(source, databases, TO_READ if by_dump else TO_READ | TO_FOLLOW))
    if not by_dump:
        settings = read_settings(source)
        changes += [
            f"set {name} to '{value}' (it is '{settings[name]}')"
            for name, value in NEEDED.items()
            if settings.get(name, value) != value
        ]
    if not by_dump and not changes:
        only, ignored = (set(names.split(",")) - {""} for names in _read_status(source)[2:4])
        if unlogged := [name for name in databases if name in ignored or (only and name not in only)]:
            changes.append(f"remove binlog-do-db and binlog-ignore-db, which leave out {name_some(unlogged)}")
    if changes:
        otherwise = ("\nSessions keep their old settings until they connect again. Or use ", DUMP)
        raise InvalidState(
            "the source cannot be imported yet",
            remedy=("\n  ".join(["change this there:", *changes]), *(() if by_dump else otherwise)),
            reason="SourceUnfit",
        )
    if not by_dump:
        _require_closed(source, databases)


def _find_missing_privileges(source: ImportSession, databases: Sequence[str], needed: frozenset[str]) -> Iterator[str]:
    if not accounts.read_privileges(source) & {"SELECT", "SHOW_ROUTINE", accounts.ALL}:
        needed |= {"EXECUTE"}  # else routines are hidden
    missing = set[str]()
    for database in databases:
        held = accounts.read_privileges(source, database)
        missing |= (
            needed - held - (needed - {"REPLICATION CLIENT", "REPLICATION SLAVE"} if accounts.ALL in held else set())
        )
    if missing:
        yield f"grant {', '.join(sorted(missing))} on *.* to {source.column('select current_user()')[0]}"


def _require_closed(source: ImportSession, databases: Sequence[str]) -> None:
    """Raise InvalidArgument if a foreign key references a database that is not being imported.

    Cascaded updates and deletes are not written to the binlog, so the import would miss those that such a key causes.
    """
    listed = quote_text(*databases)
    if found := source.column(f"""
        select distinct concat(constraint_schema, '.', table_name) from information_schema.referential_constraints
        where constraint_schema in ({listed}) and unique_constraint_schema not in ({listed})"""):
        raise InvalidArgument(
            f"foreign keys of {name_some(found)} lead to another database",
            field=FROM,
            remedy=("import all, by a ", FROM, " without a database"),
        )


def read_settings(session: ImportSession) -> dict[str, str]:
    """Return the server's global variables."""
    return {row[0]: row[1] for row in session.ask("show global variables")}


def read_end(source: ImportSession) -> BinlogPosition:
    """Return where the source's binlog ends now."""
    file, size, *_ = _read_status(source)
    return BinlogPosition.at(file, int(size))


def _read_status(source: ImportSession) -> tuple[str, ...]:
    query = "show binary log status" if source.version >= (8, 2) else "show master status"
    if not (rows := source.ask(query)):
        raise InvalidState("the source writes no binlog", remedy="set log_bin to 'ON' there", reason="SourceUnfit")
    return rows[0]


def measure_backlog(source: ImportSession, position: BinlogPosition) -> int | None:
    """Return the bytes of binlog after a position; None if the source no longer has them all."""
    sizes = {BinlogPosition.at(row[0], 0).number: int(row[1]) for row in source.ask("show binary logs")}
    if sizes.get(position.number, -1) < position.start:
        return None
    return sum(size for number, size in sizes.items() if number >= position.number) - position.start


def measure_size(source: ImportSession, databases: Sequence[str]) -> int:
    """Return about how many bytes the databases have."""
    query = "select coalesce(sum(data_length + index_length), 0) from information_schema.tables where table_schema in"
    return int(source.column(f"{query} ({quote_text(*databases)})")[0])


def find_engines(source: ImportSession, databases: Sequence[str]) -> dict[str, str]:
    """Return the storage engine of each table, by its quoted name."""
    rows = source.ask(f"""
        select table_schema, table_name, engine from information_schema.tables
        where table_schema in ({quote_text(*databases)}) and table_type <> 'VIEW'""")
    return {quote_name(database, name): engine for database, name, engine in rows}


def find_writers(source: ImportSession, databases: Sequence[str]) -> list[str]:
    """List the possible writers on the source: other clients' sessions, and enabled scheduled events."""
    if not accounts.read_privileges(source) & {"PROCESS", accounts.ALL}:
        return ["the user in --from needs PROCESS to see them"]
    return source.column(f"""{_SESSIONS} union all
        select concat('event ', event_schema, '.', event_name, ', until event_scheduler is OFF')
        from information_schema.events
        where event_schema in ({quote_text(*databases)}) and status = 'ENABLED' and @@event_scheduler = 'ON'""")


def find_notes(source: ImportSession, target: ImportSession, databases: Sequence[str]) -> Iterator[str]:
    """Yield notes for the user on databases that are not imported, and on settings that differ on the target."""
    if others := [name for name in choose_databases(source, "") if name not in databases]:
        yield f"not imported: other databases: {name_some(others)}"
    old = read_settings(source)
    new = read_settings(target)
    old["sql_mode"] = dialect.translate_mode(old["sql_mode"])
    for settings in (old, new):
        zone = settings["system_time_zone"] if settings["time_zone"] == "SYSTEM" else settings["time_zone"]
        settings["time_zone"] = "UTC" if zone == "+00:00" else zone
    for name in _NOTED:
        if old.get(name, new[name]) != new[name]:
            yield f"{name} is '{new[name]}', and on the source '{old[name]}': see spec.parameters"
    if old["lower_case_table_names"] != new["lower_case_table_names"]:
        yield (
            "WARNING: only one of source and cluster ignores the case in names of tables: create the cluster with "
            f"spec.parameters.lower_case_table_names {min(1, int(old['lower_case_table_names']))}"
        )
