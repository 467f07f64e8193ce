"""What the command does differently for MySQL, without a server: URIs, TLS, scripts, its client, and its log."""

import gzip
import json
import socket
import threading
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest
import typer
from borealis_engine.contract.engines import MYSQL
from borealis_manage import programs
from borealis_manage.cli import sql
from borealis_manage.cli.logs import NOISE
from borealis_manage.cli.sql_client import read_statements
from borealis_manage.errors import CommandError
from borealis_manage.mysql_script import ScriptSplitter
from borealis_manage.mysql_uri import MysqlUri, parse_mysql_uri
from borealis_manage.operations.access import Login
from borealis_manage.operations.clusters import engine_of
from borealis_manage.operations.inheritance import inherit
from borealis_manage.operations.sql.session import Answer, ValueKind
from borealis_manage.operations.times import parse_time
from borealis_manage.operations.trust import Trust, offers_tls

LOGIN = Login(host="127.0.0.2", port=3306, user="u", password="a/b@c#ä", database="d", engine=MYSQL)
TRUST = Trust(host="q.default.svc", authority=Path("/my state/a+b.crt"))


def test_an_engine_is_known_by_its_alias_and_a_later_one_is_named():
    assert engine_of({"spec": {"engine": "aurora-mysql"}}) is MYSQL
    with pytest.raises(CommandError, match="install a newer one"):
        engine_of({"spec": {"engine": "later"}})


def test_a_uri_is_read_as_it_was_written():
    plain = MysqlUri(host="127.0.0.2", user="u", password=LOGIN.password, database="d")
    assert parse_mysql_uri(LOGIN.uri) == plain
    assert parse_mysql_uri(replace(LOGIN, host="::1", database="").uri) == replace(plain, host="::1", database="")
    assert parse_mysql_uri(TRUST.uri(LOGIN)) == replace(plain, ssl_mode="VERIFY_CA", ssl_ca=str(TRUST.authority))
    assert parse_mysql_uri(TRUST.uri(replace(LOGIN, host=TRUST.host))).ssl_mode == "VERIFY_IDENTITY"


@pytest.mark.parametrize(
    "rest", ["h/SECRET", "u:SECRET@/d", "u:SECRET/x@h/d", "u:1/SECRET@h", "u:SECRET@h?sslmode=x", "u@h?ssl-mode=SECRET"]
)
def test_a_wrong_uri_is_refused_and_not_quoted(rest):
    with pytest.raises(CommandError, match="the URI") as raised:
        parse_mysql_uri(f"mysql://{rest}")
    assert "SECRET" not in str(raised.value)


def ask_for_tls(greeting):
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(10)

        def greet():
            with server.accept()[0] as connection:
                connection.sendall(len(greeting).to_bytes(4, "little") + greeting)

        thread = threading.Thread(target=greet)
        thread.start()
        try:
            return offers_tls(*server.getsockname(), MYSQL)
        finally:
            thread.join()


def test_a_greeting_says_whether_a_server_offers_tls():
    head = b"\x0a8.4.2\0" + b"\x09\0\0\0" + b"saltsalt\0"
    assert (ask_for_tls(head + b"\xff\xff"), ask_for_tls(head + b"\xff\xf7")) == (True, False)
    with pytest.raises(CommandError, match="Too many connections"):
        ask_for_tls(b"\xff\x10\x04Too many connections")


@pytest.mark.parametrize(
    "statement",
    [
        r"""select 'a\';b', 'c'';', "d\";" """.strip(),
        "select `a;``b`",
        "select 1 # ; '\n+ 1 -- ;\n+ 1 /* ; /* */ + 1",
        "select 1--1",
        "/*!40101 set @a = ';' */",
        "select 1 as\ndelimiter",
    ],
)
def test_a_statement_ends_at_its_own_semicolon(statement):
    script = f"-- first\n{statement};;\n{statement}; select"
    assert list(read_statements([script.encode()], ScriptSplitter().split)) == [statement, statement, "select"]
    assert all(ScriptSplitter().split(statement[:end])[0] == [] for end in range(len(statement)))


@pytest.mark.parametrize("delimiter", ["$$", "//", ";;"])
def test_a_script_changes_its_delimiter(delimiter):
    routine = "create procedure p() begin\n  select 1;\n  select 2;\nend"
    script = f"select 0;\nDELIMITER {delimiter}\n{routine}{delimiter}\ndelimiter ;\ncall p();\ndelimiter ;"
    lines = script.encode().splitlines(keepends=True)
    assert list(read_statements(lines, ScriptSplitter().split)) == ["select 0", routine, "call p()"]


@pytest.mark.parametrize(
    ("content", "reason"),
    [(b"-- a dump\rdo 1;\r", "CR alone"), ("do 1;".encode("utf-16"), "UTF-16"), (gzip.compress(b"do 1;"), "unpack")],
    ids=["cr", "utf-16", "gzip"],
)
def test_a_file_that_is_no_script_is_named_before_any_client_runs(tmp_path, content, reason):
    (tmp_path / "script").write_bytes(content)
    with pytest.raises(CommandError, match=reason):
        sql.run_client(LOGIN, None, [], [], script=tmp_path / "script")


def test_a_number_that_is_filled_with_zeros_is_json():
    answer = Answer(tag="", columns=("a", "b", "c"), kinds=(ValueKind.JSON,) * 3, rows=(("007", "000", "00.5"),))
    assert answer.to_json() == [{"a": 7, "b": 0, "c": 0.5}]


def install_client(folder, version):
    """Put a `mysql` into a folder, which notes how it was called, and fails."""
    folder.mkdir()
    noting = f'printf "%s\\0" "$MYSQL_PWD" "$@" > {folder}/called; exit 3'
    (folder / "mysql").write_text(f'#!/bin/sh\n[ "$2" = --version ] && echo {version} && exit\n{noting}\n')
    (folder / "mysql").chmod(0o755)
    return folder


def test_the_client_of_mysql_gets_the_password_by_the_environment_and_that_of_mariadb_is_not_run(tmp_path, monkeypatch):
    folders = [install_client(tmp_path / "a", "10.11-MariaDB"), install_client(tmp_path / "b", "8.4.2")]
    monkeypatch.setattr(programs, "list_mysql_folders", lambda: folders)
    with pytest.raises(typer.Exit) as raised:
        sql.run_client(LOGIN, TRUST, ["select 1 -- one", "select 2"], ["--table"])
    password, *words = (folders[1] / "called").read_text().split("\0")[:-1]
    assert (raised.value.exit_code, password, words[0], words[-1]) == (3, LOGIN.password, "--no-defaults", "--table")
    assert {"--ssl-mode=VERIFY_CA", "--host=127.0.0.2", "--execute=select 1 -- one\n;\nselect 2"} <= set(words)
    assert LOGIN.password not in json.dumps(words, ensure_ascii=False)
    folders.pop()
    with pytest.raises(CommandError, match=r"mysql is not installed \(package mysql-client\)"):
        sql.run_client(LOGIN, TRUST, [], ["--table"])


def test_a_backup_inherits_no_parameters_from_a_namesake_of_another_engine():
    spec = {"parameters": {"work_mem": "4MB"}, "extensions": [{"name": "citext"}], "databaseName": "app"}
    assert (inherit(spec, engine="mysql"), inherit(spec, engine="postgresql")) == ({"databaseName": "app"}, spec)


@pytest.mark.parametrize("text", ["2026-03-01T14:30:00.250000Z", "2026-03-01 15:30:00.250000 +01:00"])
def test_times_of_mysql_are_read_if_they_have_a_zone(text):
    now = datetime(2026, 3, 2, tzinfo=UTC)
    assert parse_time(text, now) == datetime(2026, 3, 1, 14, 30, 0, 250000, tzinfo=UTC)
    with pytest.raises(CommandError, match="has no zone"):
        parse_time(text[:26], now)


def test_a_line_of_mysqld_is_shown_without_its_second_time():
    words = "[System] [MY-010931] [Server] ready for connections."
    assert NOISE.sub("", f"2026-03-01T14:30:00.000000Z 0 {words}") == words
