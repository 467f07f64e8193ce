"""Finds the conditions, reasons and events that the operator writes, by reading the source of its plans."""

import ast
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Final

from borealis_engine.contract.dangers import DANGER_CONDITIONS
from borealis_engine.contract.mandates import MoveKind
from borealis_operator.api import errors

from tools.reference import ROOT

_WORD: Final = re.compile(r"(?:[A-Z][a-z0-9]+)+")
_NO_REASONS: Final = {  # other words of that form in the plans
    *("True", "False", "Unknown", "Pod", "Secret", "Service", "ConfigMap", "EndpointSlice", "NetworkPolicy"),
    *("Bound", "Exist", "Gi", "Ground", "LoadBalancer", "Mi", "Node", "PersistentVolumeClaim", "Snapshot", "Storage"),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Vocabulary:
    """The words of the operator's source. `words` has them all; the other fields have those whose use is evident."""

    words: set[str] = field(default_factory=set)  # every word in CamelCase that a plan writes, and the errors' names
    conditions: set[str] = field(default_factory=set)
    reasons: set[tuple[str, bool, str]] = field(default_factory=set)  # condition, status and reason
    events: set[tuple[str, bool]] = field(default_factory=set)  # reason, and whether the event is a warning


@cache
def read_vocabulary() -> Vocabulary:
    """Read the packages `plan` and `reconcile` of the operator."""
    package = ROOT / "operator" / "borealis_operator"
    modules = [ast.parse(path.read_text()) for part in ("plan", "reconcile") for path in (package / part).rglob("*.py")]
    shared = {name: word for module in modules for name, word in _find_constants(module).items()}
    found = Vocabulary()
    for module in modules:
        found.words.update(set(_find_written(module)) - _NO_REASONS)
        constants = shared | _find_constants(module)
        for call in (node for node in ast.walk(module) if isinstance(node, ast.Call)):
            _note_call(call, constants, found)
    found.words.update(kind.value for kind in MoveKind)
    for kind, reasons in DANGER_CONDITIONS.items():
        found.conditions.add(kind)
        found.reasons.update((kind, False, reason.value) for reason in reasons)
        found.words.update((kind, *map(str, reasons)))
    classes = (value for value in vars(errors).values() if isinstance(value, type))
    found.words.update(each.__name__ for each in classes if issubclass(each, errors.OperatorError))
    return found


def _note_call(call: ast.Call, constants: Mapping[str, object], found: Vocabulary) -> None:
    arguments = [_evaluate(each, constants) for each in call.args]
    keywords = {each.arg: _evaluate(each.value, constants) for each in call.keywords}
    match ast.unparse(call.func), arguments, {"warning": False, **keywords}:
        case "condition", [str(kind), bool(holds), str(reason), *_], _:
            found.conditions.add(kind)
            found.reasons.add((kind, holds, reason))
        case "condition", [str(kind), *_], _:
            found.conditions.add(kind)
        case "Announce", _, {"reason": str(reason), "warning": bool(warning)}:
            found.events.add((reason, warning))


def _evaluate(node: ast.expr, constants: Mapping[str, object]) -> object:
    """Return the value of a literal or of a module's constant; None for any other expression."""
    if isinstance(node, ast.Name):
        return constants.get(node.id)
    return node.value if isinstance(node, ast.Constant) else None


def _find_constants(module: ast.Module) -> dict[str, object]:
    found: dict[str, object] = {}
    for statement in module.body:
        match statement:
            case ast.AnnAssign(target=target, value=value) | ast.Assign(targets=[target], value=value):
                pairs = zip(getattr(target, "elts", [target]), getattr(value, "elts", [value]), strict=False)
                found |= {ast.unparse(name): word.value for name, word in pairs if isinstance(word, ast.Constant)}
    return found


def _find_written(node: ast.AST) -> Iterator[str]:
    """Yield the words below a node, without those that are only compared with, and without kinds of objects."""
    match node:
        case ast.Constant(value=str(word)) if _WORD.fullmatch(word):
            yield word
        case ast.Compare() | ast.keyword(arg="kind"):
            return
        case _:
            for child in ast.iter_child_nodes(node):
                yield from _find_written(child)
