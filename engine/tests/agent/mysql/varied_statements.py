"""Extends the generated statements by session settings, column types and migrations, for a comparison with stock MySQL.

SQL must determine each result. So statements that depend on the order of rows name an order, or use no index.
"""

from .generated_statements import ACTIONS, CHARACTER_SETS, TABLES, WORDS, StatementGenerator

COPIES = ("kept", "`1e1`", "`né`")
SQL_MODES = (
    "ANSI", "TRADITIONAL", "ANSI_QUOTES", "NO_BACKSLASH_ESCAPES", "PAD_CHAR_TO_FULL_LENGTH", "NO_AUTO_VALUE_ON_ZERO",
    "ALLOW_INVALID_DATES", "TIME_TRUNCATE_FRACTIONAL", "STRICT_ALL_TABLES", "NO_ZERO_DATE", "NO_UNSIGNED_SUBTRACTION",
    "HIGH_NOT_PRECEDENCE",
)  # fmt: skip
SETTINGS = (
    "time_zone = '+05:00'", "time_zone = '-08:00'", "time_zone = default", "foreign_key_checks = 0",
    "auto_increment_increment = 3", "transaction_isolation = 'READ-COMMITTED'", "explicit_defaults_for_timestamp = off",
    "collation_connection = 'latin1_swedish_ci'", "names latin1", "names utf8mb3", "names utf8mb4", "names utf8mb4",
    "sql_quote_show_create = 0", "innodb_strict_mode = off", "innodb_ft_enable_stopword = off",
    "foreign_key_checks = 1", "lc_time_names = 'de_DE'", "old_alter_table = on", "old_alter_table = off",
)  # fmt: skip
KEYS = (
    "i int, primary key (i)", "i int auto_increment primary key", "i int, unique (i)", "i int not null, unique (i)",
    "i int, key (n)", "i int", "i int auto_increment, key (i)",
)  # fmt: skip
TEXTS = ("varchar(40)", "varchar(40)", "char(12)", "text", "enum('the', 'café noir', '😀', '')", "set('the', 'Ünï')")
COLUMNS = (
    "float default 1234567", "float default 1.5", "real default 0.1234567890123", "decimal(9, 3) default 1.0005",
    "char(5) default 'a '", "varchar(9) default 'é\\\\'", "varchar(9) charset utf8mb4 default '😀'",
    "varchar(9) charset utf16 default 'é' comment 'é''s'", "binary(3) default 0xff00", "bit(9) default 257",
    "timestamp", "timestamp null default '2020-06-01 12:00:00'", "datetime(3) default now(3) on update now(3)",
    "date not null default '0000-00-00'", "date default '2021-02-30'", "time(1) default '1:02:03.46'",
    "int not null", "int invisible default 7", "json default (json_array(1, 'é'))", "text default (concat('😀', 'a'))",
    "int as (n * 2) stored", "int as (char_length(s)) stored", "varchar(60) as (concat(s, 'é')) virtual",
    "int default 1 check (x < 5)", "date as (date(at)) unique", "int as (hour(at))", "date as (date(at)) stored",
    "time as (sec_to_time(n + 0.6)) stored", "text as (date_format(makedate(2020, n + 70), '%M')) stored",
    "year default 69",
)  # fmt: skip
OPTIONS = (
    "", "", "collate utf8mb4_bin", "row_format = compact", "row_format = fixed", "auto_increment = 50", "comment 'é'",
    "partition by hash (i) partitions 2", *(f"character set {each}" for each in CHARACTER_SETS),
)  # fmt: skip
MIGRATIONS = (
    "add primary key (i)", "drop primary key", "drop primary key", "add id int auto_increment primary key",
    "add id serial first", "drop id", "drop primary key, add id int auto_increment key", "modify i int",
    "modify i int auto_increment", "modify n int not null", "add unique (p)", "add key ((hour(at)))", "add key (x)",
    "drop x", "drop x", "drop `1e1`", "partition by hash (i)", "remove partitioning", "alter n set default 2",
    "modify s varchar(5)", "modify at datetime", "modify at timestamp null", "row_format = dynamic",
)  # fmt: skip


class VariedGenerator(StatementGenerator):
    """Every table also has the column `at`, and may have `x`, `1e1` and `id`."""

    def _weigh_kinds(self):
        return {
            self._transaction: 14, self._single: 14, self._prepared: 1, self._definition: 6, self._migration: 8,
            self._copy: 5, self._setting: 6, self._program: 3,
        }  # fmt: skip

    def _column(self):
        name = self._pick("x", "x", "`1e1`")
        definition = self._pick(*COLUMNS)
        if "check" in definition:  # with sql_quote_show_create = 0, stock MySQL would take 1e1 in it for a number
            name = "x"
        return f"{name} {definition}"

    def _create(self, table, temporary=""):
        parts = [self._pick(*KEYS), f"p int, n int, s {self._pick(*TEXTS)}", "at timestamp null"]
        parts += self._pick([], [self._column()], [self._column()])
        if table in TABLES[1:] and self._pick(True, False, False):
            parent = self._pick(*TABLES[: TABLES.index(table)])
            actions = f"on delete {self._pick(*ACTIONS)} on update {self._pick(*ACTIONS)}"
            parts.append(f"foreign key (p) references {parent} (i) {actions}")
        return f"create {temporary} table if not exists {table} ({', '.join(parts)}) {self._pick(*OPTIONS)}"

    def _change(self):
        one, other = sorted(self._random.sample(TABLES, 2))
        table = self._pick(*TABLES, *COPIES)
        key = self._random.randrange(9)
        moment = f"'2021-03-0{key + 1} {self._pick(2, 12, 22)}:00'"
        joined = f"{one} a use index () left join {other} b use index () on b.p = a.i"
        return self._pick(
            self._insert(table),
            self._insert(table),
            f"insert into {table} (p, s, at) values (last_insert_id() % 9, '{self._pick(*WORDS)}', {moment})",
            f"insert ignore into {table} (i, at) values ({key}, {moment})",
            f"insert ignore into {table} (i, n) select distinct i + 1, n from {one} order by 1, 2 limit 3",
            f"update ignore {table} use index () set n = n + 1, s = '{self._pick(*WORDS)}' where i < {key}",
            f"update ignore {table} use index () set i = {self._random.randrange(9)} where i = {key}",
            f"update {table} use index () set i = i + 1 where i < {key} order by i desc",
            f"update {joined} set a.n = a.n + 1, b.n = b.n - 1, a.i = a.i + 9 where a.i = {key}",
            f"delete from {table} where i + 0 = {key} or i + 0 > 20",
            f"delete a, b from {joined} where a.i = {key}",
        )

    def _single(self):
        return self._change(), "select last_insert_id(), @@sql_mode, @@sql_quote_show_create"

    def _transaction(self):
        statements = list(super()._transaction())
        if self._pick(True, False, False):
            statements.insert(self._random.randrange(1, len(statements)), *self._setting())
        return tuple(statements)

    def _prepared(self):
        return *super()._prepared(), "xa rollback 'x'"  # in case that XA PREPARE was refused

    def _migration(self):
        table = self._pick(*TABLES, *COPIES)
        change = f"alter table {table} {self._pick(*MIGRATIONS)}{self._pick('', '', '', ', algorithm = copy')}"
        # A copy reserves as many numbers as the statistics estimate rows, and these may be renewed at any time
        numbers = "auto_increment" in change or "serial" in change
        return (f"analyze table {table}",) * numbers + self._pick(
            (change,),
            (change, f"show full columns from {table} where extra not like 'DEFAULT%'"),
            (f"alter table {table} add {self._column()}",),
            (self._create(table), self._insert(table)),
            (f"lock tables {table} write", change, "unlock tables"),
        )

    def _copy(self):
        table = self._pick(*COPIES)
        source = self._pick("stage", *TABLES[:3])
        own = self._pick("", "", f"({self._column()})", "(primary key (i))", "(own serial)")
        columns = self._pick("*", "*", "i, p, n, s, at", "i, p, n + 1 n, concat(s, 'é') s, now() at")
        selection = f"{own} {self._pick(*OPTIONS)} select {columns} from {source} use index ()"
        stage = ("drop temporary table if exists stage", self._create("stage", "temporary"), self._insert("stage"))
        copy = f"create table {table} {self._pick(f'like {source}', selection, selection, selection)}"
        return *(stage if source == "stage" else ()), f"drop table if exists {table}", copy, self._insert(table)

    def _program(self):
        table = self._pick(*TABLES, *COPIES)
        view = self._pick("seen", "`1e2`", "`vué`")
        word = self._pick(*WORDS)
        columns = self._pick("", "(`1e1`, é)")
        return self._pick(
            (f"create or replace view {view} {columns} as select i, concat(s, '{word}') from {table}",),
            (f"drop view {view}",),
            (f"drop procedure if exists {view}", f"create procedure {view}() comment '{word}' {self._change()}"),
            ("begin", self._change(), f"savepoint {view}", f"call {view}()", "commit"),
            (f"rename table {table} to {self._pick(*COPIES)}", self._create(table)),
            (f"truncate {table}",),
        )

    def _setting(self):
        modes = ",".join(self._random.sample(SQL_MODES, self._random.randrange(4)))
        return (f"set {self._pick(f'sql_mode = {modes!r}', self._pick(*SETTINGS))}",)
