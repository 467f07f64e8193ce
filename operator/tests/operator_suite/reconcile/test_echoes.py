"""Which events of an object call for a pass."""

from typing import Any

import pytest
from borealis_operator.handlers.echoes import is_echo

MODIFIED = {"type": "MODIFIED"}
READY = {"type": "Ready", "status": "False", "reason": "Creating", "message": "one step"}
BEFORE = {"metadata": {"resourceVersion": "1"}, "spec": {"readers": 1}, "status": {"conditions": [READY]}}
REWORDED = {
    **BEFORE,
    "metadata": {"resourceVersion": "2", "managedFields": [{"time": "later"}]},
    "status": {"conditions": [{**READY, "message": "the next step"}]},
}
NEWS = {
    "spec": {"spec": {"readers": 2}},
    "annotation": {"metadata": {"annotations": {"a": "b"}}},
    "deletion": {"metadata": {"deletionTimestamp": "now"}},
    "status": {"status": {"conditions": [READY], "epoch": 2}},
    "reason": {"status": {"conditions": [{**READY, "reason": "Other"}]}},
}


@pytest.fixture
def memo() -> dict[str, Any]:
    memo: dict[str, Any] = {}
    assert not is_echo(MODIFIED, memo, BEFORE)
    return memo


def test_other_words_are_an_echo(memo: dict[str, Any]) -> None:
    assert is_echo(MODIFIED, memo, REWORDED)


@pytest.mark.parametrize("news", NEWS)
def test_any_other_change_is_news(memo: dict[str, Any], news: str) -> None:
    assert not is_echo(MODIFIED, memo, {**REWORDED, **NEWS[news]})


@pytest.mark.parametrize("kind", ["DELETED", None], ids=["the end", "a new list"])
def test_any_other_event_is_news(memo: dict[str, Any], kind: str | None) -> None:
    assert not is_echo({"type": kind}, memo, BEFORE)
