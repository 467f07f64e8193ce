"""Alerts, runbooks and dashboard name metrics that exist, and each alert has its runbook."""

import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest
import yaml

from tests.observability import foreign_labels, samples, used
from tests.remedies.runbooks import RUNBOOKS, list_runbooks, read_runbooks
from tests.repository import ROOT, load_yaml, texts
from tools.reference.registries import NAME, read_metrics

CHART = ROOT / "helm" / "borealis"
SECTIONS = read_runbooks()
PARTS = ["Impact", "Diagnosis", "Mitigation"]
# Labels that Prometheus or the chart's PodMonitors add to every series.
ADDED = frozenset({"dbcluster_namespace", "dbcluster", "namespace", "pod", "component"})


def rules() -> list[dict[str, Any]]:
    """Return the alert rules."""
    document = yaml.safe_load((CHART / "monitoring" / "alerts.yaml").read_text())
    return [rule for group in document["groups"] for rule in group["rules"]]


def dashboard() -> Any:
    """Return the parsed dashboard."""
    return json.loads((CHART / "monitoring" / "dashboard.json").read_text())


def expressions() -> Iterator[str]:
    """Yield the expressions of all rules and panels."""
    yield from (rule["expr"] for rule in rules())
    for panel in dashboard()["panels"]:
        yield from (target["expr"] for target in panel.get("targets", ()))


def test_expressions_use_metrics_that_exist() -> None:
    names = samples(read_metrics())
    assert [(name, text) for text in expressions() for name in used(text) if name not in names] == []
    assert [text for text in expressions() if not used(text)] == []


def test_expressions_match_labels_that_exist() -> None:
    names = {name: labels | ADDED for name, labels in samples(read_metrics()).items()}
    assert foreign_labels(expressions(), names) == []


def test_a_metric_or_label_that_is_not_there_is_seen() -> None:
    names = samples(read_metrics())
    assert used("rate(borealis_storage_nonsense_total[5m])") - set(names) == {"borealis_storage_nonsense_total"}
    assert foreign_labels(['borealis_instance_role{rule="writer"}'], names) == ["borealis_instance_role: rule"]


def test_parentheses_and_braces_are_closed() -> None:
    for text in expressions():
        bare = re.sub(r'"[^"]*"', "", text)
        assert all(bare.count(opened) == bare.count(closed) for opened, closed in ("()", "{}", "[]")), text


def test_every_alert_has_its_section_and_every_section_its_alert() -> None:
    names = [rule["alert"] for rule in rules()]
    assert len(names) == len(set(names))
    assert sorted(runbook.alert for runbook in list_runbooks()) == sorted(names)
    urls = [rule["annotations"]["runbook_url"] for rule in rules()]
    assert urls == [f"RUNBOOKS/{SECTIONS[name].address}" for name in names]


def test_the_index_lists_every_alert_under_its_severity() -> None:
    header, *rows = re.findall(r"(?m)^\| (.*) \|$", (RUNBOOKS / "README.md").read_text())
    cells = [cell for row in rows for cell in zip(header.split(" | "), row.split(" | "), strict=True)]
    listed = [(*link, column) for column, text in cells for link in re.findall(r"\[(Borealis\w+)\]\((.*?)\)", text)]
    wanted = [(rule["alert"], SECTIONS[rule["alert"]].address, rule["labels"]["severity"]) for rule in rules()]
    assert sorted(listed) == sorted(wanted)


def test_messages_name_runbooks_that_exist() -> None:
    named = {each for text in texts(".py").values() for each in re.findall(r"see docs/runbooks/([\w.#-]*\w)", text)}
    assert named
    assert named - {runbook.address for runbook in SECTIONS.values()} == set()


@pytest.mark.parametrize("rule", rules(), ids=lambda rule: str(rule["alert"]))
def test_an_alert_says_what_and_how_bad(rule: dict[str, Any]) -> None:
    severity = rule["labels"]["severity"]
    assert severity in ("critical", "warning")
    assert {"summary", "description", "runbook_url"} == set(rule["annotations"])
    runbook = SECTIONS[rule["alert"]]
    assert runbook.summary.startswith(f"Severity: {severity}. ")
    assert re.findall(r"^\*\*(\w+)\.\*\*", runbook.text, re.MULTILINE) == PARTS


def test_pages_use_metrics_that_exist() -> None:
    names = set(samples(read_metrics())) | set(read_metrics())
    pages = [page for folder in ("runbooks", "troubleshooting", "guides") for page in ROOT.glob(f"docs/{folder}/*.md")]
    named = {(path.name, name) for path in pages for name in NAME.findall(path.read_text())}
    assert named
    assert [found for found in sorted(named) if found[1] not in names] == []


def test_panels_lie_beside_one_another() -> None:
    taken: set[tuple[int, int]] = set()
    for panel in dashboard()["panels"]:
        at = panel["gridPos"]
        cells = {(x, y) for x in range(at["x"], at["x"] + at["w"]) for y in range(at["y"], at["y"] + at["h"])}
        assert not cells & taken, panel["title"]
        assert at["x"] + at["w"] <= 24
        taken |= cells


@pytest.mark.skipif(not shutil.which("helm"), reason="helm is not installed")
@pytest.mark.parametrize(("kind", "slash"), [("PrometheusRule", ""), ("ConfigMap", "/")])
def test_the_chart_brings_them_where_they_are_asked_for(kind: str, slash: str) -> None:
    asked = ["podMonitors.enabled=true", "dashboard.enabled=true", "alerts.enabled=true", f"alerts.kind={kind}"]
    asked.append(f"alerts.runbooks=https://wiki/borealis{slash}")
    rendered = render(*(word for value in asked for word in ("--set", f"monitoring.{value}")))
    found = {(d["kind"], d["metadata"]["name"]): d for d in rendered}
    assert json.loads(found["ConfigMap", "borealis-operator-dashboard"]["data"]["borealis.json"]) == dashboard()
    assert ("PodMonitor", "borealis-operator-databases") in found
    alerts = found[kind, "borealis-operator-alerts"]
    groups = (alerts["spec"] if kind == "PrometheusRule" else yaml.safe_load(alerts["data"]["borealis.yaml"]))["groups"]
    urls = {rule["alert"]: rule["annotations"]["runbook_url"] for group in groups for rule in group["rules"]}
    assert urls == {alert: f"https://wiki/borealis/{runbook.address}" for alert, runbook in SECTIONS.items()}


@pytest.mark.skipif(not shutil.which("helm"), reason="helm is not installed")
@pytest.mark.parametrize(("value", "suffix"), [(".html", ".html"), ("", ""), ("null", ".md")])
def test_the_links_have_the_suffix_of_the_published_pages(value: str, suffix: str) -> None:
    rendered = render("--set", f"monitoring.alerts.enabled=true,monitoring.alerts.runbookSuffix={value}")
    [alerts] = [document for document in rendered if document["kind"] == "PrometheusRule"]
    urls = {rule["annotations"]["runbook_url"] for group in alerts["spec"]["groups"] for rule in group["rules"]}
    assert urls == {f"docs/runbooks/{runbook.address.replace('.md', suffix)}" for runbook in SECTIONS.values()}


@pytest.mark.skipif(not shutil.which("helm"), reason="helm is not installed")
def test_the_chart_brings_none_of_them_unasked() -> None:
    assert {d["kind"] for d in render()} & {"PodMonitor", "PrometheusRule", "ConfigMap"} == set()


def render(*more: str) -> list[dict[str, Any]]:
    """Return the documents that the chart renders."""
    command = ["helm", "template", "borealis", str(CHART), "--kube-version", "1.34.0", *more]
    done = subprocess.run(command, capture_output=True, text=True, check=True, timeout=60)
    return load_yaml(done.stdout)
