"""Generates changes of tables without a key whose columns have three values, so that rows take each other's values.

A replica finds such rows by their content. No result depends on the order of the rows.
"""

from itertools import count
from random import Random

TEXTS = ("'the'", "'noir'", "'nuit'")
DOCUMENTS = ("""cast('{"a": 1, "b": 2}' as json)""", """cast('{"a": 1}' as json)""", "json_object('a', 1.5)")
VALUES = {
    "int": ("1", "2", "null"),
    "double": ("1.5", "0", "null"),
    "decimal(5, 2)": ("1.5", "-1.5", "0"),
    "bit(3)": ("1", "2", "4"),
    "datetime(3)": ("'2020-01-01'", "'2020-01-02'", "null"),
    "enum('the', 'noir', 'nuit')": TEXTS,
    "char(4)": TEXTS,
    "varchar(9)": TEXTS,
    "varbinary(9)": ("''", "0x00", "null"),
    "text": TEXTS,
    "tinytext": ("''", "'a'", "'b'"),
    "longblob": ("repeat('a', 9000)", "repeat('b', 9000)", "null"),
    "point": ("point(1, 1)", "point(2, 2)", "point(3, 3)"),
    "json": DOCUMENTS,
}
ADDITIONS = (
    "comment ''", "comment ''", "add key (n)", "add key (s(1))", "add key (s)", "add fulltext (s)", "add u int unique",
    "add v int as (length(n)), add key (v)",
)  # fmt: skip


def generate_keyless(seed):
    """Yield groups of statements, each of which creates a table and changes its rows."""
    random = Random(seed)
    for number in count():
        table = f"t{number}"
        kinds = {"s": random.choice((*VALUES, "text", "text", "json")), "n": random.choice(("int", "json", "text"))}
        statements = [
            f"create table {table} (s {kinds['s']}, n {kinds['n']})",
            f"alter table {table} {random.choice(ADDITIONS)}",  # not all suit the columns' types
        ]
        rows = (", ".join(random.choice(VALUES[kind]) for kind in kinds.values()) for _ in range(12))
        statements.append(f"insert into {table} (s, n) values ({'), ('.join(rows)})")
        statements += (_change(random, table, kinds) for _ in range(4))
        yield tuple(statements)


def _change(random, table, kinds):
    column = random.choice(tuple(kinds))
    first, second, third = random.sample(VALUES[kinds[column]], 3)
    rotated = f"if({column} <=> {first}, {second}, if({column} <=> {second}, {third}, {first}))"
    edits = [f"json_remove({column}, '$.b')", f"json_set({column}, '$.a', 1.5e0)"] if kinds[column] == "json" else []
    update = f"update {table} use index () set {column} = {random.choice([rotated, *edits])}"
    return random.choice((update, update, update, update, f"delete from {table} where {column} <=> {first}"))
