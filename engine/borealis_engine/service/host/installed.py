"""Caches facts about installed programs, such as their version, because each query starts a process."""

from collections.abc import Callable, Hashable
from pathlib import Path
from typing import Any, Final

_ANSWERS: Final[dict[Hashable, Any]] = {}


def ask_once[T](program: Path, question: Callable[[Path], T | None]) -> T | None:
    """Return `question(program)`, cached until the program's file changes. A result of None is not cached."""
    file = program.stat()
    key = (question, program, file.st_ino, file.st_size, file.st_ctime_ns)
    answer: T | None = _ANSWERS.get(key) or question(program)
    _ANSWERS[key] = answer
    return answer
