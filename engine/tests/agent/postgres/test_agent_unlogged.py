"""Unlogged relations work on every new writer, also if no checkpoint has followed their creation."""

from pathlib import Path

import pytest
from borealis_engine.contract.status import Role
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask, read_clock
from borealis_engine.testing.clones import RestoredNodes

from ..sources import SPEC, Backup, running, writing

pytestmark = [pytest.mark.postgres, pytest.mark.engine("postgresql"), pytest.mark.slow, pytest.mark.long]
# Each statement that writes the init fork of a sequence, and each kind of index that has one
CREATE = """
    create schema {0};
    set search_path = {0};
    create unlogged sequence plain start 5;
    create unlogged table serials (id serial primary key, span int4range, tags int[]);
    create index on serials using hash (id);
    create index on serials using brin (id);
    create index on serials using gist (span);
    create index on serials using spgist (span);
    create index on serials using gin (tags);
    create unlogged table truncated (id int generated always as identity (start 10));
    truncate truncated restart identity;
    create unlogged sequence restarted;
    alter sequence restarted restart 20;
    create table converted (id int generated always as identity (start 30));
    alter table converted set unlogged
"""
USE = """
    with a as (insert into serials values (default, '[1,2]', '{1}') returning id),
        b as (insert into truncated default values returning id),
        c as (insert into converted default values returning id)
    select nextval('plain'), a.id, b.id, nextval('restarted'), c.id from a, b, c
"""
FIRST_VALUES = [(5, 1, 10, 20, 30)]


async def create(writer: Agent, schema: str) -> None:
    await ask(writer, SPEC, CREATE.format(schema))


async def use(writer: Agent, schema: str):
    return await ask(writer, SPEC, f"set search_path = {schema}", USE)


async def test_after_a_failover_and_a_backtrack(folder: Path) -> None:
    async with writing(StorageNodes(folder, lease_s=3.0)) as writer:
        reader = Agent(writer.nodes, folder, 1)
        try:
            await reader.start()
            await reader.ready(Role.READER)
            await create(writer, "failed_over")
            await writer.kill()
            await reader.take_over()
            await reader.ready(Role.WRITER)
            assert await use(reader, "failed_over") == FIRST_VALUES

            await create(reader, "backtracked")
            moment = await read_clock(reader, SPEC)
            await ask(reader, SPEC, "drop schema backtracked cascade")
            await reader.backtrack("back", moment)
            assert await use(reader, "backtracked") == FIRST_VALUES
        finally:
            await reader.kill()


async def test_after_a_stop_and_a_restore_from_a_page_image_and_later_wal(folder: Path) -> None:
    async with writing(StorageNodes(folder, lease_s=3.0)) as writer:
        backup = Backup(writer.nodes, folder)
        try:
            await backup.start(hasty=True)
            await create(writer, "in_image")
            await backup.maker.make_image(writer, SPEC)
            await backup.start()
            await create(writer, "in_wal")
            await backup.reaches_now()
        finally:
            await backup.maker.kill()
        await writer.kill()
        await writer.start()
        await writer.ready(Role.READER)
        await writer.take_over()
        await writer.ready(Role.WRITER)
        assert [await use(writer, "in_image"), await use(writer, "in_wal")] == [FIRST_VALUES, FIRST_VALUES]

    async with running(RestoredNodes(folder / "restored", backup.place, "latest")) as restored:
        await restored.lead(SPEC)
        assert [await use(restored, "in_image"), await use(restored, "in_wal")] == [FIRST_VALUES, FIRST_VALUES]
