"""Dump files without a server: where their statements end, how they are translated, and which are refused."""

import gzip
import io

import pytest
from borealis_manage.cli.main import app
from borealis_manage.errors import CommandError
from borealis_manage.importing.mysql import dialect
from borealis_manage.importing.mysql.binlog import LoggedStatement
from borealis_manage.importing.mysql.dump_file import DumpFile
from borealis_manage.importing.mysql.replay import concerns
from borealis_manage.importing.mysql.statements import StatementSplitter
from typer.testing import CliRunner

STATEMENTS = [
    b"/*!40101 SET NAMES utf8 */",
    b"insert into `a;``b` values ('x;\\'', 'it''s -- \xff', \"#;\", 1--1, 4/2) /* ; ' */",
    b"create trigger t begin a; -- it's $$\n b; end",
    b"do 1",
]
SCRIPT = (
    b"\xef\xbb\xbf/*!999999\\- enable the sandbox mode */\n-- MySQL dump 10\n%s;\r\n/*M!100616 SET x */;\n# it's\n%s;"
    b"\nDELIMITER $$\r\n%s$$\ndelimiter ;\n%s;\n-- Dump completed" % tuple(STATEMENTS)
)


@pytest.mark.parametrize("size", [1, 2, 7, len(SCRIPT)])
def test_statements_do_not_depend_on_where_blocks_end(size: int) -> None:
    data = io.BytesIO(SCRIPT)
    splitter = StatementSplitter(lambda _: data.read(size))
    assert [(splitter.line, each) for each in splitter] == list(zip((3, 6, 8, 11), STATEMENTS, strict=True))


@pytest.mark.parametrize("end", [b"x;", b"begin a;", b"do 1;\n"])
def test_a_dump_that_is_cut_off_is_refused(end: bytes) -> None:
    with pytest.raises(CommandError, match="cut off"):
        list(StatementSplitter(io.BytesIO(SCRIPT[: SCRIPT.index(end) + len(end)]).read))


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        ("do 1;".encode("utf-16"), "UTF-16"),
        (gzip.compress(b"PGDMP", mtime=0), "PostgreSQL"),
        (b"PK\3\4", "unpack it"),
        (gzip.compress(b"do 1;", mtime=0)[:-3], "cannot read"),
        (b"-- MySQL dump\rdo 1;\r", "CR alone"),
    ],
    ids=["utf-16", "postgresql", "zip", "torn gzip", "cr"],
)
def test_a_file_of_another_form_is_named(tmp_path, content: bytes, reason: str) -> None:
    (tmp_path / "dump").write_bytes(content)
    with pytest.raises(CommandError, match=reason):
        DumpFile(path=tmp_path / "dump").identify()


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (") ENGINE=Aria PAGE_CHECKSUM=1 COMMENT='ENGINE=Aria'", ") ENGINE=InnoDB COMMENT='ENGINE=Aria'"),
        ("CHARSET=utf8mb4 COLLATE=utf8mb4_uca1400_as_cs", "CHARSET=utf8mb4 COLLATE=utf8mb4_0900_as_cs"),
        ("CHARSET=utf8mb4", "CHARSET=utf8mb4 COLLATE utf8mb4_general_ci"),
        ("  `a` text DEFAULT 'it''s' COMMENT 'DEFAULT f()',", "`a` text DEFAULT ('it''s') COMMENT 'DEFAULT f()',"),
        ("  `a` uuid DEFAULT uuid(),", "`a` char(36) CHARACTER SET ascii DEFAULT (uuid()),"),
        ("  `a` timestamp DEFAULT current_timestamp(),", "`a` timestamp DEFAULT current_timestamp(),"),
    ],
)
def test_a_table_of_an_older_server_is_translated(old: str, new: str) -> None:
    assert dialect.translate_storage(old, set(), legacy=True).split() == new.split()


@pytest.mark.parametrize(
    ("database", "text", "stops"),
    [
        ("shop", "/* tool */ ALTER TABLE t ADD x int", True),
        ("other", "rename table `shop`.`t` to u", True),
        ("", "drop database shop", True),
        ("shop", "/*!40000 DROP INDEX i ON T */", True),
        ("other", "alter table t add x int", False),
        ("shop", "alter table u comment 't'", False),
        ("shop", "CREATE DEFINER=`a`@`%` TRIGGER x BEFORE INSERT ON t FOR EACH ROW DO 1", False),
        ("shop", "GRANT SELECT ON shop.t TO a", False),
    ],
)
def test_only_statements_on_replicated_tables_stop_the_replay(database: str, text: str, stops: bool) -> None:
    assert concerns(LoggedStatement(database=database, text=text, end=0), ["`shop`.`t`"]) is stops


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        ("--from mysql://a:secret@127.0.0.1/shop --to mysql://b@127.0.0.1", "MYSQL_PWD"),
        ("--from mysql://a@127.0.0.1/shop --to postgresql://127.0.0.1", "must begin with mysql://"),
        ("--from mysql://a@127.0.0.1/shop --to mysql://b@127.0.0.1/store", "keeps its name"),
        ("--from mysql://a@127.0.0.1/shop --to mysql://b@127.0.0.1 --from-inside mysql://c", "is for PostgreSQL"),
        ("abort --from mysql://a@127.0.0.1/shop --slot x", "is for PostgreSQL"),
        ("--from mariadb://a@127.0.0.1/shop --to mysql://b@127.0.0.1", "also for MariaDB"),
    ],
)
def test_options_that_do_not_fit_mysql_are_refused_before_any_connection(words: str, reason: str) -> None:
    done = CliRunner().invoke(app, ["import", *words.split()], catch_exceptions=False)
    assert (done.exit_code, reason in " ".join(done.output.split()), "secret" in done.output) == (1, True, False)
