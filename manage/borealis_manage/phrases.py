"""Messages that refer to options and other operations, independently of the front end that shows them.

Each front end renders the references: the command as flags and command lines, a web page as fields and links.
"""

from collections.abc import Callable
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Argument:
    """A reference in a message to an option of an operation, with a suggested value if there is one."""

    name: str  # such as `to-address`
    value: str = ""

    def __str__(self) -> str:
        return f"{self.name}={self.value}" if self.value else self.name


@dataclass(frozen=True, slots=True)
class Action:
    """A reference in a message to an operation that the user can run next."""

    name: str  # such as `global switchover`
    subject: str = ""  # the name of the object that it acts on
    argument: str | Argument = ""  # a text is positional

    def __str__(self) -> str:
        return f"`{' '.join(filter(None, (self.name, self.subject, str(self.argument))))}`"


type Reference = Argument | Action
type Parts = tuple[str | Reference, ...]
type Phrase = str | Parts
type Spelling = Callable[[Reference], str]


def list_parts(phrase: Phrase) -> Parts:
    """Return a message as a tuple of parts, which can be spliced into another message."""
    return (phrase,) if isinstance(phrase, str) else phrase


def render_phrase(phrase: Phrase, spell: Spelling) -> str:
    """Render a message as text, using `spell` for its references to options and operations."""
    return "".join(part if isinstance(part, str) else spell(part) for part in list_parts(phrase))


def see(name: str, subject: str = "") -> Parts:
    """Return a remedy of the form "see <command>", for a command that shows more detail."""
    return ("see ", Action(name, subject))
