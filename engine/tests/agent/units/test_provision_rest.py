"""The master user is checked after each growth of the log, and seldom without one."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest
from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.instance.agent.writer import provision
from borealis_engine.instance.agent.writer.provision import Provision
from borealis_engine.service.host.errors import SpecInvalid, StatementFailed

SPEC = DatabaseSpec(master_username="app", master_password="secret", database_name="", digest="d")


class Rounds:
    """A provisioner whose log has the given ends, one in each round. It notes the rounds with a check."""

    def __init__(self, ends: list[int], failing: int) -> None:
        self.round = -1
        self.checked = list[int]()
        self.over = asyncio.Event()
        self._ends = ends
        self._failing = failing

    def find_end(self) -> int:
        self.round += 1
        if self.round == len(self._ends) - 1:
            self.over.set()
        return self._ends[min(self.round, len(self._ends) - 1)]

    async def keep_master(self, spec: DatabaseSpec) -> None:
        self.checked.append(self.round)
        if self.round == self._failing:
            raise StatementFailed("no answer")

    async def apply_spec(self, spec: DatabaseSpec) -> None:
        """The spec needs no change."""

    async def ensure_extensions(self, spec: DatabaseSpec) -> Mapping[str, str]:
        return {}

    async def watch_collations(self, spec: DatabaseSpec, report: object) -> None:
        """No collation has changed."""

    async def watch_keyless(self, report: object) -> None:
        """Every table has a key."""


@pytest.mark.parametrize(
    ("idle_s", "failing", "checked"),
    [(1e6, -1, [0, 1, 4, 5]), (1e6, 5, [0, 1, 4, 5, 6, 7]), (0.0, -1, list(range(9)))],
    ids=["twice for each end", "again after a failure", "anyway after a while"],
)
async def test_which_rounds_check(
    monkeypatch: pytest.MonkeyPatch, idle_s: float, failing: int, checked: list[int]
) -> None:
    monkeypatch.setattr(provision, "EVERY_S", 0.0)
    monkeypatch.setattr(provision, "IDLE_S", idle_s)
    rounds = Rounds([1] * 4 + [2] * 5, failing)
    kept = Provision(lambda: None, rounds.find_end)
    await kept.apply(cast(Any, rounds), SPEC, lambda: True)
    await asyncio.wait_for(rounds.over.wait(), 20.0)
    kept.end()
    assert rounds.checked[: len(checked) + (idle_s > 0)] == checked


async def test_the_previous_specification_is_applied_again_after_a_rejected_one() -> None:
    server = AsyncMock(**{"apply_spec.side_effect": [None, SpecInvalid("rejected"), None]})
    kept = Provision(lambda: None, lambda: 0)
    await kept.apply(server, SPEC, lambda: True)
    with pytest.raises(SpecInvalid):
        await kept.apply(server, replace(SPEC, digest="rejected"), lambda: True)
    await kept.apply(server, SPEC, lambda: True)
    assert (server.apply_spec.await_count, kept.fault, kept.digest) == (3, "", SPEC.digest)
    kept.end()
