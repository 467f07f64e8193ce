"""Advisory locks leave enough of the lock table for new sessions and their work."""

import psycopg
import pytest
from borealis_engine.engines.postgres.sql.session import rows, session
from borealis_engine.engines.postgres.statistics.figures import read_figures

from .test_light_checkpoints import binaries, image, pytestmark, run, writer

__all__ = ["binaries", "image", "pytestmark", "writer"]
CALLS = """
    select format('select %s(%s)', proname, case pronargs when 1 then '0' else '0, 0' end)
    from pg_proc where proname ~ 'advisory.*_lock'
"""
PERCENT = """
    select 100 * count(*) / (600 * current_setting('max_locks_per_transaction')::int)
    from pg_locks where locktype = 'advisory'
"""


@pytest.mark.parametrize("jit_above_cost", [pytest.param(-1, marks=pytest.mark.long), 0])
async def test_advisory_locks_cannot_fill_the_lock_table(writer, jit_above_cost):
    address = writer.server.sql_address
    async with session(address) as holder:
        await holder.execute(f"set jit = on; set jit_above_cost = {jit_above_cost}")
        with pytest.raises(psycopg.errors.OutOfMemory):
            await holder.execute("select count(pg_advisory_lock(i)) from generate_series(1, 200000) i")
        assert await run(writer, "create role other", "create table public.t (i serial unique)", PERCENT) == 90
        async with session(address) as other:
            calls = await rows(other, CALLS)
            assert len(calls) == 16
            for (call,) in calls:
                with pytest.raises(psycopg.errors.OutOfMemory, match="too many advisory locks"):
                    await other.execute(call)
            await holder.execute("select pg_advisory_unlock_all()")
            released = "select from generate_series(1, 100000) i where pg_try_advisory_lock(i) <> pg_advisory_unlock(i)"
            assert await rows(other, released) == []


@pytest.mark.long
async def test_a_lock_that_sessions_share_takes_one_entry_for_two_of_them(writer):
    address = writer.server.sql_address
    shared = """
        select count(pg_advisory_lock_shared(i))
        from generate_series(1, 600 * current_setting('max_locks_per_transaction')::int * 7 / 10) i
    """
    async with session(address) as one, session(address) as two, session(address) as three:
        await one.execute(shared)
        await two.execute(shared)
        assert (await read_figures(one)).lock_table_ratio == pytest.approx(0.7, abs=0.01)
        with pytest.raises(psycopg.errors.OutOfMemory, match="too many advisory locks"):
            await three.execute(shared)
        assert (await read_figures(one)).lock_table_ratio == pytest.approx(0.9, abs=0.02)
