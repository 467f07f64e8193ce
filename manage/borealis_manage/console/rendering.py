"""Renders the console's HTML templates. All text is escaped, and an undefined template variable is an error."""

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import cache
from importlib.resources import files
from typing import Final

from jinja2 import Environment, PackageLoader, StrictUndefined
from markupsafe import Markup

from borealis_manage.console.visit import Page, Visit
from borealis_manage.errors import CommandError
from borealis_manage.operations.insights.figures import render_size
from borealis_manage.phrases import Argument, Phrase, Reference, render_phrase

PACKAGE: Final = "borealis_manage.console"
STATIC: Final = {"console.css": "text/css", "console.js": "text/javascript", "icon.svg": "image/svg+xml"}
_CODE: Final = re.compile("`([^`]+)`")


def render(page: Page, visit: Visit | None, *, base: str, is_shared: bool) -> str:
    """Render a page as a complete HTML document.

    `visit` is the user's request, and `base` is the URL prefix of all pages. `is_shared` means that the console serves
    several users, instead of running as one user's own process.
    """
    shared = {"visit": visit, "base": base, "is_shared": is_shared, "now": datetime.now(UTC)}
    return _load_templates().get_template(page.template).render({**shared, **page.values})


@cache
def read_static(name: str) -> bytes:
    """Return the contents of one of the console's static files, such as its stylesheet."""
    return (files(PACKAGE) / "static" / name).read_bytes()


def word(text: Phrase | CommandError, labels: Mapping[str, str] | None = None) -> str:
    """Render an operation's message or error for the console. `labels` maps argument names to form field labels."""

    def spell(reference: Reference) -> str:
        if not isinstance(reference, Argument):
            argument = render_phrase((reference.argument,), _spell_flag)
            return f"`{' '.join(filter(None, ('borealis', reference.name, reference.subject, argument)))}`"
        label = (labels or {}).get(reference.name)
        return f"“{label}” {reference.value}".rstrip() if label else f"the command's option `{_spell_flag(reference)}`"

    return text.describe(spell) if isinstance(text, CommandError) else render_phrase(text, spell)


def _spell_flag(reference: Reference) -> str:
    return f"--{reference.name} {reference.value}".rstrip() if isinstance(reference, Argument) else str(reference)


def mark_code(text: str) -> Markup:
    """Convert a message to HTML, with text in backquotes formatted as code."""
    parts = _CODE.split(text)
    return Markup().join(Markup("<code>{}</code>").format(part) if at % 2 else part for at, part in enumerate(parts))


def render_moment(moment: str | datetime) -> str:
    """Format a time in UTC, to the second. A string that is not a valid time is returned unchanged."""
    try:
        return f"{(datetime.fromisoformat(moment) if isinstance(moment, str) else moment).astimezone(UTC):%F %T} UTC"
    except ValueError:
        return str(moment)


def render_seconds(seconds: float) -> str:
    """Return a duration in the unit that suits it."""
    for unit, size in (("d", 86400), ("h", 3600), ("min", 60), ("s", 1)):
        if seconds >= 2 * size:
            return f"{seconds // size:.0f} {unit}"
    return f"{1000 * seconds:.0f} ms"


@cache
def _load_templates() -> Environment:
    environment = Environment(
        loader=PackageLoader(PACKAGE),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        auto_reload=False,
    )
    environment.filters |= {"code": mark_code, "size": render_size, "moment": render_moment, "span": render_seconds}
    return environment
