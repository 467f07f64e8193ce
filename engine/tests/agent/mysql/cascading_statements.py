"""Seeded changes of tables in which nearly every row has a parent and children."""

import random
from collections.abc import Iterator

ROWS = 6
PARENTS = {"a": "a", "b": "a", "c": "b", "leaf": "b"}


def generate_cascades(seed: int) -> Iterator[tuple[str, ...]]:
    """Yield groups of statements without end."""
    dice = random.Random(seed)
    for table, parent in PARENTS.items():
        key = "" if table == "leaf" else "primary key (i), unique (u),"
        deleting, updating = dice.choices(("cascade", "set null", "restrict"), (4, 2, 1), k=2)
        reference = f"foreign key (p) references {parent} (i) on delete {deleting} on update {updating}"
        columns = "i int, u int, p int, n int default 0, s text, v int as (n + 1), key (v)"
        yield (f"create table {table} ({columns}, {key} {reference})",)
    yield "create table requests (i int)", "create view ab as select * from b"
    yield ("create trigger t after insert on requests for each row delete from a where i = new.i",)
    while True:
        yield *(_refill(dice, table) for table in PARENTS), _change(dice), _change(dice)


def _refill(dice, table):
    rows = (f"({i}, {i}, {dice.choice(('null', *range(ROWS)))}, 'text {i}')" for i in dice.sample(range(ROWS), 3))
    return f"insert ignore into {table} (i, u, p, s) values {', '.join(rows)}"


def _change(dice):
    table = dice.choice("aabbc")
    key, other = dice.sample(range(ROWS), 2)
    return dice.choice(
        (
            f"replace into {table} (i, u, n) values ({key}, {key}, {other})",
            f"replace into {table} (i, u, p) values ({key}, {other}, {key})",
            f"replace into {table} (i, u, p, n) select i, u, p, n + 1 from {table} order by i",
            f"insert into {table} (i, u) values ({key}, {key}) on duplicate key update i = {other}",
            f"update ignore {table} set i = (i + {key}) % {ROWS} order by i",
            f"update {table} set n = n + 1",
            f"delete from {table} where i = {key}",
            f"delete ignore from {table} where i < {key} order by i",
            f"delete from ab where i = {key}",
            f"insert into requests values ({key})",
        )
    )
