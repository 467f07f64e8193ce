"""A master password that another region may have replaced is compared by writer and reader, and never set."""

from dataclasses import replace
from pathlib import Path

import pytest
from borealis_engine.contract.status import DatabaseSpec, PasswordCheck, Role
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask

pytestmark = [pytest.mark.postgres, pytest.mark.long]
SPEC = DatabaseSpec(master_username="app", master_password="a password", database_name="app", digest="d")
UNUSUAL = "gr\u00fcn\u00a0" * 20  # longer than a hash, and changed by normalization


async def compare(agent: Agent, password: str) -> bool | None:
    assert await agent.apply(replace(SPEC, master_password=password, digest=password, inherited=True)) == 200
    results = [PasswordCheck(digest=password, matches=matches) for matches in (True, False)]
    return (await agent.until(lambda status: status.password in results)).password.matches


async def test_an_inherited_password_is_compared_and_never_set(folder: Path) -> None:
    async with StorageNodes(folder) as nodes:
        writer, reader = (Agent(nodes, folder, number) for number in range(2))
        try:
            await writer.start()
            await writer.lead(SPEC)
            await reader.start()
            end = (await writer.status()).durable_lsn
            await reader.until(lambda status: status.ready and status.role is Role.READER and status.replay_lsn >= end)
            for agent in (writer, reader):
                assert await compare(agent, "a retired one") is False
                assert await ask(agent, SPEC, "select 1") == [(1,)]
                assert await compare(agent, SPEC.master_password) is True
            assert await writer.apply(replace(SPEC, master_password=UNUSUAL, digest="unusual")) == 200
            assert (await writer.status()).password == PasswordCheck()
            await reader.until(lambda status: status.password == PasswordCheck())  # only a secondary keeps checking
            assert await compare(writer, UNUSUAL) is True
        finally:
            for agent in (writer, reader):
                await agent.kill()
