"""What MySQL's programs and drivers must be able to do unchanged. A check raises AssertionError."""

import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from borealis_engine.engines.mysql.binaries import MysqlBinaries
from borealis_local.checksums import await_replay, read_checksums
from borealis_local.sessions import ask
from borealis_manage.mysql_uri import parse_mysql_uri

CLIENT_S: Final = 900  # the first run of a guest in Go compiles its standard library
DUMPS: Final = ((), ("--single-transaction",), ("--single-transaction", "--routines", "--events", "--source-data=2"))
SCRIPT: Final = r"""
create table parents (
    id int auto_increment primary key, name varchar(20), raw blob, document json, stamp timestamp(3) default now(3),
    twice int as (length(name) * 2) stored, check (name <> '')
);
create table children (parent int, note text, foreign key (parent) references parents (id) on delete cascade);
create view names as select name from parents;
DELIMITER //
create trigger born after insert on parents for each row begin insert into children values (new.id, ';'); end//
create procedure fill() begin insert into parents (name, raw, document) values ('é😀''', x'00ff0a', '[1]'); end//
DELIMITER ;
create event nightly on schedule every 1 day starts '2037-01-01' do call fill();
call fill(); call fill(); delete from parents limit 1;
select name, count(*) from names, children group by name;
"""
_OBJECTS: Final = """
    select (select count(*) from information_schema.triggers where trigger_schema = '{0}'),
      (select count(*) from information_schema.views where table_schema = '{0}'),
      (select count(*) from information_schema.routines where routine_schema = '{0}'),
      (select count(*) from information_schema.events where event_schema = '{0}')
"""


def describe_login(uri: str) -> dict[str, str]:
    """Return this process's environment with the variables that the guests read. MySQL's programs read MYSQL_PWD."""
    login = parse_mysql_uri(uri)
    server = {"MYSQL_HOST": login.host, "MYSQL_TCP_PORT": str(login.port)}
    return {**os.environ, **server, "MYSQL_USER": login.user, "MYSQL_PWD": login.password}


@contextmanager
def databases(uri: str, *names: str) -> Iterator[None]:
    """Create databases for a block."""
    for name in names:
        ask(uri, f"create database {name}")
    try:
        yield
    finally:
        for name in names:
            ask(uri, f"drop database if exists {name}")


@dataclass(frozen=True, slots=True, kw_only=True)
class Clients:
    """The checks, at the endpoints of a cluster."""

    binaries: MysqlBinaries
    writer: str
    reader: str = ""  # empty if the cluster has none

    def check_mysql(self, *, tls: bool) -> None:
        """Run a script with the client `mysql`."""
        flags = ["--ssl-mode=REQUIRED"] if tls else ["--ssl-mode=DISABLED", "--get-server-public-key"]
        with databases(self.writer, "scripted"):
            self._forget_passwords()
            said = self._fill("scripted", *flags, script=f"{SCRIPT}\nshow status like 'Ssl_version';\n")
        assert "é😀'\t1\n" in said, said
        assert ("Ssl_version\tTLS" in said) == tls, said

    def check_mysqldump(self, flags: Sequence[str], *, from_reader: bool = False) -> None:
        """Dump a database, load it into another one through the writer, and compare the two."""
        with databases(self.writer, "dumped", "loaded"):
            self._fill("dumped")
            assert not from_reader or await_replay(self.writer, self.reader, seconds=CLIENT_S)
            dump = self._run("mysqldump", self.reader if from_reader else self.writer, *flags, "dumped")
            self._run("mysql", self.writer, "loaded", script=dump)
            for uri in filter(None, (self.writer, self.reader)):
                assert uri == self.writer or await_replay(self.writer, uri, seconds=CLIENT_S)
                sums = read_checksums(uri)
                assert sums["loaded.parents"] == sums["dumped.parents"], sums
                assert sums["loaded.children"] == sums["dumped.children"], sums
                assert ask(uri, "table loaded.children") == ask(uri, "table dumped.children") == [(2, ";")]
                assert ask(uri, _OBJECTS.format("loaded")) == [(1, 1, "--routines" in flags, "--events" in flags)]

    def check_driver(self, command: Sequence[str], *, tls: bool, folder: Path | None = None) -> None:
        """Run one of the guests that use a driver."""
        reader = parse_mysql_uri(self.reader) if self.reader else None
        variables = {"MYSQL_TLS": "1" if tls else "", "MYSQL_READER": f"{reader.host}:{reader.port}" if reader else ""}
        with databases(self.writer, "driven"):
            assert not reader or await_replay(self.writer, self.reader, seconds=CLIENT_S)
            self._forget_passwords()
            _check_output(command, {**describe_login(self.writer), **variables}, b"", folder)

    def _forget_passwords(self) -> None:
        """Make the next login a full one, which without TLS needs the server's public key."""
        ask(self.writer, "flush privileges")

    def _fill(self, database: str, *flags: str, script: str = SCRIPT) -> str:
        flags = (*flags, "--default-character-set=utf8mb4")
        return self._run("mysql", self.writer, *flags, database, script=script.encode()).decode()

    def _run(self, program: str, uri: str, *words: str, script: bytes = b"") -> bytes:
        login = parse_mysql_uri(uri)
        server = ["--protocol=TCP", f"--host={login.host}", f"--port={login.port}", f"--user={login.user}"]
        command = [self.binaries.path(program), "--no-defaults", *server, *words]
        return _check_output(command, describe_login(uri), script, None)


def _check_output(command: Sequence[str], variables: dict[str, str], script: bytes, folder: Path | None) -> bytes:
    done = subprocess.run(
        command, input=script, env=variables, cwd=folder, capture_output=True, timeout=CLIENT_S, check=False
    )
    assert done.returncode == 0, f"{' '.join(command)}: {done.stderr.decode(errors='replace')[-4000:]}"
    return done.stdout
