"""Report the declared databases and roles that were renamed or dropped with SQL, with the way back."""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.declared import DROPPED, RENAMED, REWOUND
from borealis_engine.contract.text import abridge_clauses, escape_line

from borealis_operator.api.declared import Declaration
from borealis_operator.plan.actions import Announce
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts

VANISHED: Final = ("Renamed", "Dropped", "Rewound")  # reasons of an object's condition Ready
PRESENT: Final = "DeclaredObjectsPresent"
NAMED: Final = 3  # objects in one message


def explain_problem(facts: Facts, name: str, problem: str) -> tuple[str, str]:
    """Return the reason and the message for a problem that the writer reports about the database or role `name`."""
    if problem.startswith(RENAMED):
        return "Renamed", escape_line(problem.removeprefix(RENAMED))
    if problem.startswith(REWOUND):
        return "Rewound", problem.removeprefix(REWOUND)
    if not problem.startswith(DROPPED):
        return "Refused", problem
    cluster = facts.cluster.key.arguments
    return "Dropped", (
        f"{problem.removeprefix(DROPPED)}. To get it back, find the drop with `borealis history {cluster}`, and run "
        f"`borealis database restore {cluster} {name} --to POSITION`. For an empty one, delete this object and create "
        "it again"
    )


def announce_vanished(declaration: Declaration, ready: Condition) -> Iterator[Announce]:
    """Yield an Event if an object's new condition Ready is the first to say that its database or role has vanished."""
    if ready["reason"] in VANISHED and (message := _describe(declaration, ready)) not in _list_reported(declaration):
        yield Announce(reason="DeclaredObjectVanished", message=message, warning=True)


def vanished_conditions(facts: Facts) -> Iterator[Condition]:
    """Repeat the objects' reports in a condition of the DBCluster, which `borealis status` shows."""
    if found := sorted(message for each in facts.declarations for message in _list_reported(each)):
        yield condition(PRESENT, False, "Vanished", "; ".join(abridge_clauses(found, NAMED)))


def _list_reported(declaration: Declaration) -> list[str]:
    conditions = declaration.status.get("conditions") or ()
    return [_describe(declaration, each) for each in conditions if each["reason"] in VANISHED]


def _describe(declaration: Declaration, ready: Condition) -> str:
    return f"{declaration.kind} {declaration.name}: {ready['message']}"
