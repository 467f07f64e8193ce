"""A global database of two local states, 80 ms apart. Each test begins with a primary and a secondary that follows."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from borealis_local.regions.database import GlobalDatabase, run_regions

pytestmark = [pytest.mark.cluster, pytest.mark.slow]


@pytest.fixture(scope="module")
def joined(scratch: Path) -> Iterator[GlobalDatabase]:
    with run_regions(scratch) as database:
        database.primary.local.ask("create table notes as select 'before the join' note")
        database.join()
        yield database


@pytest.fixture
def both(joined: GlobalDatabase, request: pytest.FixtureRequest) -> Iterator[GlobalDatabase]:
    """Yield the regions once they have settled. After a failure, name a copy of their logs."""
    failures = request.session.testsfailed
    joined.settle()
    yield joined
    if request.session.testsfailed > failures:
        print(joined.keep_logs())  # noqa: T201


def write_note(both: GlobalDatabase, note: str) -> None:
    """Commit a row on the primary, and wait until the secondary's reader has it."""
    both.primary.local.ask(f"insert into notes values ('{note}')")
    both.until(lambda: note in (both.secondary.peek("select note from notes") or ()), f"{note} does not arrive")


def test_a_secondary_follows_and_the_writer_moves_there_and_back(both: GlobalDatabase) -> None:
    eu, us = both.regions
    assert us.peek("select count(*) from notes where note = 'before the join'") == [1]
    write_note(both, "from eu")
    assert (us.condition("GlobalRole")["reason"], us.condition("Ready")["reason"]) == ("Secondary", "Secondary")
    assert us.peek("select 1", reader=False) is None
    both.switch_over()
    assert (us.place()["role"], eu.place()["role"]) == ("primary", "secondary")
    write_note(both, "from us")
    both.switch_over()
    write_note(both, "from eu again")
    assert {"from eu", "from us", "from eu again"} <= set(eu.local.ask("select note from notes"))
    assert [each.place().get("rebuilds", 0) for each in both.regions] == [0, 0]
