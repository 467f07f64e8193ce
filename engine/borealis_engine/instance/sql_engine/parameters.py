"""Pure functions for validating parameters on any engine: isolate the invalid ones, and suggest correct names."""

import difflib
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final

from borealis_engine.contract.settings import Settings

LIKENESS: Final = 0.75  # similarity (difflib, 0 to 1) from which another name is suggested


def part(parameters: Mapping[str, str], attempt: Callable[[Mapping[str, str]], str]) -> dict[str, str]:
    """Find the invalid server parameters among `parameters`, and return the error message for each.

    `attempt` tests a set of parameters, and returns an error message, or "" on success. The search bisects, so a single
    bad parameter among many costs few attempts. Of conflicting parameters, the first is kept.
    """
    good = dict[str, str]()
    bad = dict[str, str]()

    def bisect(names: list[str]) -> None:
        error = attempt({**good, **{name: parameters[name] for name in names}})
        if not error:
            good.update({name: parameters[name] for name in names})
        elif len(names) == 1:
            bad[names[0]] = error
        else:
            middle = len(names) // 2
            bisect(names[:middle])
            bisect(names[middle:])

    if parameters:
        bisect(list(parameters))
    return bad


def replace_refused(settings: Settings, refused: Collection[str]) -> dict[str, str]:
    """Return the user's parameters, with each refused one reset to its last accepted value, or else omitted."""
    kept = {name: value for name, value in settings.parameters.items() if name not in refused}
    replaced = settings.parameters.keys() - kept.keys()
    return kept | {name: value for name, value in settings.fallbacks.items() if name in replaced}


def suggest_name(name: str, offered: Iterable[str]) -> str:
    """Return a "did you mean" suffix for the error about an unknown parameter; empty if no known name is similar."""
    close = difflib.get_close_matches(name, sorted(offered), n=1, cutoff=LIKENESS)
    return f"; did you mean {close[0]}?" if close else ""


def find_text_problem(value: str) -> str:
    """Return an error message if a parameter value contains a zero byte or invalid UTF-8, or else an empty string."""
    if "\0" in value:
        return "its value holds a zero byte"
    return "its value is not valid UTF-8 text" if any("\ud800" <= each <= "\udfff" for each in value) else ""
