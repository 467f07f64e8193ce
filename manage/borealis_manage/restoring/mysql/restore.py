"""The entry point of a restore on MySQL. Only one restore per database runs at a time."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.contract.transactions import STAGING

from borealis_manage.errors import CommandError, NotFound
from borealis_manage.importing.mysql.definitions import list_objects
from borealis_manage.importing.mysql.servers import ImportSession, MysqlServer, quote_text
from borealis_manage.mysql_uri import MysqlUri
from borealis_manage.restoring import names
from borealis_manage.restoring.comparison import add_repairs
from borealis_manage.restoring.mysql.catalog import list_databases, list_relations
from borealis_manage.restoring.mysql.copies import compare_copy
from borealis_manage.restoring.mysql.databases import complete_database, find_published, publish_database
from borealis_manage.restoring.mysql.staging import StagedTables, drop_staged
from borealis_manage.restoring.retries import OTHER_RESTORE, retry_while_blocked
from borealis_manage.restoring.selection import describe_selection, require_other_name
from borealis_manage.restoring.values import RestoredTable, RestoreRequest, RestoreResult, WriterAddress


def describe_server(label: str, writer: WriterAddress, password: str, authorities: Path) -> MysqlServer:
    """Return the connection parameters for a writer, with TLS verification."""
    uri = MysqlUri(
        host=writer.address,
        port=writer.port,
        user=writer.user,
        password=password,
        ssl_mode="VERIFY_IDENTITY",
        ssl_ca=str(authorities),
        certified=writer.certified,
    )
    return MysqlServer(label=label, uri=uri)


def restore(
    clone: MysqlServer, live: MysqlServer, request: RestoreRequest, show: Callable[[str], None]
) -> RestoreResult:
    """Restore the requested tables or database from the clone into the live cluster."""
    with clone.session() as past, live.session() as target:
        paths = names.find_tables(request, list_databases(past), partial(_list_tables, past))
        require_other_name(request, paths)
        database = paths[0][0]
        staging = names.name_staging(database)
        retry_while_blocked(lambda: _lock(target, staging, 0), OTHER_RESTORE, show)
        staged = StagedTables(
            clone=clone,
            past=past,
            target=target,
            show=show,
            database=database,
            staging=staging,
            destination=database,
            names={table: table for _, table in paths},
            condition=request.condition,
        )
        try:
            result = _restore_tables(staged, request) if request.tables else _restore_database(staged, request)
        except BaseException:
            target.close()  # it may be in the middle of a statement
            _clean_up(live, staging, show)
            raise
        drop_staged(target, staging, show)
        return result


def _lock(session: ImportSession, staging: str, seconds: int) -> bool:
    return session.column(f"select get_lock({quote_text(staging)}, {seconds})") == ["1"]


def _clean_up(live: MysqlServer, staging: str, show: Callable[[str], None]) -> None:
    """Drop the staging tables after a failed restore.

    Errors are ignored, so that they do not mask the original failure. The next restore removes any leftovers.
    """
    with suppress(CommandError), live.session() as session:
        if _lock(session, staging, 10) and not find_published(session, staging):
            drop_staged(session, staging, show)


def _list_tables(session: ImportSession, database: str) -> list[names.TablePath]:
    found = list_relations(session, database)
    return [(database, name) for name, is_table in found.items() if is_table and not name.startswith(STAGING)]


def _restore_database(staged: StagedTables, request: RestoreRequest) -> RestoreResult:
    published = find_published(staged.target, staged.staging)
    if published and request.new_name in ("", published[0]):
        staged.notes.append("an interrupted restore had copied the tables, as of its own point; it is now complete")
        return complete_database(replace(staged, destination=published[0]), published[1])
    drop_staged(staged.target, staged.staging, staged.show)
    destination = names.name_destination(request, lambda name: bool(list_relations(staged.target, name)))
    staged = replace(staged, destination=destination)
    return complete_database(staged, publish_database(staged))


def _restore_tables(staged: StagedTables, request: RestoreRequest) -> RestoreResult:
    database = staged.database
    if database not in list_databases(staged.target):
        raise NotFound(f"database {database} no longer exists", remedy="use `borealis database restore`")
    drop_staged(staged.target, staged.staging, staged.show)
    present = list_relations(staged.target, database)
    taken = {*present, *staged.names}
    copies = dict[str, str]()
    for table in staged.names:
        if table in present or request.condition or request.new_name not in ("", table):
            copies[table] = names.name_copy(table, taken.__contains__, request.new_name)
            taken.add(copies[table])
    staged = replace(staged, names={table: copies.get(table, table) for table in staged.names})
    spelled = {table: names.spell_path((database, copy)) for table, copy in copies.items()}
    tables = {
        table: RestoredTable(name=names.spell_path((database, table)), copy=spelled.get(table, ""), rows=rows)
        for table, rows in staged.load().items()
    }
    pairs = [compare_copy(staged, table, tables[table]) for table in copies if present.get(table)]
    staged.publish()
    if request.condition:
        for table in copies:
            staged.notes.extend(describe_selection(tables[table], exists=table in present))
    if names.find_whole_schemas(request, [(database, table) for table in staged.names]):
        staged.notes.extend(_name_missing_programs(staged))
    quoted = ", ".join(quote_name(database, copy) for copy in copies.values())
    result = RestoreResult(
        database=database,
        table_count=len(tables),
        rows=sum(each.rows for each in tables.values()),
        tables=tuple(tables.values()),
        notes=tuple(staged.notes),
        cleanup_sql=f"DROP TABLE {quoted};\n" if copies else "",
    )
    return add_repairs(result, pairs)


def _name_missing_programs(staged: StagedTables) -> Iterator[str]:
    missing = list[str]()
    for kind in ("VIEW", "FUNCTION", "PROCEDURE", "EVENT"):
        past, present = (list_objects(session, [staged.database], kind) for session in (staged.past, staged.target))
        missing += (f"{kind.lower()} {names.spell_path(path)}" for path in past if path not in present)
    if missing:
        yield f"objects that are still missing, and that `borealis database restore` copies: {', '.join(missing)}"
