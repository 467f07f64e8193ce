"""The types that define a console action: its form fields, plan and result. Validation is left to `operations`."""

import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from borealis_manage.console.visit import Visit
from borealis_manage.errors import InvalidArgument
from borealis_manage.kube.client import Object
from borealis_manage.operations.waiting import Verdict
from borealis_manage.phrases import Argument

type Values = Mapping[str, str]
type Ticket = Mapping[str, str]  # identifies a submitted request in the URL of its progress page


@dataclass(frozen=True, slots=True, kw_only=True)
class Field:
    """One input of a form."""

    name: str  # the same as the command's option, so that an error about that argument is shown at this field
    label: str
    kind: str = "text"  # or `number`, `checkbox`, `lines`, `hidden`
    help: str = ""
    value: str = ""  # the initial value
    choices: Sequence[str] = ()
    path: str = ""  # the field of the Kubernetes object that this input sets
    group: str = ""  # a section heading to show before this input


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The preview of an action, which the user confirms. Creating a plan has no side effects."""

    effects: Sequence[str]
    command: str
    manifest: Object | None
    carry_out: Callable[[], Ticket]
    loses_data: bool = False
    fixed: Values = field(default_factory=dict)  # resolved inputs: "-5m" must mean the same time at confirmation


class ReportTable(NamedTuple):
    """A table in the result of an action."""

    header: Sequence[str]
    rows: Sequence[Sequence[str]]


@dataclass(frozen=True, slots=True, kw_only=True)
class ActionReport:
    """The detailed result of a finished action: lines of text, tables and code snippets."""

    lines: Sequence[str]
    snippets: Values  # by their titles
    tables: Sequence[ReportTable] = ()
    links: Values = field(default_factory=dict)  # to the next steps, by their titles


@dataclass(frozen=True, slots=True, kw_only=True)
class ConsoleAction:
    """An action that the console offers, with the functions that build its form, plan it and check its progress."""

    name: str
    title: str
    description: str
    plan: Callable[[Visit, Values], Plan]
    judge: Callable[[Visit, Ticket], Verdict]
    fields: Callable[[Visit], Sequence[Field]] = lambda _: ()
    conclude: Callable[[Visit, Ticket], str] = lambda *_: ""  # returns additional text for a completed request
    report: Callable[[Visit, Ticket], ActionReport | None] = lambda *_: None
    is_offered: Callable[[Object], bool] = lambda _: True  # whether the cluster's list of actions shows it
    # The page whose links supply all fields, and to which the browser returns. If empty, the action has its own form
    # and progress page.
    page: str = ""


def spell_command(visit: Visit, *words: str, program: str = "borealis", **options: object) -> str:
    """Return the command line that is equivalent to a console action, for display.

    An option whose value is True becomes a bare flag, and one whose value is empty is omitted.
    """
    flags = (
        f"--{name.replace('_', '-')}" + ("" if value is True else f"={value}")
        for name, value in options.items()
        if value is True or value not in ("", None, False)
    )
    return shlex.join([program, *words, *flags, "-n", visit.client.namespace])


def parse_number(values: Values, name: str) -> int | None:
    """Return the whole number in a field; None if it is empty."""
    if not (text := values[name]):
        return None
    if not (text.isascii() and text.isdigit() and len(text) < 10):
        raise InvalidArgument(f'"{text}" is not a whole number', field=Argument(name))
    return int(text)


def require(values: Values, name: str) -> str:
    """Return the text of a field that must not be empty."""
    if not values[name]:
        raise InvalidArgument("this field is required", field=Argument(name))
    return values[name]
