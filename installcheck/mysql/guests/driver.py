"""What an application does with PyMySQL or mysqlclient; the argument names the module."""

import importlib
import os
import sys
from datetime import datetime
from decimal import Decimal
from typing import Any

DRIVER = importlib.import_module(sys.argv[1])
TLS = bool(os.environ["MYSQL_TLS"])
ROWS = [(n, "é😀'\\", b"\0\xff", Decimal("1.25"), datetime.fromisoformat("2026-01-02 03:04:05.6")) for n in range(1000)]
READ_ONLY = 1290


def connect(host: str, port: str) -> Any:
    """Return a cursor of a new session, which has TLS if it is to."""
    if DRIVER.__name__ == "pymysql":
        security: dict[str, object] = {"ssl": {"verify_mode": "none"}} if TLS else {"ssl_disabled": True}
    else:
        security = {"ssl_mode": "REQUIRED" if TLS else "DISABLED"}
    login = {"user": os.environ["MYSQL_USER"], "password": os.environ["MYSQL_PWD"], "database": "driven"}
    cursor = DRIVER.connect(host=host, port=int(port), charset="utf8mb4", **login, **security).cursor()
    assert bool(ask(cursor, "show status like 'Ssl_cipher'")[0][1]) == TLS
    return cursor


def ask(cursor: Any, statement: str, *values: object) -> list[Any]:
    """Return the rows of a statement."""
    cursor.execute(statement, values or None)
    return list(cursor.fetchall())


def write(cursor: Any) -> None:
    """Commit a batch, roll a change back, and call a procedure."""
    ask(cursor, "create table t (id int primary key, s varchar(9), b blob, d decimal(5, 2), at datetime(6))")
    ask(cursor, "create procedure counted(low int) select count(*) from t where id >= low")
    assert cursor.executemany("insert into t values (%s, %s, %s, %s, %s)", ROWS) == len(ROWS)
    cursor.connection.commit()
    ask(cursor, "delete from t")
    cursor.connection.rollback()
    ask(cursor, "prepare one from 'select * from t where id = ?'")
    ask(cursor, "set @id = %s", 7)
    assert ask(cursor, "execute one using @id") == [ROWS[7]]
    cursor.callproc("counted", (990,))
    assert list(cursor.fetchall()) == [(10,)]
    cursor.nextset()


def read(cursor: Any, committed: str) -> None:
    """See the rows on a reader, which refuses to write."""
    cursor.connection.autocommit(True)
    assert ask(cursor, "select wait_for_executed_gtid_set(%s, 60)", committed) == [(0,)]
    assert ask(cursor, "select * from t order by id") == ROWS
    try:
        refused: object = ask(cursor, "delete from t")
    except DRIVER.OperationalError as error:
        refused = error.args[0]
    assert refused == READ_ONLY


if __name__ == "__main__":
    write(writer := connect(os.environ["MYSQL_HOST"], os.environ["MYSQL_TCP_PORT"]))
    if reader := os.environ["MYSQL_READER"]:
        read(connect(*reader.split(":")), ask(writer, "select @@gtid_executed")[0][0])
