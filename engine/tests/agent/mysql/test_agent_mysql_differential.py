"""With default settings, a generated statement has stock MySQL's outcome on all instances, or a listed refusal.

STATEMENT_SEED is the first seed. With STATEMENT_MINUTES, the test continues with later seeds for that long.
"""

import asyncio
import os
import sys
import time
from collections import Counter
from itertools import chain, count, islice
from urllib.parse import urlsplit

import pytest
from borealis_engine.contract.status import Role
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent

from tests.mysql_examples import REFUSED
from tests.stock_mysql import ask, stock_source

from ..sources import SPEC, writing
from .cascading_statements import generate_cascades
from .keyless_statements import generate_keyless
from .outcomes import connect, list_tables, read_database, read_rows, run
from .varied_statements import VariedGenerator

pytestmark = [pytest.mark.engine("mysql"), pytest.mark.usefixtures("hurried"), pytest.mark.long, pytest.mark.core]
FIRST_SEED = int(os.environ.get("STATEMENT_SEED", "0"))
MINUTES = float(os.environ.get("STATEMENT_MINUTES", "0"))
WITHOUT_ORACLE = {("9.7.4", 0)}  # with this seed, the stock server crashes in ALTER TABLE of a partitioned table
SEEDS_PER_WRITER = 3
BATCHES = 4  # of one seed; each has its own session, and ends with a comparison of the databases
GROUPS = 40  # of one batch
SESSION = "set timestamp = 1700000000.5, innodb_lock_wait_timeout = 1, lock_wait_timeout = 1"
REASONS = (  # docs/guides/mysql.md lists them under "Refused statements"
    "could give the rows other AUTO_INCREMENT numbers", "in another time zone than the session", "with other stopwords",
    "would not get the character set of the temporary table", "would get another definition of the table",
    "with another setting of", "could wait forever for the row locks", "would ignore old_alter_table",
    "another name, comment or type of the routine", "would misread a name",
)  # fmt: skip


class Trial:
    """The statements of one seed, in a database of their own."""

    def __init__(self, seed, stock, tally, generator=VariedGenerator):
        self._database = f"seed{seed}"
        self._groups = iter(generator(seed))
        self._stock = urlsplit(stock)
        self._tally = tally
        self._script = []

    def run_outside(self, writer, verb):
        self._run_on_both(writer, [f"{verb} database {self._database}"], None)

    def run_batch(self, writer):
        self._run_on_both(writer, chain.from_iterable(islice(self._groups, GROUPS)), self._database)

    def use_defaults(self, writer):
        """Insert a row of defaults into each table, since SHOW CREATE TABLE does not print them exactly."""
        with self._connect(None, self._database) as stock:
            tables = list_tables(stock)
        statements = ["set sql_mode = 'ALLOW_INVALID_DATES', innodb_strict_mode = off"]
        statements += (f"alter table {table} auto_increment = 1000" for table in tables)
        statements += (f"insert ignore into {table} () values ()" for table in tables)
        self._run_on_both(writer, statements, self._database)

    def compare(self, *instances):
        with self._connect(None, self._database) as stock:
            expected = read_database(stock)
        for instance in instances:
            with self._connect(instance, self._database) as session:
                found = read_database(session)
            for part in sorted(found.keys() | expected.keys()):
                assert found.get(part) == expected.get(part), self.describe(f"{part} on instance {instance.number}")

    def describe(self, finding):
        sys.stdout.writelines(f"{line}\n" for line in self._script)
        return f"{self._database}: {finding}"

    def _run_on_both(self, writer, statements, database):
        with self._connect(None, database) as stock, self._connect(writer, database) as session:
            for statement in (SESSION, *statements):
                found = run(session, statement)
                self._script.append(f"{statement}; -- {found.error}")
                if found.error == REFUSED and any(reason in found.warnings[-1] for reason in REASONS):
                    self._tally["refused"] += 1
                    if "with another setting of" in found.warnings[-1]:
                        skip_used_ids(stock, session)
                    continue
                assert found == run(stock, statement), self.describe(statement)
                self._tally["failed on both" if found.error else "succeeded"] += 1

    def _connect(self, instance, database):
        if instance is None:
            stock = self._stock
            login = {"host": stock.hostname, "port": stock.port, "user": stock.username, "password": stock.password}
        else:
            login = {"host": instance.address, "user": SPEC.master_username, "password": SPEC.master_password}
        return connect(**login, database=database)


def skip_used_ids(stock, session):
    """Advance the stock server after a refusal in a trigger. Any error there leaves the statement's IDs used."""
    counters = "select table_name, auto_increment from information_schema.tables where table_schema = database()"
    for each in (stock, session):
        read_rows(each, "set information_schema_stats_expiry = 0")
    known = dict(read_rows(stock, counters))
    for table, counter in read_rows(session, counters):
        if int(counter or 0) > int(known[table] or 0):
            read_rows(session, "commit")
            read_rows(stock, f"alter table `{table.decode()}` auto_increment = {int(counter)}")
    [(last,)] = read_rows(session, "select last_insert_id()")
    read_rows(stock, f"do last_insert_id({int(last)})")


async def compare_instances(trial, writer, reader):
    end = await writer.ready(Role.WRITER)
    status = await reader.until(lambda it: it.replay_error or (it.ready and it.replay_lsn >= end.durable_lsn))
    assert not status.replay_error, trial.describe(status.replay_error)
    await asyncio.to_thread(trial.compare, writer, reader)
    assert not status.differing, trial.describe(f"a false alarm about {status.differing}")


@pytest.fixture
def stock(mysql_binaries):
    with stock_source(mysql_binaries) as uri:
        ask(uri, "set global sync_binlog = 0, global innodb_flush_log_at_trx_commit = 0")
        yield uri


async def test_the_writer_its_reader_and_the_next_writer_answer_as_stock_mysql(folder, stock, mysql_binaries):
    end = time.monotonic() + 60 * MINUTES
    seeds = (seed for seed in count(FIRST_SEED) if (mysql_binaries.version, seed) not in WITHOUT_ORACLE)
    tally = Counter()
    async with writing(StorageNodes(folder, cluster="shop", lease_s=6.0)) as first:
        writer = first
        reader = Agent(first.nodes, folder, 2)
        maker = Agent(first.nodes, folder, 1, program="materializer")
        try:
            await asyncio.gather(reader.start(), maker.start())
            while not tally or time.monotonic() < end:
                trials = [Trial(seed, stock, tally) for seed in islice(seeds, SEEDS_PER_WRITER)]
                for trial in trials:
                    await asyncio.to_thread(trial.run_outside, writer, "create")
                    for _ in range(BATCHES):
                        await asyncio.to_thread(trial.run_batch, writer)
                        await compare_instances(trial, writer, reader)
                await writer.kill()
                writer, reader = reader, writer
                await asyncio.gather(writer.take_over(), reader.start())
                for trial in trials:
                    await asyncio.to_thread(trial.use_defaults, writer)
                    await compare_instances(trial, writer, reader)
                    await asyncio.to_thread(trial.run_outside, writer, "drop")
        finally:
            await asyncio.gather(writer.kill(), reader.kill(), maker.kill())
    sys.stdout.write(f"seeds {FIRST_SEED} to {next(seeds) - 1}: {dict(tally)}\n")
    assert tally["succeeded"] > max(tally["failed on both"], 10 * tally["refused"]) > 0


@pytest.mark.parametrize(
    ("generator", "seeds"), [(generate_cascades, 8), (generate_keyless, 1)], ids=["cascades", "keyless"]
)
async def test_a_reader_changes_the_same_rows_as_stock_mysql(folder, stock, generator, seeds):
    tally = Counter()
    async with writing(StorageNodes(folder, cluster="shop", lease_s=6.0)) as writer:
        reader = Agent(writer.nodes, folder, 1)
        try:
            await reader.start()
            for seed in range(FIRST_SEED, FIRST_SEED + seeds + int(MINUTES)):
                trial = Trial(seed, stock, tally, generator)
                await asyncio.to_thread(trial.run_outside, writer, "create")
                await asyncio.to_thread(trial.run_batch, writer)
                await compare_instances(trial, writer, reader)
        finally:
            await reader.kill()
    assert tally["succeeded"] > 2 * tally["failed on both"] > tally["refused"] == 0
