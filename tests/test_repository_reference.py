"""The generated parts of the manual are current, and their catalogues agree with the code."""

import re
from typing import get_args

import pytest
from borealis_engine.volume.core.messages import Message

from tools.markdown_blocks import fill_blocks, render_table
from tools.reference import ROOT, chart, conditions, metrics
from tools.reference.api import read_definitions
from tools.reference.layout import list_distributed
from tools.reference.pages import PAGES, render_page
from tools.reference.reasons import read_vocabulary
from tools.reference.registries import read_metrics

CATALOGUE = conditions.read_catalogue()
ENTRIES = [(kind, entry) for entries in CATALOGUE["conditions"].values() for kind, entry in entries.items()]
REASONS = {(kind, holds, reason) for kind, entry in ENTRIES for holds, reason, _ in conditions.list_reasons(entry)}
EVENTS = {(reason, kind == "Warning") for kind, events in CATALOGUE["events"].items() for reason in events}


@pytest.mark.parametrize("page", PAGES)
def test_a_generated_page_is_current(page):
    current = render_page(page) == (ROOT / page).read_text(encoding="utf-8")
    assert current, f"{page} differs from its sources: run `make docs`"


def test_a_block_is_replaced_and_the_prose_stays():
    page = "before\n<!-- begin a -->\nold\n<!-- end a -->\nafter\n"
    filled = fill_blocks(page, {"a": render_table(["x"], [["1|2\n3"]])})
    assert filled == "before\n<!-- begin a -->\n\n| x |\n| --- |\n| 1\\|2 3 |\n\n<!-- end a -->\nafter\n"
    with pytest.raises(ValueError, match="begin b"):
        fill_blocks(page, {"b": ""})


def list_fields(schema):
    for name, inner in schema.get("items", schema).get("properties", {}).items():
        yield name, inner
        yield from list_fields(inner)


def test_the_api_page_has_every_field_with_its_description():
    page = (ROOT / "docs/reference/api.md").read_text(encoding="utf-8")
    for definition in read_definitions():
        parts = definition["versions"][0]["schema"]["openAPIV3Schema"]["properties"]
        for name, field in (*list_fields(parts["spec"]), *list_fields(parts["status"])):
            assert f"{name}` |" in page or f"### spec.{name}\n" in page, name
            assert field.get("description"), f"{name} needs a description in crds/"
            assert field["description"].strip() in page, name


def test_every_chart_value_has_a_comment_above_it():
    assert [name for name, *_, description in chart.list_values() if not description] == []


def test_the_catalogue_has_the_conditions_of_the_source():
    assert {kind for kind, _ in ENTRIES} == read_vocabulary().conditions, "correct tools/reference/conditions.yaml"


def test_the_catalogue_has_each_reason_and_event_as_the_source_uses_it():
    source = read_vocabulary()
    assert sorted(source.reasons - REASONS) == [], "add these to tools/reference/conditions.yaml"
    assert sorted(source.events - EVENTS) == [], "add these to tools/reference/conditions.yaml"


def test_the_catalogue_has_every_word_of_the_source_and_no_other():
    listed = {word for kind, _, reason in REASONS for word in (kind, reason)} | {reason for reason, _ in EVENTS}
    of_turns = {event[0] for reason in REASONS if (event := conditions.find_event(*reason))}
    of_turns.add(conditions.find_event("SnapshotsExist", False, "")[0])
    words = read_vocabulary().words
    assert sorted(words - listed - of_turns - set(CATALOGUE["foreign"])) == [], "add these to conditions.yaml"
    assert sorted(listed - words) == CATALOGUE["computed"], "the operator does not write the others"


def test_each_resource_names_its_conditions_for_kubectl_explain():
    for definition in read_definitions():
        status = definition["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"]
        named = set(re.findall(r"\w+", status["properties"]["conditions"]["description"]))
        assert sorted(set(CATALOGUE["conditions"][definition["names"]["kind"]]) - named) == []


def test_every_metric_has_a_meaning_and_a_normal_value():
    normal = {name for name, value in metrics.read_normal_values().items() if value != ""}
    assert normal == set(read_metrics()), "correct tools/reference/metrics.yaml"
    assert [name for name, metric in read_metrics().items() if not metric.help] == []


def test_names_of_metrics_say_their_unit():
    endings = {"counter": "_total", "histogram": "_seconds", "gauge": ""}
    assert [name for name, metric in read_metrics().items() if not name.endswith(endings[metric.type])] == []


def test_the_design_has_every_request_of_the_log_protocol():
    page = (ROOT / "docs/design/log-protocol.md").read_text(encoding="utf-8")
    unnamed = {each.__name__ for each in get_args(Message) if f"`{each.__name__}`" not in page}
    assert unnamed == {"LogData", "Feed", "ImageData", "BlobData", "ImageList"}, "only data may be left out"


def exists(dotted):
    """Return whether a dotted name begins with a package or module, and that module mentions the rest."""
    for top in list_distributed():
        parts = dotted.split(".")
        while parts and (top / parts[0]).is_dir():
            top /= parts.pop(0)  # noqa: PLW2901
        module = top / f"{parts[0]}.py" if parts else None
        if module is None or (module.exists() and all(part in module.read_text() for part in parts[1:])):
            return True
    return False


def test_modules_that_the_design_names_exist():
    packages = {marker.parent.name for top in list_distributed() for marker in top.glob("*/__init__.py")}
    named = re.compile(rf"`((?:{'|'.join(packages)})(?:[./]\w+)+)`")
    pages = [*(ROOT / "docs/design").rglob("*.md"), *(ROOT / "docs/develop").glob("*.md")]
    found = {
        (page.name, name) for page in pages if page.name != "layout.md" for name in named.findall(page.read_text())
    }
    paths = {each for each in found if (ROOT / each[1]).exists() or re.search(r"\.(py|c|h|md|json|db)$", each[1])}
    assert sorted(each for each in found - paths if not exists(each[1].replace("/", "."))) == []
