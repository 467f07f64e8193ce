"""A file imports as the client `mysql` runs it, or is refused with the line. The client itself is the oracle."""

import os
import random
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from borealis_engine.contract.engines import MYSQL
from borealis_engine.engines.mysql.binaries import MysqlBinaries
from borealis_manage import mysql_script
from borealis_manage.cli import sql_client
from borealis_manage.cli.imports import ENV_TO
from borealis_manage.cli.main import app
from borealis_manage.importing.mysql import dump_session
from borealis_manage.mysql_uri import parse_mysql_uri
from borealis_manage.operations.access import Login
from typer.testing import CliRunner

from tests.stock_mysql import PASSWORD, ask, stock_servers
from tests.suites import FULL

pytestmark = [pytest.mark.mysql, pytest.mark.slow]
DUMPS = Path(__file__).with_name("dumps")
SEEDS = range(int(os.environ.get("SCRIPTS", "200" if FULL else "15")))
PROGRAMS = """
    select routine_name, routine_definition, sql_mode, character_set_client, collation_connection
    from information_schema.routines where routine_schema = database() union all
    select trigger_name, action_statement, sql_mode, character_set_client, collation_connection
    from information_schema.triggers where trigger_schema = database() union all
    select event_name, concat_ws(' ', event_definition, status, time_zone), sql_mode, character_set_client,
        collation_connection
    from information_schema.events where event_schema = database() order by 1
"""


@dataclass(frozen=True)
class Trial:
    """A file, and an empty database of one name on a server for the client and on one for Borealis."""

    reference: str
    target: str
    file: Path
    binaries: MysqlBinaries

    def run_program(self, name: str, *words: str, script: bytes = b"") -> subprocess.CompletedProcess:
        uri = parse_mysql_uri(self.reference)
        command = [self.binaries.path(name), "--no-defaults", "-h127.0.0.1", f"-P{uri.port}", "-uadmin", *words]
        return subprocess.run(
            [*command, uri.database], input=script, env={"MYSQL_PWD": PASSWORD}, capture_output=True, check=False
        )

    def run_client(self, script: bytes, charset: str = "utf8mb4") -> subprocess.CompletedProcess:
        commands = [] if self.binaries.major == "8.4" else ["--commands"]  # later clients have them off by default
        return self.run_program("mysql", f"--default-character-set={charset}", *commands, script=script)

    def load(self, script: str | bytes, *words: str, status: int | None = 0) -> str:
        self.file.write_bytes(script.encode() if isinstance(script, str) else script)
        words = ("import", "--from", str(self.file), *words)
        done = CliRunner().invoke(app, words, env={ENV_TO: self.target}, catch_exceptions=False)
        assert status in (None, done.exit_code), done.output
        return " ".join(done.output.split())

    def assert_same(self) -> None:
        assert describe(self.target) == describe(self.reference)


def describe(uri: str) -> list[object]:
    found: list[object] = [ask(uri, PROGRAMS)]
    for (table,) in ask(uri, "show tables"):
        created = re.sub(r" AUTO_INCREMENT=\d+", "", ask(uri, f"show create table `{table}`")[0][1])
        found += [created, sorted(ask(uri, f"table `{table}`"), key=repr)]
    return found


@pytest.fixture(scope="module")
def servers(mysql_binaries) -> Iterator[tuple[str, str]]:
    with stock_servers(mysql_binaries) as both:
        for uri in both:  # without TLS, the client logs in only once the server has cached the password
            ask(uri, "do 1")
        yield both


@pytest.fixture
def trial(servers, mysql_binaries, tmp_path) -> Trial:
    name = f"shop_{os.urandom(4).hex()}"
    for uri in servers:
        ask(uri, f"create database {name}")
    return Trial(f"{servers[0]}/{name}", f"{servers[1]}/{name}", tmp_path / f"{name}.sql", mysql_binaries)


# Characters whose second byte is a backslash or a backtick, where the character set has such
LETTERS = {"utf8mb4": "é😀", "latin1": "éÿ", "cp932": "表ソ伝", "sjis": "能チ", "gbk": "乗乣", "big5": "功亡"}
HARD = [
    "'",
    '"',
    "`",
    "\\",
    ";",
    "$$",
    "//",
    "-- ",
    "#",
    "/*",
    "*/",
    "/*!",
    "\n",
    "\r\n",
    "\ndelimiter |\n",
    "\\g",
    "a",
]


def write_lexical(dice: random.Random, charset: str) -> bytes:
    """Return a valid script in which delimiters, quotes and comments hide in one another."""
    delimiter = ";"
    escapes = True

    def text(*without: str) -> str:
        choices = [each for each in (*HARD, *LETTERS[charset] * 3) if not any(part in each for part in without)]
        return "".join(dice.choices(choices, k=dice.randrange(6)))

    def string() -> str:
        quote = dice.choice("'\"")
        value = text()
        if escapes:
            return quote + value.replace("\\", "\\\\").replace(quote, dice.choice([quote, "\\"]) + quote) + quote
        return quote + value.replace(quote, quote * 2) + quote

    def gap() -> str:
        line = text("\n")
        return dice.choice([" ", " ", "\n", "\r\n", f" -- {line}\n", f" #{line}\n", f" /* {text('*', '/')} */ "])

    def insert(number: int) -> str:
        name = text("`", "\n", "\\")  # unlike the server, the client takes a backslash in a name for an escape
        value = dice.choice([string(), f"/*!40101 {string()} */", f"(select {string()} as `a{name}b`)"])
        return gap().join(["insert", "into t", f"values ({number}--1,", value, ")"])

    script = f"set names {charset};\ncreate table t (n int primary key, v varbinary(200));\n"
    for number in range(25):
        match dice.randrange(8):
            case 0:
                script += f"do 0{delimiter}"  # after a comment, the client takes DELIMITER for SQL
                delimiter = dice.choice([";", ";;", "$$", "//", "|"])
                script += (
                    f"\n{dice.choice(['DELIMITER', '  delimiter'])} {delimiter}{dice.choice(['', ' ', chr(13)])}\n"
                )
            case 1:
                escapes = dice.random() < 0.5
                script += f"set sql_mode = '{'' if escapes else 'NO_BACKSLASH_ESCAPES'}'{delimiter}"
            case 2 if delimiter != ";":
                body = f"begin do 1; insert into t values ({number + 1}, {string()}); end"
                script += f"drop procedure if exists p{number}; create procedure p{number}() {body}{delimiter}"
                script += f"call p{number}{delimiter}"
            case 3:
                script += insert(number) + dice.choice(["\\g", "\\G"])
            case _:
                script += insert(number) + delimiter
        script += gap()
    return script.encode("utf-8" if charset == "utf8mb4" else charset)


@pytest.mark.parametrize("seed", SEEDS)
def test_statements_end_where_they_do_for_the_client(trial: Trial, seed: int, monkeypatch) -> None:
    dice = random.Random(seed)
    charset = dice.choice([*LETTERS])
    script = write_lexical(dice, charset)
    assert trial.run_client(script, charset).stderr == b""
    monkeypatch.setattr(mysql_script, "BLOCK", dice.choice([1, 7, 1000]))
    trial.load(script)
    trial.assert_same()
    uri = parse_mysql_uri(trial.target)
    ask(trial.target, f"drop database {uri.database}; create database {uri.database}")
    login = Login(host=uri.host, port=uri.port, user=uri.user, password=PASSWORD, database=uri.database, engine=MYSQL)
    sql_client.run(login, None, [], trial.file, None)
    trial.assert_same()


SCHEMA = """
create table t (id int auto_increment primary key, n int, day date, at timestamp null);
create table child (id int primary key, foreign key (id) references t (id) on delete cascade);
create event e on schedule every 1 day starts '2037-01-01' do delete from t;
"""
STEPS = [
    *["insert into t (id, n) values ({n}, {n})", "insert t set id = {n}", "replace into t (id) values ({n})"] * 3,
    *["begin", "START TRANSACTION", "commit", "COMMIT WORK", "rollback", "ROLLBACK", "rollback and chain"],
    *["set autocommit = 0", "SET @@autocommit = 1", "commit and chain", "set completion_type = chain"],
    "begin; savepoint s; insert into t (id) values ({n}); rollback to s",
    "lock tables t write; insert into t (id) values ({n}); unlock tables",
    *[
        "unlock tables",
        "/*!40000 alter table t disable keys */",
        "flush tables",
        "create table t{n} (id int primary key)",
    ],
    "create temporary table tmp{n} (id int primary key)",
    *["set sql_mode = ''", "set sql_mode = 'NO_AUTO_VALUE_ON_ZERO'", "set sql_mode = default", "set names latin1"],
    *[
        "set time_zone = '+02:00'",
        "commit and no chain; set sql_log_bin = 0, foreign_key_checks = 0",
        "set sql_select_limit = 0",
    ],
    "insert into t (id, n, at) values (0, -1, '2020-01-01 12:00'), ({n}, 0, null)",
    "insert into t (id, day) values ({n}, '0000-00-00')",
    "insert into child select max(id) from t having count(*) > 0 on duplicate key update id = child.id",
    *["delete from t order by id desc limit 1", "update t set n = n + 1", "select count(*) from t"],
    "analyze table t",
    "create procedure p{n}() select 1 / 0",
    "create trigger g{n} before update on t for each row set new.n = {n}",
    *["alter event e disable", "alter event e do select {n}"],
    "drop event e; create event e on schedule every 1 hour starts '2037-01-01' do do {n}",
]


@pytest.mark.parametrize("seed", SEEDS)
def test_transactions_and_settings_have_the_effect_that_they_have_for_the_client(trial: Trial, seed: int) -> None:
    dice = random.Random(seed)
    steps = [step.format(n=1000 * place) for place, step in enumerate(dice.choices(STEPS, k=25), 1)]
    script = SCHEMA + "".join(f"{step};\n" for step in steps)
    said = trial.load(script, status=None)
    if "Nothing commits the changes" in said:
        script += "commit;"
        said = trial.load(script, status=None)
    if refused := re.match(rb"ERROR (\d+) \S+ at line (\d+)", trial.run_client(script.encode()).stderr):
        assert re.search(rf"line {int(refused[2])} of .*\(error {int(refused[1])}\)", said)
    else:
        assert "is complete" in said
        trial.assert_same()


@pytest.mark.parametrize(
    "script",
    [
        "create table t (n int); begin; insert into t values (1), (2); commit;"
        "begin; insert into t values (3); rollback;",
        "create table t (n int); create procedure p() insert into t values ('x');",
        "create table t (n int); insert into t values (1);\nexit\ninsert into t values (2);",
        "USE {name}\ncreate table t (n int);\nuse mysql\ninsert into {name}.t values (1);",
        "create table t (engine text, check (engine = 'CSV')) -- it's\n engine InnoDB select 'CSV' as engine;",
        "create table t (n int); alter database character set latin1; create table u (v text);",
        "create table t (n int); insert into t values (1); create database {name}_2; create table {name}_2.t (n int);"
        "insert into {name}_2.t select n + 1 from t; insert into t select * from {name}_2.t;",
        'set sql_mode = ansi; create table "a;""b" (n int); insert into "a;""b" values (1);',
        "create table t (n int); begin; insert into t values (1); analyze table t; insert into t values (2);",
        "create table t (v text);\ndelimiter $$\ninsert into t values ('a')$$ insert into t values ('/*!'); rollback$$",
    ],
    ids=["rollback", "sql_mode", "exit", "use", "engine", "alter database", "qualified", "ansi", "analyze", "several"],
)
def test_a_script_runs_as_for_the_client(trial: Trial, script: str) -> None:
    script = script.format(name=trial.file.stem)
    assert trial.run_client(script.encode()).stderr == b""
    trial.load(script)
    trial.assert_same()


@pytest.mark.parametrize("charset", ["cp932", "gbk", "big5", "latin1"])
def test_a_dump_in_another_character_set_arrives_whole(trial: Trial, charset: str) -> None:
    word = LETTERS[charset]
    every_pair = b"".join(bytes([lead, 0x5C, lead, 0x27]) for lead in range(0x80, 0x100))
    table = "é" if charset == "latin1" else "日"  # mysqldump fails on the name of a table with one of LETTERS
    ask(
        trial.reference,
        f"""create table `{table}` (`{word[0]}` varchar(9) charset {charset} default '{word[0]}', raw blob)
            engine = MyISAM;
        insert into `{table}` values ('{word[0]}', x'{every_pair.hex()}'), ('{word}', null);
        create table `{table}2` (v varchar(9)) charset {charset} select '{word[0]}' as v""",
    )
    dumped = trial.run_program("mysqldump", f"--default-character-set={charset}")
    assert dumped.returncode == 0, dumped.stderr
    ask(trial.reference, f"alter table `{table}` engine = InnoDB")
    assert "WARNING" not in trial.load(dumped.stdout)
    trial.assert_same()


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("begin;\ninsert into t values (1);\n", "cut off at line 3.*Nothing commits the changes from line 3 on"),
        ("insert into t values (1)", "cut off at line 2"),
        ("\nsource more.sql\n", "line 3 of .*source is a command of the client"),
        ("insert into t values ('x');", r"line 2 of .*\(error 1366\)"),
        ("create table b (n int) ENGINE 'blackhole';", "line 2 of .*cannot replace the engine blackhole.*--leave-out"),
        ("create event e on schedule every 0 day do do 1;\ndo 1;", "line 2 of .*cannot import EVENT"),
        (
            "begin;\n" + "insert into t values (1);" * 9 + "\nrollback;",
            "line 4 of .*committed in parts.*from line 3 on",
        ),
    ],
    ids=["no commit", "no delimiter", "source", "strict", "engine", "event", "large rollback"],
)
def test_a_script_is_refused_with_the_line(trial: Trial, script: str, reason: str, monkeypatch) -> None:
    monkeypatch.setattr(dump_session, "SPLIT_BYTES", 100)
    assert re.search(reason, trial.load(f"create table t (n int);\n{script}", status=1))
    trial.load(f"create table t (n int); begin; {'insert into t values (1);' * 9} commit;")
    assert ask(trial.target, "select count(*) from t") == [("9",)]


def test_an_account_of_the_file_stays_a_definer_and_a_load_can_be_repeated(trial: Trial) -> None:
    user = trial.file.stem
    script = f"""create table t (n int); create user {user}; set global max_connections = 9, wait_timeout = 9;
        create definer = {user}@'%' procedure p() select 'DEFINER=a@b';"""
    trial.load(f"{script} wrong;", status=1)
    assert "not imported: the global variable wait_timeout" in trial.load(script)
    query = "select definer, routine_definition from information_schema.routines where routine_schema = database()"
    assert ask(trial.target, query) == [(f"{user}@%", "select 'DEFINER=a@b'")]


@pytest.mark.parametrize(("bom", "line_end"), [("", "\n"), ("\ufeff", " \r\n")], ids=["plain", "windows"])
def test_a_file_of_phpmyadmin_keeps_its_collation_and_needs_its_keys(trial: Trial, bom: str, line_end: str) -> None:
    whole = bom + (DUMPS / "phpmyadmin-de.sql").read_text(encoding="utf-8").replace("\n", line_end)
    assert "is cut off at line 52" in trial.load(whole[: whole.index(f"--{line_end}-- Indizes")], status=1)
    trial.load(whole)
    added = (
        "insert into kunden (name) values ('x'); select id, collation(name), seit = curdate() from kunden order by 1"
    )
    assert ask(trial.target, added) == [
        (each, "utf8mb4_general_ci", new) for each, new in (("0", "0"), ("7", "0"), ("12", "1"))
    ]


def test_a_file_of_phpmyadmin_without_comments_and_saved_settings_needs_its_commit(trial: Trial) -> None:
    lines = (DUMPS / "phpmyadmin-de.sql").read_text(encoding="utf-8").splitlines(keepends=True)
    whole = "".join(line for line in lines if not line.startswith(("--", "/*!")))
    whole = whole.replace("'Masse'", "'Menge'")  # without the header, the collation is that of MySQL 8
    whole = whole.replace("DEFAULT current_timestamp()", "")
    assert "add `COMMIT;` there" in trial.load(whole[: whole.index("ALTER TABLE")], status=1)
    assert "WARNING" not in trial.load(whole)


def test_only_a_changed_value_gets_a_warning(trial: Trial) -> None:
    kept = [
        *("N'abc'", "n'é' 'b'", "_utf8'a'", "_utf8'a' collate utf8_bin", "_utf8mb3'a' collate utf8mb3_bin"),
        *("_latin1 x'e9'", "_ucs2 x'0061'", "_binary'a'", "cast('a' as nchar)", "convert('a' using utf8)"),
        *("date'2020.01.02'", "timestamp' 2020-01-02  03:04:05'", "),(".join(["N'a'"] * 2000)),
    ]
    changed = ["N'😀'", "_utf8'😀'", "_ascii'é'", f"N'{'a' * 21}'", "),(".join(["N'a'"] * 2000 + [f"'{'a' * 21}'"])]
    script = "set sql_mode = '';\n"
    for name, values in (("kept", kept), ("changed", changed)):
        for number, value in enumerate(values):
            script += f"create table {name}{number} (v varchar(20));\n"
            script += f"insert delayed into {name}{number} values ({value});\n"
    assert trial.run_client(script.encode()).stderr == b""
    warned = re.findall(r"values of TABLE \w+\.(\w+) may have changed", trial.load(script))
    assert sorted(set(warned)) == [f"changed{number}" for number in range(len(changed))]
    trial.assert_same()


def test_the_options_and_defaults_of_other_tools_are_accepted(trial: Trial) -> None:
    trial.load(
        """CREATE TABLE a (id int, KEY (id) KEY_BLOCK_SIZE=2048) ENGINE = MyISAM
            KEY_BLOCK_SIZE = 1024 ROW_FORMAT = Fixed;
        create table b (id int, day date default current_timestamp(), at datetime(6) default now(3),
            twice int default `id`, code varchar(9) default concat(ucase(left('(abc', 2)), 'x'), body text default 5,
            raw blob default X'00ff', half int as (id div 2), hidden int invisible)
            engine 'Aria', transactional = 1, comment 'kept';
        alter table a add spot inet6, engine = MEMORY, row_format = fixed;
        insert into b (id) values (4); insert into b values (6, null, null, 0, '', '', '', 3);"""
    )
    query = "select day = curdate(), twice, code, body, hex(raw), half from b order by id"
    assert ask(trial.target, query) == [("1", "4", "(Ax", "5", "00FF", "2"), (None, "0", "", "", "", "3")]
