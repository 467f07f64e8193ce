"""Phrases: text that refers to arguments and to other operations without saying how the user enters them.

Each front end spells the references: the command as flags and command lines, a web page as fields and links.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeAlias


@dataclass(frozen=True, slots=True)
class Argument:
    """An argument of a request, with the value to give it, if any."""

    name: str  # such as `to-address`
    value: str = ""

    def __str__(self) -> str:
        return f"{self.name}={self.value}" if self.value else self.name


@dataclass(frozen=True, slots=True)
class Action:
    """An operation that the user may ask for next."""

    name: str  # such as `global switchover`
    subject: str = ""  # the name of the object that it acts on
    argument: str | Argument = ""  # a text is positional

    def __str__(self) -> str:
        return f"`{' '.join(filter(None, (self.name, self.subject, str(self.argument))))}`"


Reference: TypeAlias = Argument | Action
Parts: TypeAlias = tuple[str | Reference, ...]
Phrase: TypeAlias = str | Parts
Spelling: TypeAlias = Callable[[Reference], str]


def list_parts(phrase: Phrase) -> Parts:
    """Return a phrase in the form that can be spliced into another."""
    return (phrase,) if isinstance(phrase, str) else phrase


def render_phrase(phrase: Phrase, spell: Spelling) -> str:
    """Return a phrase as text."""
    return "".join(part if isinstance(part, str) else spell(part) for part in list_parts(phrase))


def see(name: str, subject: str = "") -> Parts:
    """Return the remedy that points to an operation which shows more."""
    return ("see ", Action(name, subject))
