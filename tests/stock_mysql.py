"""Two stock MySQL servers for tests of the import, and a database that has what is hard to import."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final

import pymysql
from borealis_engine.contract.names import ENV_MYSQL_BIN
from borealis_engine.engines.mysql.binaries import MysqlBinaries, find_mysql
from borealis_engine.engines.mysql.sql.schema import MASTER_RIGHTS
from borealis_engine.engines.postgres.testing.place import place
from borealis_engine.service.host.testing import allocate_port
from borealis_engine.testing.programs import find_programs
from borealis_engine.testing.waiting import eventually_sync
from borealis_manage.mysql_uri import parse_mysql_uri
from pymysql.constants import CLIENT

PASSWORD: Final = "never-to-be-seen"
COMMON: Final = (
    *("--no-defaults", "--user=root", "--character-set-server=utf8mb4", "--collation-server=utf8mb4_0900_ai_ci"),
    *("--innodb-redo-log-capacity=16M", "--innodb-doublewrite=OFF", "--performance-schema=OFF", "--mysqlx=OFF"),
    *("--secure-file-priv=NULL", "--auto-generate-certs=OFF", "--sha256-password-auto-generate-rsa-keys=OFF"),
    *("--tls-version=", "--innodb-log-writer-threads=OFF", "--innodb-log-spin-cpu-pct-hwm=0"),
    "--loose-mysql-native-password=ON",
)
AS_A_CLUSTER: Final = (
    *("--partial-revokes=ON", "--gtid-mode=ON", "--enforce-gtid-consistency=ON", "--log-bin-trust-function-creators"),
    "--disabled-storage-engines=MyISAM,MEMORY,CSV,ARCHIVE,BLACKHOLE,MRG_MYISAM",
)
SOURCE_ACCOUNT: Final = f"""
    create user admin identified by '{PASSWORD}'; grant all on *.* to admin with grant option;
"""
# One statement a line: mysqld may misread a line of its init file that has several
MASTER_ACCOUNT: Final = f"""
    create user master identified by '{PASSWORD}';
    grant {MASTER_RIGHTS} on *.* to master with grant option;
    revoke insert, update, delete, create, drop, alter on mysql.* from master;
    create user tuner identified by '{PASSWORD}';
    grant system_variables_admin on *.* to tuner;
    drop user root@localhost;
"""
SHOP: Final = r"""
    create table kinds (
        id int auto_increment primary key, tiny tinyint, medium mediumint unsigned, big bigint unsigned, low bigint,
        single float, fixed float(7, 4), twice double, money decimal(30, 12), whole decimal(9, 0), part decimal(4, 4),
        bits bit(64), few bit(3), year year, day date, moment datetime(6), tenth datetime(1), plain datetime,
        span time(2), fine time(6), short time, stamp timestamp(3) null, choice enum('2', '1', 'é'),
        flags set('a', 'b'), latin varchar(20) charset latin1, wide char(100),
        utf16 text charset utf16, japanese varchar(9) charset sjis,
        raw binary(4), bytes mediumblob, document json, spot point srid 4326, secret int invisible default 7,
        touched timestamp(6) default now(6) on update now(6), doubled int as (tiny * 2) stored,
        half int as (tiny div 2), key ((abs(tiny)))
    );
    create table keyless like kinds; alter table keyless modify id int, drop primary key;
    create table `or``ders` (code binary(4), name varchar(20) charset latin1, n int, primary key (code, name));
    create table parents (id int primary key auto_increment, n int);
    create table children (id int primary key, parent int, foreign key (parent) references parents (id)
        on delete cascade on update cascade);
    create table journal (id int auto_increment primary key, what varchar(20));
    create table old (id int auto_increment primary key, n int) engine = MyISAM row_format = fixed;
    create definer = root@localhost trigger second after insert on parents for each row
        insert into journal (what) values ('second');
    create trigger first after insert on parents for each row precedes second
        begin insert into journal (what) values ('first;'); end;
    create function twice(n int) returns int deterministic return 2 * n;
    create procedure note() insert into journal (what) values ('noted');
    create view z_totals as select twice(count(*)) as n from parents; create view a_totals as select n from z_totals;
    create event nightly on schedule every 1 day starts '2037-01-01' do call note();
"""
_COLUMNS: Final = """(
    id, tiny, medium, big, low, single, fixed, twice, money, whole, part, bits, few, year, day, moment, tenth, plain,
    span, fine, short, stamp, choice, flags, latin, wide, utf16, japanese, raw, bytes, document, spot
)"""
_ROWS: Final = r"""
    (@id, -128, 16777215, 18446744073709551615, -9223372036854775808, 1.2345678, 999.9999, 0.1e0 + 0.2e0,
     -123456789012345678.000000000012, -1, -0.0001, ~0, 5, 0, '0000-00-00', '2020-00-15 01:02:03.000004',
     '2020-02-30 23:59:59.9', '0000-00-00', '-00:00:00.01', '-838:59:58.999999', '-1:02:03', '0000-00-00', '1', 'a,b',
     x'81e9275c', '😀 ''\\', 'é😀', _sjis x'955c', x'0100', x'00ff275c1a0d0a',
     json_object('é"', json_array(null, true, -1, 70000, 5000000000, 1.5e0, 1e300, repeat('x', 70000)), 'n', '{}'),
     st_geomfromtext('point(10 20)', 4326)),
    (@id + 1, 0, 0, 0, 0, 3.4028234e38, -0.5, -1e-308, 0, 0, 0, 0, 0, 2155, '9999-12-31', '9999-12-31 23:59:59.999999',
     '1000-01-01', '2000-01-01 12:00', '838:59:59', '0:0:0.000001', 0, '2038-01-19 03:14:07.999', 'none', '', '', '',
     '', '', '', '', 'null', null),
    (@id + 2, null, null, null, null, null, null, null, null, null, null, null, null, null, null, null, null, null,
     null, null, null, '2021-10-31 02:30:00', null, null, 'A', 'a', null, null, null, null,
     json_array(1.50, 0.9868011474609375e0, 1234567890123456e0, 12345678901234567890.123, true, null, 'é''\\',
                date '2020-01-02', timestamp '2020-01-02 03:04:05', time '-01:02:03', x'00ff'), null)
"""
# Needs @id, with three free numbers from it on
FILL: Final = f"""
    set sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES', time_zone = '+05:30';
    insert into kinds {_COLUMNS} values {_ROWS}; insert into keyless {_COLUMNS} values {_ROWS}, {_ROWS};
    insert into `or``ders` values (char(@id), 'é', 1), (char(@id), 'b', 1);
    insert into parents values (@id, 0), (@id + 1, 0), (@id + 2, 0);
    insert into children select id, id from parents where id between @id and @id + 2;
    insert into old (n) values (@id);
"""
CHANGE: Final = """
    set sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES';
    update kinds set secret = secret + 1; update keyless set secret = secret + 1 order by id limit 9;
    delete from keyless where id = 1 limit 1; update `or``ders` set n = n + 1; delete from `or``ders` where name = 'b';
    delete from parents where id = 1; update parents set id = 1000 where id = 2;
    set foreign_key_checks = 0; delete from parents where id = 11; set foreign_key_checks = 1;
    begin; insert into journal (what) values ('kept'); savepoint here; insert into journal (what) values ('undone');
    insert into old (n) values (-1); rollback to here; commit;
    insert into kinds (id) values (500); delete from kinds where id = 500;
"""


@contextmanager
def stock_servers(binaries: MysqlBinaries) -> Iterator[tuple[str, str]]:
    """Yield the URIs of an administrator of a source, and of a target's user with the master user's rights.

    `binaries` are the target's. The source is always of a series from which an import can replicate.
    """
    older = binaries if binaries.major == "8.4" else find_mysql({ENV_MYSQL_BIN: str(find_programs("mysql"))})
    with place() as folder, ExitStack() as stack:
        mysqld = [older.path("mysqld"), *COMMON]
        of_target = [binaries.path("mysqld"), *COMMON, *AS_A_CLUSTER]  # a later series upgrades the directory
        subprocess.run([*mysqld, "--initialize-insecure", f"--datadir={folder}/admin"], check=True, capture_output=True)
        shutil.copytree(folder / "admin", folder / "master", ignore=shutil.ignore_patterns("auto.cnf"))
        source = stack.enter_context(serving(mysqld, folder / "admin", SOURCE_ACCOUNT))
        target = stack.enter_context(serving(of_target, folder / "master", MASTER_ACCOUNT))
        await_answers(folder, source, target)
        yield source, target


@contextmanager
def stock_source(binaries: MysqlBinaries) -> Iterator[str]:
    """Yield the URI of an administrator of a new server."""
    with place() as folder:
        mysqld = [binaries.path("mysqld"), *COMMON]
        subprocess.run([*mysqld, "--initialize-insecure", f"--datadir={folder}/admin"], check=True, capture_output=True)
        with serving(mysqld, folder / "admin", SOURCE_ACCOUNT) as source:
            await_answers(folder, source)
            yield source


@contextmanager
def generating_keys(target: str) -> Iterator[None]:
    """Let the target add a primary key to each new table without one, as a cluster of release 0.4.0 does."""
    tuner = target.replace("master", "tuner", 1).rpartition("/")[0]
    ask(tuner, "set global sql_generate_invisible_primary_key = on")
    try:
        yield
    finally:
        ask(tuner, "set global sql_generate_invisible_primary_key = off")


def await_answers(folder: Path, *uris: str) -> None:
    """Wait until the servers whose directories are in `folder` take logins."""
    eventually_sync(
        lambda: all(map(_answers, uris)),
        lambda: [log.read_text() for log in folder.glob("*.err")],
        seconds=120,
        every=0.1,
    )


@contextmanager
def serving(command: list[str], data: Path, account: str) -> Iterator[str]:
    """Run a server, and yield its URI. The statements in `account` make a user that is named as the directory is."""
    data.with_suffix(".sql").write_text(account)
    port = allocate_port()
    files = [f"--datadir={data}", f"--init-file={data}.sql", f"--log-error={data}.err", "--socket=socket"]
    with subprocess.Popen(
        [*command, *files, "--bind-address=127.0.0.1", f"--port={port}", "--skip-name-resolve"]
    ) as process:
        try:
            yield f"mysql://{data.name}:{PASSWORD}@127.0.0.1:{port}"
        finally:
            process.kill()


def _answers(uri: str) -> bool:
    try:
        return ask(uri, "select 1") == [("1",)]
    except pymysql.OperationalError:
        return False


def connect(uri: str) -> pymysql.Connection:
    """Open a session that takes several statements at once, and leaves values as the server prints them."""
    return parse_mysql_uri(uri).connect(seconds=30, conv={}, client_flag=CLIENT.MULTI_STATEMENTS)


def ask(uri: str, statements: str) -> list[tuple[Any, ...]]:
    """Run statements in a session of their own, and return the rows of the last."""
    with connect(uri) as session, session.cursor() as cursor:
        cursor.execute(statements.strip())
        rows = cursor.fetchall()
        while cursor.nextset():
            rows = cursor.fetchall()
        return list(rows)
