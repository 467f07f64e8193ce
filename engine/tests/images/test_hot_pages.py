"""The list of hot pages: how it is read, and when a writer replaces it."""

import asyncio

import pytest
from borealis_engine.instance.cache.fetching import hot_pages
from borealis_engine.instance.cache.fetching.hot_pages import parse_hot_pages, renew_hot_pages


def test_a_list_names_groups_of_eight_pages_and_what_is_malformed_is_left_out() -> None:
    groups = "01".rjust(128, "0")
    last = "1".ljust(128, "0")
    text = f"base/5/16384 0 {groups};base/5/7_fsm.3 127 {last};../5/7 0 {groups};base/5/8 x {groups};base/5/9 1 011"
    assert list(parse_hot_pages(text)) == [("base/5/16384", 0, 0xFF), ("base/5/7_fsm.3", 127, 0xFF << 1016)]
    assert list(parse_hot_pages("")) == []
    assert list(parse_hot_pages(f"base/5/7 {1 << 64} {groups};base/5/7 {'9' * 5000} {groups}")) == []


@pytest.mark.parametrize("known", ["", "pages of the last writer"])
async def test_a_new_writer_does_not_soon_replace_what_the_last_one_knew(
    monkeypatch: pytest.MonkeyPatch, known: str
) -> None:
    told = list[str]()

    async def recall(volume: object) -> str:
        return known

    async def remember(volume: object, pages: str) -> None:
        told.append(pages)

    async def list_pages() -> str:
        return "few pages"

    for name, value in {"recall_hot_pages": recall, "remember_hot_pages": remember, "FIRST_S": 0.01}.items():
        monkeypatch.setattr(hot_pages, name, value)
    keeping = asyncio.create_task(renew_hot_pages(list_pages, volume=None))
    await asyncio.sleep(0.2)
    assert not keeping.done()
    keeping.cancel()
    assert bool(told) is not bool(known)
