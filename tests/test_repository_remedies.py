"""Each remedy of a runbook, and each command in a message, has its entry in tests/remedies/catalogue.yaml."""

import ast
import re
import shlex

import pytest
import typer
from borealis_manage.cli.main import app

from tests.remedies import read_catalogue
from tests.remedies.messages import list_remedies, list_texts, read_texts
from tests.remedies.runbooks import SHARES, list_all_commands, list_commands, list_items, parse_page, read_runbooks
from tests.repository import ROOT, load_yaml

CATALOGUE = read_catalogue()
RUNBOOKS = {alert: runbook.text for alert, runbook in read_runbooks().items()}
COMMANDS = set(list_all_commands())


def compare_items(text: str, beginnings: list[str]) -> list[str]:
    """Return the items without an entry, and the entries that do not stand for exactly one item."""
    items = list(list_items(text))
    wrong = [each for each in beginnings if sum(item.startswith(each) for item in items) != 1]
    return wrong + [item for item in items if not item.startswith(tuple(beginnings))]


def find_unknown_words(command: str, root) -> list[str]:
    """Return the subcommand and the flags that `borealis` does not have."""
    words = shlex.split(command)[1:]
    chosen = root
    while words and hasattr(chosen, "commands") and not words[0].startswith("-"):
        name = words.pop(0)
        if (chosen := chosen.get_command(None, name)) is None:
            return [name]
    flags = {"--help", *(flag for each in chosen.params for flag in (*each.opts, *each.secondary_opts))}
    return [word for word in words if word.startswith("-") and word.partition("=")[0] not in flags]


def find_fixed_fields(texts: list[str]) -> list[str]:
    """Return each advice to change a field that the CRD does not let change."""
    fixed = re.findall(r'"(spec[.\w]+): cannot change(?! to)', (ROOT / "crds/dbclusters.borealis.dev.yaml").read_text())
    fields = "|".join(map(re.escape, fixed))
    advice = re.compile(rf"(?i)\b(?:raise|increase|lower|change) (?:\S+ (?:and|or) )?`?(?:{fields})(?!\.?\w)")
    return [found for text in texts for found in advice.findall(text)]


def test_each_item_of_a_mitigation_has_its_entry() -> None:
    assert CATALOGUE["runbooks"].keys() == RUNBOOKS.keys()
    found = {alert: compare_items(text, list(CATALOGUE["runbooks"][alert])) for alert, text in RUNBOOKS.items()}
    assert {alert: items for alert, items in found.items() if items} == {}


def test_a_remedy_counts_only_for_the_alerts_of_its_section() -> None:
    first, warning, critical, empty, last = parse_page(
        "page.md",
        "# Subject\n\nRun `borealis status NAME`.\n\n"
        "## First\n\nSeverity: warning.\n\n**Impact.** None.\n\n**Mitigation.** Run `VACUUM`.\n\n### More\n\nWait.\n\n"
        f"## Warning\n\nSeverity: warning. {SHARES}\n\n"
        "## Critical\n\nSeverity: critical.\n\n**Impact.** None.\n\n**Mitigation.**\n\n- Run `ANALYZE`.\n\n"
        "## Empty\n\nSeverity: warning.\n\n"
        "## Last\n\nSeverity: warning.\n\n**Impact.** None.\n\n**Mitigation.** Run `REINDEX`.\n",
    )
    assert list(list_items(first.text)) == ["Run VACUUM.", "Wait."]
    assert list(list_items(warning.text)) == list(list_items(critical.text)) == ["Run ANALYZE."]
    assert empty.text == ""
    assert list(list_commands(last.text)) == ["REINDEX"]
    assert list(list_commands(last.introduction)) == ["borealis status NAME"]


def test_each_rule_for_commands_is_needed() -> None:
    assert [part for part in CATALOGUE["commands"] if not any(re.search(part, each) for each in COMMANDS)] == []


def test_each_action_is_defined_and_used() -> None:
    entries = (*CATALOGUE["runbooks"].values(), *CATALOGUE["messages"].values())
    used = {name for entry in entries for names in entry.values() for name in names}
    used |= {name for rule in CATALOGUE["commands"].values() for name in rule.get("action", ())}
    assert used == CATALOGUE["actions"].keys()


def test_each_action_has_a_test_that_exists_or_a_reason() -> None:
    for name, action in CATALOGUE["actions"].items():
        assert len({"test", "outside", "untested"} & action.keys()) == 1, name
        if "test" in action:
            path, function = action["test"].split("::")
            assert f"def {function}(" in (ROOT / path).read_text(), name


@pytest.mark.long
@pytest.mark.core
class TestMessages:
    """These tests parse all modules."""

    def test_each_statement_and_foreign_command_has_its_entry(self) -> None:
        named = {(path, each) for path, texts in read_texts().items() for each in list_remedies(texts)}
        listed = {(path, each) for path, entry in CATALOGUE["messages"].items() for each in entry}
        assert sorted({(path, each) for path, each in named if not each.startswith("borealis ")} ^ listed) == []

    def test_each_borealis_command_exists_with_its_flags(self) -> None:
        root = typer.main.get_command(app)
        named = COMMANDS | {each for texts in read_texts().values() for each in list_remedies(texts)}
        assert [each for each in named if each.startswith("borealis ") and find_unknown_words(each, root)] == []

    def test_the_commands_that_look_for_the_operator_match_its_manifest(self) -> None:
        installed = load_yaml((ROOT / "deploy/borealis.yaml").read_text())
        [operator] = [each for each in installed if each["kind"] == "Deployment"]
        describe = "kubectl --namespace {namespace} describe deployment {name}".format(**operator["metadata"])
        assert {each for each in COMMANDS if "describe deployment" in each} == {describe}
        labels = operator["spec"]["template"]["metadata"]["labels"]
        messages = (each for entry in CATALOGUE["messages"].values() for each in entry.items())
        [listing] = {command for command, actions in messages if "find-operator" in actions}
        assert listing in {f"kubectl get pods -A -l {name}={value}" for name, value in labels.items()}

    def test_no_remedy_changes_a_field_that_cannot_change(self) -> None:
        pages = [" ".join(page.read_text().split()) for page in ROOT.glob("docs/*/*.md")]
        assert find_fixed_fields([*pages, *(text for texts in read_texts().values() for text in texts)]) == []

    def test_the_checks_notice_new_and_wrong_remedies(self) -> None:
        page = RUNBOOKS["BorealisReaderLag"] + "- Run `VACUUM FULL`.\n"
        assert compare_items(page, list(CATALOGUE["runbooks"]["BorealisReaderLag"])) == ["Run VACUUM FULL."]
        assert "VACUUM FULL" in list_commands(page)
        source = 'fail(f"{name} hangs: run ALTER SYSTEM", remedy=Action("stop", name, Argument("hard")))'
        statement, command = list_remedies(list_texts(ast.parse(source)))
        assert statement == "ALTER SYSTEM"
        assert find_unknown_words(command, typer.main.get_command(app)) == ["--hard"]
        assert find_fixed_fields(["raise spec.parameters.x and spec.storage.size"])
