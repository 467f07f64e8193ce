"""Copies a table's rows from a temporary clone into the live cluster, in transactions of about a megabyte.

mysqldump rounds FLOAT to six digits, and turns the decimals and dates inside JSON into other types. A table with such a
column is copied with SELECT statements, as `borealis import` does, which is slower but exact. So are the rows
that a condition selects, because mysqldump would compare its strings as bytes.
"""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Generator
from contextlib import closing
from typing import Final

from borealis_engine.contract.mysql_names import quote_name

from borealis_manage.errors import NotInstalled, OperationFailed
from borealis_manage.importing.mysql.rows import gather_rows
from borealis_manage.importing.mysql.servers import ENV_PASSWORD, ImportSession, MysqlServer, StatementRefused
from borealis_manage.importing.mysql.tables import TargetTable
from borealis_manage.programs import list_mysql_folders
from borealis_manage.restoring.mysql.catalog import DescribedColumn, read_columns
from borealis_manage.restoring.mysql.selection import count_selected, render_where
from borealis_manage.restoring.names import TablePath

_INEXACT: Final = ("float", "json")
_DUMP: Final = (
    *("--no-defaults", "--no-login-paths", "--protocol=tcp", "--get-server-public-key", "--max-allowed-packet=1G"),
    *("--compact", "--no-create-info", "--skip-triggers", "--no-tablespaces", "--skip-lock-tables"),
    *("--set-gtid-purged=OFF", "--column-statistics=0", "--complete-insert", "--default-character-set=binary"),
    "--init-command=set show_gipk_in_create_table_and_information_schema = 1, max_execution_time = 0, "
    "sql_select_limit = 18446744073709551615, sql_big_selects = 1",
)


def copy_rows(
    clone: MysqlServer,
    past: ImportSession,
    target: ImportSession,
    path: TablePath,
    show: Callable[[str], None],
    condition: str = "",
) -> int:
    """Copy a table's rows from the temporary clone into the target's current database, and return their number.

    `past` is a session in the clone. `show` displays progress. A `condition` selects the rows.
    """
    name = ".".join(path)
    show(f"copying {name}: 0 rows")
    if condition:
        total = count_selected(past, path, condition)
    else:
        total = int(*past.column(f"select count(*) from {quote_name(*path)}"))
    if not total:
        return 0
    columns = read_columns(past, path)
    # Each line of mysqldump is a statement, unless a name has a line break
    names = "".join((*path, *(each.name for each in columns)))
    is_dumped = not condition and "\n" not in names and not any(each.kind in _INEXACT for each in columns)
    rows = 0
    target.run("set names binary" if is_dumped else "set names utf8mb4")
    try:
        with closing(_dump(clone, path) if is_dumped else _select(past, path, columns, condition)) as statements:
            for statement in statements:
                rows += target.run(statement)[0]
                show(f"copying {name}: {rows:,} of {total:,} rows")
    except StatementRefused as error:  # its text may quote a row
        remedy = error.remedy or "correct that, and run this again"
        raise OperationFailed(f"cannot copy the rows of {name} (MySQL's error {error.number})", remedy=remedy) from None
    if rows != total and not condition:  # a condition may depend on the time
        raise OperationFailed(f"{rows:,} of the {total:,} rows of {name} have arrived", remedy="run the command again")
    target.run("set names utf8mb4")
    return rows


def _select(past: ImportSession, path: TablePath, columns: list[DescribedColumn], condition: str) -> Generator[bytes]:
    table = TargetTable(name=quote_name(path[1]), columns=columns)
    query = f"select {', '.join(each.selected for each in table.stored)} from {quote_name(*path)}"
    past.run("set character_set_results = binary")
    with closing(past.stream(f"{query} {render_where(condition)}")) as found:
        yield from map(table.render_insert, gather_rows(map(table.render_row, found)))
    past.run("set names utf8mb4")


def _dump(clone: MysqlServer, path: TablePath) -> Generator[bytes]:
    uri = clone.uri
    # It cannot verify a name at another address. The clone has a CA of its own
    tls = ["--ssl-mode=VERIFY_CA", f"--ssl-ca={uri.ssl_ca}"] if uri.ssl_ca else []
    command = [_find_program(), *_DUMP, *tls, f"--host={uri.host}", f"--port={uri.port}", f"--user={uri.user}"]
    env = {**os.environ, ENV_PASSWORD: uri.password}
    with (
        tempfile.TemporaryFile() as errors,
        subprocess.Popen([*command, "--", *path], env=env, stdout=subprocess.PIPE, stderr=errors) as dump,
    ):
        assert dump.stdout is not None
        yield from (line for line in dump.stdout if line.startswith(b"INSERT ") and line.endswith(b";\n"))
        if dump.wait():
            errors.seek(0)
            why = " ".join(errors.read().decode(errors="replace").split())
            raise OperationFailed(f"mysqldump has failed ({why})", remedy="run the command again")


def _find_program() -> str:
    for folder in list_mysql_folders():
        if found := shutil.which(folder / "mysqldump"):
            return found
    raise NotInstalled("mysqldump is missing", remedy="install it beside mysqld")
