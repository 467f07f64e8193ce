"""The runbook of each alert, its commands, and the items of its mitigation."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from tests.repository import ROOT

RUNBOOKS = ROOT / "docs" / "runbooks"
PROGRAM = re.compile(r"(borealis|borealis-storage|kubectl|helm) |for \w+ in ")
STATEMENT = re.compile(
    r"(?i)(select|show|call|alter|grant|revoke|drop|create|reindex|vacuum|analyze|truncate|kill|xa|set|flush|begin"
    r"|commit|rollback|optimize|check table|checkpoint)( |$)|pg_(terminate|cancel|drop)_"
)
_BLOCK = re.compile(r"^```(\w*)\n(.*?)^```\n", re.DOTALL | re.MULTILINE)
SHARES = "It shares the runbook of the next alert."


@dataclass(frozen=True, slots=True, kw_only=True)
class Runbook:
    """The section of one alert in a page of docs/runbooks."""

    alert: str
    page: str  # the name of the file
    introduction: str  # of the page, with the commands that begin the diagnosis of all its alerts
    summary: str  # the severity and the meaning
    text: str  # the impact, the diagnosis and the mitigation

    @property
    def address(self) -> str:
        """The page and the anchor, relative to docs/runbooks."""
        return f"{self.page}#{self.alert.lower()}"


def parse_page(name: str, content: str) -> list[Runbook]:
    """Return the runbooks of a page. A section that has only a summary may refer to the text of the next one."""
    introduction, *sections = re.split(r"(?m)^## ", content)
    found: list[Runbook] = []
    for section in reversed(sections):
        alert, _, body = section.partition("\n\n")
        summary, _, text = body.partition("\n\n")
        if not text and " ".join(summary.split()).endswith(SHARES):
            text = found[0].text
        found.insert(0, Runbook(alert=alert, page=name, introduction=introduction, summary=summary, text=text))
    return found


def list_runbooks() -> list[Runbook]:
    """Return the sections of all pages but the index."""
    pages = sorted(path for path in RUNBOOKS.glob("*.md") if path.name != "README.md")
    return [runbook for path in pages for runbook in parse_page(path.name, path.read_text())]


def read_runbooks() -> dict[str, Runbook]:
    """Return the runbooks by their alerts."""
    return {runbook.alert: runbook for runbook in list_runbooks()}


def list_all_commands() -> list[str]:
    """Return each command of the runbooks and of the introductions of their pages once."""
    texts = (text for runbook in list_runbooks() for text in (runbook.introduction, runbook.text))
    return sorted({command for text in texts for command in list_commands(text)})


def list_commands(text: str) -> Iterator[str]:
    """Yield the commands of the code blocks without their comments, and then those in the text."""
    for language, block in _BLOCK.findall(text):
        if language == "sh":
            yield from (re.sub(r"\s+# .*", "", each) for each in re.split(r"\n(?! |done)", block.strip()))
        elif language == "sql":
            statements = re.sub(r"-- .*", "", block).split(";")
            yield from filter(None, (" ".join(each.split()) for each in statements))
    for span in re.findall(r"`([^`]+)`", _BLOCK.sub("", text)):
        if PROGRAM.match(span) or STATEMENT.match(span):
            yield " ".join(span.split())


def find_command(alert: str, beginning: str) -> str:
    """Return the only command in the section of an alert that begins so."""
    [found] = {each for each in list_commands(read_runbooks()[alert].text) if each.startswith(beginning)}
    return found


def list_items(text: str) -> Iterator[str]:
    """Yield each paragraph, list item and table row of the mitigation, as plain text."""
    text = _BLOCK.sub("", text.partition("\n**Mitigation.**")[2])
    text = re.sub(r"(?m)^(<!--.*|#.*|\|.*\n\|-.*)$", "", text)
    for item in re.split(r"\n\n|\n(?:- |\| |\d\. )", text):
        plain = re.sub(r"\]\([^)]*\)|[`*\[|]|^\s*(-|\d\.) ", "", item)
        if plain.strip():
            yield " ".join(plain.split())
