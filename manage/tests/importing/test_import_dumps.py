"""Dump files without a server: where their statements end, how they are translated, and which are refused."""

import gzip
import io
from pathlib import Path

import pytest
from borealis_manage.cli.main import app
from borealis_manage.errors import CommandError
from borealis_manage.importing.mysql import dialect, storage
from borealis_manage.importing.mysql.binlog import LoggedStatement
from borealis_manage.importing.mysql.dump_file import DumpFile
from borealis_manage.importing.mysql.dump_marks import DumpMarks
from borealis_manage.importing.mysql.replay import concerns
from borealis_manage.mysql_script import ScriptSplitter
from typer.testing import CliRunner

DUMPS = Path(__file__).with_name("dumps")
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
    found = [(each.line, each.text) for each in ScriptSplitter().read(lambda _: data.read(size))]
    assert found == list(zip((3, 6, 8, 11), STATEMENTS, strict=True))


@pytest.mark.parametrize(
    "header",
    [
        "-- phpMyAdmin SQL Dump\n-- version 5.2.1\n--\n-- Hôte : 10.0.0.1\n"
        "-- Version du serveur : {}\n-- Version de PHP : 7.4.3\n",
        "\ufeff-- phpMyAdmin SQL Dump\r\n-- version 4.9.0\r\n"
        "-- サーバのバージョン: {}\r\n-- PHP のバージョン: 8.2.1\r\n",
        "/*M!999999\\- enable the sandbox mode */\n"
        "-- MariaDB dump 10.19  Distrib 10.11.19-MariaDB\n-- Server version\t{}\n",
        "-- Host: 10.0.0.1\n-- Versión del servidor: {} - x\n-- SO del servidor: Win64\n"
        "-- HeidiSQL Versión: 12.8.0.6908\n",
        "/*\n Navicat Premium Data Transfer\n Source Server Version : {number}\n Target Server Version : 50744\n*/",
        "-- Adminer 4.8.1 MySQL {} dump\n",
        "# Sequel Ace SQL dump\n# Version 20062\n# Host: 10.0.0.1 (MySQL {})\n",
        "/*\nSQLyog Community v13.1.9 (64 bit)\nMySQL - {} : Database - shop\n*/",
    ],
    ids=["french", "japanese", "mariadb-dump", "heidisql", "navicat", "adminer", "sequel", "sqlyog"],
)
def test_the_server_is_known_from_the_header_of_any_tool_in_any_language(header: str) -> None:
    marks = DumpMarks()
    for version, number, legacy in (
        ("5.7.44-log", 50744, True),
        ("8.0.36", 80036, False),
        ("11.4.2-MariaDB", 110402, True),
    ):
        marks.read_comments(header.format(version, number=number).encode(), 1)
        assert marks.is_legacy is legacy
        marks.read_comments(b"-- Dump completed\n", 2)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("/*!40101 SET sql_log_bin = 0, @a = 'x,y' */", "SET @a = 'x,y'"),
        ("SET @@GLOBAL.GTID_PURGED=/*!80000 '+'*/ 'a:1,b:2'", ""),
        ("set global a = 1, b = 2, @c = 3, session d = 4, @@persist.e = 5", "SET @c = 3, session d = 4"),
        ('SET @@session.sql_mode = "NO_AUTO_CREATE_USER,ANSI"', 'SET @@session.sql_mode = "ANSI"'),
        ("SET NAMES utf8mb4 COLLATE 'utf8mb4_uca1400_ai_ci'", "SET NAMES utf8mb4 COLLATE 'utf8mb4_0900_ai_ci'"),
    ],
)
def test_a_set_loses_only_what_concerns_the_server(old: str, new: str) -> None:
    assert dialect.translate_settings(old, set()).split() == new.split()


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
        ("(a int) ENGINE=Aria PAGE_CHECKSUM=1 COMMENT='ENGINE=Aria'", "(a int) ENGINE=InnoDB COMMENT='ENGINE=Aria'"),
        ("(a int) engine = MyISAM ROW_FORMAT = Fixed", "(a int) ENGINE=InnoDB ROW_FORMAT=DEFAULT"),
        ("(a int) `page_compressed`='1' /*!80016 ENCRYPTION = 'Y' */", "(a int) /*!80016 */"),
        ("(a int) CHARSET=utf8mb4 COLLATE=utf8mb4_uca1400_as_cs", "(a int) CHARSET=utf8mb4 COLLATE=utf8mb4_0900_as_cs"),
        ("(a int) CHARSET=utf8mb4", "(a int) CHARSET=utf8mb4 COLLATE utf8mb4_general_ci"),
        ("(a int) CHARACTER SET = 'utf8mb4'", "(a int) CHARACTER SET = 'utf8mb4' COLLATE utf8mb4_general_ci"),
        ("(a int) COLLATE=utf8mb4_bin CHARSET=utf8mb4", None),
        ("(a text CHARSET utf8mb4 NOT NULL COLLATE utf8mb4_bin) CHARSET=latin1", None),
        ("(`a` text DEFAULT 'it''s' COMMENT 'DEFAULT f()')", "(`a` text DEFAULT ('it''s') COMMENT 'DEFAULT f()')"),
        (
            "(`a` uuid DEFAULT uuid(), KEY uuid (a))",
            "(`a` char(36) CHARACTER SET ascii DEFAULT (uuid()), KEY uuid (a))",
        ),
        ("(`a` timestamp DEFAULT current_timestamp(), b datetime(3) DEFAULT now(3))", None),
        ("(-- it's\n a date DEFAULT current_timestamp())", "(-- it's\n a date DEFAULT (current_timestamp()))"),
        ("(engine char(9), CHECK (engine = 'CSV')) SELECT * FROM u WHERE engine = 'MyISAM'", None),
    ],
)
def test_a_table_of_an_older_server_is_translated(old: str, new: str | None) -> None:
    translated = storage.translate_storage(f"CREATE TABLE t {old}", set(), legacy=True)
    assert translated.split() == f"CREATE TABLE t {new or old}".split()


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
