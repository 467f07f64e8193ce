"""How the built-in client cuts a script into statements, and turns rows into JSON."""

import pytest
from borealis_manage.cli.sql_client import read_statements
from borealis_manage.errors import CommandError
from borealis_manage.operations.sql.postgres import KINDS, split_statements
from borealis_manage.operations.sql.session import Answer, ValueKind


def kinds(*oids):
    return tuple(KINDS.get(oid, ValueKind.TEXT) for oid in oids)


WHOLE = [
    "select 'a;''b';",
    r"select E'a\';b', 'c\';",
    'select "a;""b";',
    "select $$;$$, $x$ $$; $x$, a$b$c;",
    "select 1 -- ; '\n;",
    "select /* ; /* ; */ ; */ 1;",
    "create rule r as on insert to t do (select 1; select 2);",
    "CREATE OR REPLACE FUNCTION f() RETURNS int BEGIN ATOMIC select case when true then 1 end; select 2; END;",
    "begin;",
]


@pytest.mark.parametrize("statement", WHOLE)
def test_a_statement_ends_at_its_own_semicolon(statement):
    assert split_statements(f"{statement}\n{statement} select") == ([statement, statement], " select")
    assert all(split_statements(statement[:end])[0] == [] for end in range(len(statement)))


@pytest.mark.parametrize(("script", "rest"), [(";; -- a", ""), ("/* a */", ""), ("/* a;", "/* a;"), ("'a;", "'a;")])
def test_comments_alone_are_no_statement_unless_they_are_open(script, rest):
    assert split_statements(script) == ([], rest)


def test_a_script_is_read_as_editors_save_it():
    script = b"\xef\xbb\xbfselect 'a;\r\nb';\r\nselect '\xc3\xa9'; -- c\r\nselect '\xe9'"
    statements = [
        each.removeprefix(" -- c\r\n") for each in read_statements(script.splitlines(keepends=True), split_statements)
    ]
    assert statements == ["select 'a;\r\nb';", "select 'é';", "select '\udce9'"]
    with pytest.raises(CommandError, match="save it as UTF-8"):
        list(read_statements(["select 1;".encode("utf-16")], split_statements))


def test_numbers_inside_json_are_neither_rounded_nor_infinite():
    answer = Answer(tag="", columns=("j",), kinds=kinds(114), rows=(("[1.50, 1e999, 0.12345678901234567890]",),))
    assert answer.to_json() == [{"j": [1.5, "1e999", "0.12345678901234567890"]}]


def test_json_keeps_what_it_can_hold_exactly():
    values = {16: "t", 20: "9007199254740993", 701: "NaN", 1700: "0.10", 3802: '{"a": 1}', 25: None}
    answer = Answer(tag="", columns=tuple("abcdef"), kinds=kinds(*values), rows=(tuple(values.values()),))
    assert answer.to_json() == [{"a": True, "b": 2**53 + 1, "c": "NaN", "d": "0.10", "e": {"a": 1}, "f": None}]
    with pytest.raises(CommandError, match="rename one"):
        Answer(tag="", columns=("a", "a"), kinds=kinds(25, 25), rows=()).to_json()
