"""What an administrator of MySQL expects, on a volume that was created with parameters of its own."""

import asyncio
import json
from dataclasses import replace

import pytest
import pytest_asyncio
from borealis_engine.contract import names
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import Role
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.vault import run_vault

from .test_agent_mysql import SPEC, Pods, until_rows

pytestmark = [pytest.mark.engine("mysql"), pytest.mark.asyncio(loop_scope="module")]
CREATED = {"lower_case_table_names": "1", "innodb_ft_min_token_size": "2", "innodb_ft_enable_stopword": "off"}
CONSTANTS = {ENV_CONSTANTS: json.dumps({"engines.mysql.sql.keyless.POLL_S": 0.2, "engines.mysql.sql.keyless.REST": 1})}
SEARCH = "select id from NOTES where match (s) against ('it')"  # a stopword of two letters
EVENTS = """
    select event_schema, event_name, status, definer, character_set_client, collation_connection, database_collation,
    sql_mode, time_zone, event_definition, starts, on_completion, event_comment from information_schema.events
    order by 1, 2
"""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def pods(shared_folder):
    """Return a writer with the parameters of CREATED, and a reader that has never seen them."""
    nodes = StorageNodes(shared_folder, lease_s=6.0)
    nodes.config = replace(nodes.config, replay_target=0.2)
    writer = Agent(nodes, shared_folder, 0)
    reader = Agent(nodes, shared_folder, 1)
    maker = Agent(nodes, shared_folder, 2, program="materializer")
    async with nodes:
        try:
            await start_with_a_mistake(writer)
            assert await writer.put(names.SETTINGS, Settings(parameters=CREATED).to_json()) == 202
            await writer.lead(SPEC)
            await reader.start(CONSTANTS)
            yield Pods(writer, reader, maker, CONSTANTS)
        finally:
            await asyncio.gather(*(agent.kill() for agent in (writer, reader, maker)))


async def start_with_a_mistake(writer):
    """A wrong value must create no database, because it could not be corrected afterwards."""
    settings = Settings(parameters={"lower_case_table_names": "yes"})
    await writer.start(CONSTANTS | {names.ENV_SETTINGS: settings.to_json()})
    await writer.until(lambda status: status.role is Role.STARTING)
    assert await writer.post(names.PROMOTE) == 202
    await writer.until(lambda status: "spec.parameters.lower_case_table_names: it must be 0 or 1" in status.message)


async def tune(agent, **parameters):
    assert await agent.put(names.SETTINGS, Settings(parameters=parameters).to_json()) == 200
    return await agent.status()


async def test_vault_issues_rotates_and_revokes_logins(pods, dialect):
    writer = pods.writer
    await ask(writer, SPEC, "create user fixed identified by 'first'", "grant select on app.* to fixed")
    async with await writer.connect(SPEC) as client:
        [(address,)] = await (await client.execute("select concat(@@bind_address, ':', @@port)")).fetchall()
    with run_vault() as vault:
        database = vault.root.secrets.database
        vault.root.sys.enable_secrets_engine("database")
        database.configure(
            "main", "mysql-database-plugin", allowed_roles="*", username="app", password=SPEC.master_password,
            connection_url=f"{{{{username}}}}:{{{{password}}}}@tcp({address})/",
        )  # fmt: skip
        creation = "create user '{{name}}' identified by '{{password}}'; grant select, insert on *.* to '{{name}}'"
        database.create_role("web", "main", [creation])
        issued = database.generate_credentials("web")
        web = replace(SPEC, master_username=issued["data"]["username"], master_password=issued["data"]["password"])
        assert await ask(writer, web, "select 1") == [(1,)]
        vault.root.sys.revoke_lease(issued["lease_id"])
        await until_rows(writer, "select user from mysql.user where user like 'v-%'", [])
        database.create_static_role("fixed", "main", "fixed", ["set password for '{{name}}' = '{{password}}'"])
        rotated = database.get_static_credentials("fixed")["data"]["password"]
    await pods.follows()
    assert await ask(pods.reader, replace(SPEC, master_username="fixed", master_password=rotated), "select 1") == [(1,)]
    with pytest.raises(dialect.error, match="Access denied"):
        await pods.reader.connect(web)


async def test_tables_without_a_key_are_named(pods):
    writer = pods.writer
    await tune(writer, sql_generate_invisible_primary_key="ON")
    await ask(writer, SPEC, "create table Generated_Key (i int)", "create table parted (i int) partition by hash (i)")
    await writer.until(lambda status: status.keyless == ("app.parted",))
    await tune(writer)
    await ask(writer, SPEC, "create table bare select 1 i", "create table as_good (i int not null unique)")
    await writer.until(lambda status: status.keyless == ("app.bare", "app.parted"))
    await ask(writer, SPEC, "alter table BARE add id serial", "alter table GENERATED_KEY add primary key (i)")
    await ask(writer, SPEC, "drop table parted")
    await writer.until(lambda status: not status.keyless)


async def test_the_parameters_of_the_creation_hold_for_every_server_and_cannot_change(pods, dialect):
    writer = pods.writer
    reader = pods.reader
    maker = pods.maker
    first_image = (await writer.status()).attached_lsn
    await maker.start({names.ENV_HASTY_IMAGES: "true"})
    await ask(
        writer, SPEC, "create table Notes (id int key, s text, fulltext (s))", "insert into notes values (1, 'it')"
    )
    await maker.make_image(writer, SPEC)
    await maker.kill()
    await ask(writer, SPEC, "set innodb_ft_enable_stopword = off", "insert into NOTES values (2, 'it is')")
    with pytest.raises(dialect.error, match="temporary table"):
        await ask(writer, SPEC, "create temporary table Stage (i int)", "create table kept like STAGE")
    status = await tune(writer, **CREATED | {"lower_case_table_names": "0", "ngram_token_size": "99"})
    assert (set(status.refused), status.pending_restart) == ({"lower_case_table_names", "ngram_token_size"}, ())
    assert "was created with 1" in status.refused["lower_case_table_names"]
    assert (await tune(writer, **CREATED)).refused == {}
    await pods.follows()
    assert await ask(reader, SPEC, SEARCH) == await ask(writer, SPEC, SEARCH) == [(1,), (2,)]
    await reader.kill()
    await reader.start(CONSTANTS)
    assert (await reader.ready(Role.READER)).attached_lsn > first_image
    await ask(writer, SPEC, "alter table notes force")  # each server builds the index again
    await pods.follows()
    assert await ask(reader, SPEC, SEARCH) == [(1,), (2,)]
    assert await ask(reader, SPEC, "select @@binlog_row_event_max_size") == [(2 << 20,)]


async def test_a_failover_changes_no_event(pods):
    writer = pods.writer
    reader = pods.reader
    often = "on schedule every 1 second do"
    await ask(
        writer, SPEC, "create table ticks (s char(9) key)", "create database closed", "create database `表`",
        f"create event closed.waits {often} do 0", "use `表`", "set names latin1 collate latin1_german1_ci",
        "set sql_mode = 'ANSI', time_zone = '+05:00'",
        f'create event "caf\udce9" {often} replace into app.ticks values (\'caf\udce9\')',  # the byte of é in latin1
    )  # fmt: skip
    await ask(writer, SPEC, f"create event rests {often.replace('do', 'disable do')} do 0")
    await ask(writer, SPEC, "alter database closed read only = 1")
    await until_rows(writer, "select name from mysql.borealis_events order by 1", [("café",), ("waits",)])
    before = await ask(writer, SPEC, EVENTS)
    await pods.follows()
    await writer.kill()
    await reader.take_over()
    await reader.ready(Role.WRITER)
    await ask(reader, SPEC, "delete from ticks")
    await until_rows(reader, "select s from ticks", [("café",)])
    await ask(reader, SPEC, "alter database closed read only = 0")
    await until_rows(reader, EVENTS, before)
    assert "able scheduled event" not in reader.log()
