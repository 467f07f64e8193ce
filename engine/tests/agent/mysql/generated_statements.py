"""Seeded schemas and statements for MySQL, of the kinds that a replica may repeat differently. Many of them fail."""

import random
from collections.abc import Iterator

TABLES = tuple(f"g{number}" for number in range(6))
WORDS = ("café noir", "the", "about it", "😀", "back\\\\slash", "", "Ünï")
CHARACTER_SETS = ("utf8mb4", "latin1", "utf8mb3", "binary")
ACTIONS = ("cascade", "cascade", "set null", "restrict")
SETTINGS = (
    "sql_mode = ''", "sql_mode = 'NO_BACKSLASH_ESCAPES'", "sql_mode = default", "time_zone = '+05:00'",
    "foreign_key_checks = 0", "foreign_key_checks = 1", "foreign_key_checks = 1", "auto_increment_increment = 3",
    "innodb_ft_enable_stopword = off", "innodb_ft_enable_stopword = on", "transaction_isolation = 'READ-COMMITTED'",
    "explicit_defaults_for_timestamp = off", "collation_connection = 'latin1_swedish_ci'", "names utf8mb4",
)  # fmt: skip


class StatementGenerator:
    """Every table has the columns i, p, n and s. Keys, character sets, indexes and triggers vary."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)

    def __iter__(self) -> Iterator[tuple[str, ...]]:
        """Yield groups of statements without end. A group leaves no transaction open."""
        yield from ((self._create(table), self._insert(table)) for table in TABLES)
        kinds = self._weigh_kinds()
        while True:
            yield self._random.choices(list(kinds), list(kinds.values()))[0]()

    def _weigh_kinds(self):
        return {self._transaction: 30, self._prepared: 3, self._definition: 6, self._copy: 2, self._setting: 3}

    def _pick(self, *options):
        return self._random.choice(options)

    def _create(self, table, temporary=""):
        key = self._pick("primary key (i)", "primary key (i)", "unique (i)", "key (n)")
        parent = self._pick(*TABLES[: TABLES.index(table)], None) if table in TABLES else None
        actions = f"on delete {self._pick(*ACTIONS)} on update {self._pick(*ACTIONS)}"
        reference = f", foreign key (p) references {parent} (i) {actions}" if parent else ""
        text = self._pick("varchar(40)", "varchar(40)", "text", "enum('the', 'café noir', '😀', '')")
        columns = f"i int, p int, n int, s {text}, {key}{reference}"
        return f"create {temporary} table {table} ({columns}) character set {self._pick(*CHARACTER_SETS)}"

    def _insert(self, table):
        number = self._random.randrange
        rows = ", ".join(f"({number(9)}, {number(9)}, {number(-2, 3)}, '{self._pick(*WORDS)}')" for _ in range(4))
        upsert = f"as new on duplicate key update n = {table}.n + new.n"
        return self._pick(
            f"insert ignore into {table} (i, p, n, s) values {rows}",
            f"insert into {table} (i, p, n, s) values {rows} {upsert}",
            f"replace into {table} (i, p, n, s) values {rows}",
        )

    def _change(self):
        one, other = sorted(self._random.sample(TABLES, 2))
        key = self._random.randrange(9)
        joined = f"{one} a left join {other} b on b.p = a.i"
        return self._pick(
            self._insert(one),
            self._insert(other),
            self._insert(self._pick(*TABLES)),
            f"update ignore {other} set n = n + 1, s = '{self._pick(*WORDS)}' where i < {key}",
            f"update ignore {one} set i = {self._random.randrange(9)} where i = {key}",
            f"update {joined} set a.n = a.n + 1, b.n = b.n - 1, a.i = a.i + 9 where a.i = {key}",
            f"delete from {one} where i = {key}",
            f"delete a, b from {joined} where a.i = {key}",
        )

    def _transaction(self):
        changes = (self._change() for _ in range(self._random.randint(1, 3)))
        return "begin", *changes, "savepoint s", self._change(), self._pick("rollback to s", "do 0"), "commit"

    def _prepared(self):
        end = self._pick("xa commit 'x'", "xa rollback 'x'")
        return "xa start 'x'", self._change(), "xa end 'x'", "xa prepare 'x'", self._change(), end

    def _definition(self):
        table, other = self._random.sample(TABLES, 2)
        event = self._pick("insert", "update", "delete")
        return self._pick(
            (f"drop table {table}", self._create(table), self._insert(table)),
            (f"alter table {table} convert to character set {self._pick(*CHARACTER_SETS)}",),
            (f"alter table {table} add fulltext words (s) {self._pick('', 'with parser ngram')}",),
            (f"alter table {table} drop index words",),
            (f"alter table {table} force",),
            (f"create trigger {table}_{event} after {event} on {table} for each row update {other} set n = n + 1",),
            (f"drop trigger {table}_{event}",),
        )

    def _copy(self):
        copy = self._pick("like stage", "as select * from stage")
        stage = ("drop temporary table if exists stage", self._create("stage", "temporary"), self._insert("stage"))
        return *stage, "drop table if exists kept", f"create table kept {copy}", self._insert("kept")

    def _setting(self):
        return (f"set {self._pick(*SETTINGS)}",)
