"""A plain mysqld of the same build, on which the tests run again that have failed on Borealis."""

import getpass
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from borealis_engine.engines.mysql.binaries import MysqlBinaries
from borealis_engine.engines.mysql.time_zones import find_time_zones

from installcheck.source import Unavailable, run
from tests.stock_mysql import SOURCE_ACCOUNT, await_answers, serving

# MySQL's defaults, but for Oracle's character set, the cluster's parameter, and speed. A test that needs a table of
# MyISAM or MEMORY gets one of InnoDB on the cluster, and may fail with any error. So it must fail here too
OPTIONS: Final = (
    "--character-set-server=utf8mb4", "--collation-server=utf8mb4_0900_ai_ci", "--local-infile=ON", "--mysqlx=OFF",
    "--innodb-flush-method=nosync", "--innodb-flush-log-at-trx-commit=0", "--innodb-doublewrite=OFF", "--sync-binlog=0",
    "--disabled-storage-engines=MyISAM,MEMORY",
)  # fmt: skip


@contextmanager
def plain_server(binaries: MysqlBinaries, place: Path) -> Iterator[str]:
    """Yield the URI of a user with all rights on a new server, which has the time zones."""
    mysqld = [binaries.path("mysqld"), "--no-defaults", f"--user={getpass.getuser()}", *OPTIONS]
    mysqld.append("--secure-file-priv=NULL")  # the default of Debian's build is a folder of its package
    data = place / "admin"
    subprocess.run([*mysqld, "--initialize-insecure", f"--datadir={data}"], check=True, capture_output=True)
    if (folder := find_time_zones()) is None:
        raise Unavailable("this machine has no time zones for MySQL: install the package tzdata")
    zones = run([binaries.path("mysql_tzinfo_to_sql"), str(folder)], place)
    with serving(mysqld, data, f"{SOURCE_ACCOUNT}\nuse mysql;\n{zones}") as uri:
        await_answers(place, uri)
        yield uri
