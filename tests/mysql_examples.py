"""Ordinary statements that a replica of MySQL cannot repeat, or repeats with another result."""

from typing import Final, NamedTuple

REFUSED: Final = 1235


class Example(NamedTuple):
    """Statements for one session in an empty database, and a query for what they have left."""

    statements: tuple[str, ...]
    query: str


CASCADE: Final = Example(
    (
        "create table orders (id int primary key)",
        """create table items (id int primary key, of_order int,
            foreign key (of_order) references orders (id) on delete cascade)""",
        "insert into orders values (1), (2)",
        "insert into items values (1, 1), (2, 1), (3, 2)",
        "delete o, i from orders o left join items i on i.of_order = o.id where o.id = 1",
    ),
    "select id from items",
)
PREPARED: Final = Example(
    (
        "create table keyless (i int, n int)",
        "insert into keyless values (1, 0), (2, 0)",
        "set transaction_isolation = 'READ-COMMITTED'",
        *("xa start 'x'", "update keyless set n = 1 where i = 1", "xa end 'x'", "xa prepare 'x'"),
        "update keyless set n = 2 where i = 2",
        "xa commit 'x'",
    ),
    "select n from keyless order by i",
)
# Without this instrument the agent cannot see the tables of a transaction, so that PREPARED runs and stops replay
HIDE_LOCKS: Final = "update performance_schema.setup_instruments set enabled = 'NO' where name like '%/sql/mdl'"
EXAMPLES: Final = {
    "cascade": CASCADE,
    "upsert": Example(
        (
            "create table stock (sku int unique, n int)",
            "insert into stock values (1, 10)",
            "insert into stock values (1, -1), (1, 1), (1, -2) as new on duplicate key update n = stock.n + new.n",
        ),
        "select n from stock",
    ),
    "prepared": PREPARED,
    "temporary": Example(
        (
            "create temporary table stage (i int primary key, s varchar(20)) character set latin1",
            "create table kept like stage",
            "insert into kept values (1, 'café noir')",
        ),
        "select s from kept",
    ),
    "emoji": Example(
        (
            "create table moods (i int primary key, mood enum('😀', '😟'))",
            "insert into moods values (1, '😟')",
            "create table copied (primary key (i)) as select * from moods",
        ),
        "select mood from copied",
    ),
    "stopwords": Example(
        (
            "set session innodb_ft_enable_stopword = off",
            "create table notes (i int primary key, s text, fulltext (s) with parser ngram)",
            "insert into notes values (1, 'data')",
        ),
        "select count(*) from notes where match (s) against ('data' in boolean mode)",
    ),
}
