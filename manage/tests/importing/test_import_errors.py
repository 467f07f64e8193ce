"""The importer's errors are data: a code, a field and a remedy, which each front end words."""

import ast
import re
from pathlib import Path

import pytest
from borealis_manage import importing
from borealis_manage.cli import output
from borealis_manage.errors import CommandError
from borealis_manage.importing.importer import FROM, require_same_source
from borealis_manage.importing.mysql.definitions import explain_refusal
from borealis_manage.importing.mysql.servers import StatementRefused
from borealis_manage.phrases import Argument

COMMAND_LINE = re.compile(r"`borealis |(?<!-Fc )--(?!list)[a-z]")  # but for the options of PostgreSQL's programs


def test_no_error_lacks_a_code_or_spells_a_command_line():
    for path in Path(importing.__file__).parent.rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Call):
                assert ast.unparse(node.func) != "CommandError", f"{path}:{node.lineno}"
            if isinstance(node, ast.Raise):
                assert not COMMAND_LINE.search(ast.unparse(node)), f"{path}:{node.lineno}"


def test_an_error_names_its_argument():
    with pytest.raises(CommandError) as raised:
        require_same_source("server 1", "server 2")
    assert (raised.value.code, raised.value.reason, raised.value.field) == ("InvalidArgument", "OtherSource", FROM)
    assert output.word(raised.value) == "the target imports server 1, but --from leads to server 2: correct --from"


def test_a_step_adds_its_context_and_keeps_the_code():
    refused = StatementRefused("target", 1064, "no")
    error = explain_refusal("VIEW a.b", refused).add_context("line 3").add_remedy("try later")
    assert (refused.code, error.code, error.reason) == ("OperationFailed", "OperationFailed", "StatementRefused")
    assert Argument("leave-out", "'VIEW a.b'") in error.remedy
    assert output.word(error) == (
        "line 3: cannot import VIEW a.b: the target says: no (error 1064): "
        "change it in the source, or add --leave-out 'VIEW a.b'; or try later"
    )
