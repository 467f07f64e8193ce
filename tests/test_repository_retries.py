"""No loop of the engine or the operator repeats a failed attempt at a fixed, high rate."""

import ast
import importlib
from pathlib import Path

from borealis_engine.service.backoff import LONGEST_S

ROOT = Path(__file__).parents[1]
PACKAGES = (ROOT / "engine" / "borealis_engine", ROOT / "operator" / "borealis_operator")
# Functions whose loop survives errors and has a short, fixed sleep, and why that floods no one
STEADY = {
    "borealis_engine.instance.agent.serverless.listener._accept": "it accepts connections, and opens none",
    "borealis_engine.volume.client.log.record_stream.pieces": "the pause between two members; the rounds back off",
    "borealis_engine.instance.cache.fetching.server_socket._accept": "it accepts connections, and opens none",
    "borealis_engine.engines.postgres.server._await_session": "it reads local state; its connections back off",
    "borealis_engine.storage.server.fault_isolation.retry_without_memory": "it waits for memory, as commits do",
}


def list_calls(node: ast.AST, name: str) -> list[ast.Call]:
    calls = (each for each in ast.walk(node) if isinstance(each, ast.Call))
    return [call for call in calls if ast.unparse(call.func).rpartition(".")[2] == name]


def survives_errors(loop: ast.While) -> bool:
    caught = [each.type for each in ast.walk(loop) if isinstance(each, ast.ExceptHandler) and each.type]
    caught += [kind for call in list_calls(loop, "suppress") for kind in call.args]
    return any(ast.unparse(kind) != "TimeoutError" for kind in caught)


def is_short(pause: ast.expr, module: str) -> bool:
    """Return whether a pause is made of the module's constants, and is shorter than that of a settled backoff."""
    if not all(each.id.isupper() for each in ast.walk(pause) if isinstance(each, ast.Name)):
        return False
    return eval(ast.unparse(pause), vars(importlib.import_module(module))) < LONGEST_S


def find_fast_retries(source: str, module: str) -> set[str]:
    functions = (
        each for each in ast.walk(ast.parse(source)) if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef)
    )
    return {
        f"{module}.{function.name}"
        for function in functions
        for loop in ast.walk(function)
        if isinstance(loop, ast.While) and survives_errors(loop)
        if any(is_short(call.args[0], module) for call in list_calls(loop, "sleep"))
    }


def test_every_retry_backs_off() -> None:
    found = set()
    for package in PACKAGES:
        for path in package.rglob("*.py"):
            parts = path.relative_to(package.parent).with_suffix("").parts
            source = path.read_text()
            if "testing" not in parts and "sleep(" in source:
                found |= find_fast_retries(source, ".".join(parts))
    assert found - STEADY.keys() == set(), "use service.backoff.Backoff, or say in STEADY why the loop floods no one"
    assert STEADY.keys() - found == set(), "STEADY names a function without such a loop"
