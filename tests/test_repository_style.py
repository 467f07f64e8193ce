"""Rules for names and prose that no linter checks: unique class names, docstrings that add a fact, small classes."""

import ast
import re
from collections import defaultdict

import pytest

from tests.repository import ROOT, Documented, definitions
from tools.density import find_dense_code

PACKAGES = ["engine/borealis_engine", "operator/borealis_operator", "manage/borealis_manage", "local/borealis_local"]
TESTS = ["engine/tests", "operator/tests", "manage/tests", "local/tests", "tests"]
FOLDERS = ["benchmarks", "e2e", "images", "installcheck", "tools"]
MAX_METHODS = 25
MIN_WORDS = 3


@pytest.mark.parametrize("tree", PACKAGES)
def test_no_class_name_is_used_twice_in_a_package(tree: str) -> None:
    places: defaultdict[str, list[str]] = defaultdict(list)
    for place, node in _documented(tree):
        if isinstance(node, ast.ClassDef):
            places[node.name].append(place)
    _fail_for([f"{name}: {', '.join(found)}" for name, found in sorted(places.items()) if len(found) > 1])


@pytest.mark.parametrize("tree", [*PACKAGES, *TESTS, *FOLDERS])
def test_docstrings_have_at_least_three_words(tree: str) -> None:
    _fail_for([f"{place}: {text}" for place, text in _docstrings(tree) if len(text.split()) < MIN_WORDS])


@pytest.mark.parametrize("tree", [*PACKAGES, *TESTS, *FOLDERS])
def test_no_docstring_begins_with_give(tree: str) -> None:
    _fail_for([f"{place}: {text.splitlines()[0]}" for place, text in _docstrings(tree) if text.split()[0] == "Give"])


@pytest.mark.parametrize("tree", PACKAGES)
def test_no_class_has_more_methods_than_a_reader_can_hold(tree: str) -> None:
    sizes = {
        f"{place} {node.name}": _methods(node) for place, node in _documented(tree) if isinstance(node, ast.ClassDef)
    }
    _fail_for([f"{place}: {methods} methods" for place, methods in sizes.items() if methods > MAX_METHODS])


@pytest.mark.parametrize("tree", [*PACKAGES, "benchmarks", "images", "installcheck", "tools"])
def test_a_line_holds_one_thought(tree: str) -> None:
    modules = {path: nodes[0][1] for path, nodes in definitions().items() if path.is_relative_to(tree)}
    _fail_for([f"{path}:{line}: {remedy}" for path in modules for line, remedy in find_dense_code(modules[path])])


@pytest.mark.parametrize(
    ("code", "is_dense"),
    [
        ("a, b = 1, 2", True),
        ("a = 1 if b else 2 if c else 3", True),
        ("a = b if (b := c) else 2", True),
        ("if a if b else c: pass", True),
        ("if (a := 1) and (b := 2): pass", True),
        ("a, b = b, None", False),
        ("a, b = pair", False),
        ("if a := b: c = 1 if a else 2", False),
    ],
)
def test_dense_code_is_recognized(code: str, is_dense: bool) -> None:
    assert any(find_dense_code(ast.parse(code))) is is_dense


@pytest.mark.parametrize("tree", PACKAGES)
def test_no_path_is_examined_by_a_method_that_hides_errors(tree: str) -> None:
    """The programs use `service.paths`. Directory entries, local mode's state and backups have methods that raise."""
    hiding = re.compile(r"(?<!\bentry)(?<!\bstate)(?<!\bself)\.(exists|is_dir|is_file|is_symlink)\(\)")
    _fail_for(
        [
            f"{path}: {line.strip()}"
            for path in definitions()
            if path.is_relative_to(tree) and "testing" not in path.parts
            for line in (ROOT / path).read_text().splitlines()
            if hiding.search(line) and "await " not in line and "State(" not in line
        ]
    )


def _fail_for(offenders: list[str]) -> None:
    """Fail with one offender a line; an assertion would cut the list short."""
    if offenders:
        pytest.fail(f"{len(offenders)} found:\n" + "\n".join(offenders), pytrace=False)


def _documented(tree: str) -> list[tuple[str, Documented]]:
    return [found for path, nodes in definitions().items() if path.is_relative_to(tree) for found in nodes]


def _docstrings(tree: str) -> list[tuple[str, str]]:
    return [(place, text) for place, node in _documented(tree) if (text := ast.get_docstring(node))]


def _methods(node: ast.ClassDef) -> int:
    """Return the number of methods, properties included."""
    return sum(isinstance(member, ast.FunctionDef | ast.AsyncFunctionDef) for member in node.body)
