"""Real agents under a key in a real Vault, which stands still and then retires it. The test is the operator."""

import asyncio
import signal
from dataclasses import replace

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.encryption import KeyState
from borealis_engine.contract.status import DatabaseSpec, Role
from borealis_engine.instance.agent.failover.writer_endpoint import KEPT
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask
from borealis_engine.testing.vault import run_vault

pytestmark = [pytest.mark.postgres, pytest.mark.long]
SPEC = DatabaseSpec(master_username="owner", master_password="secret", database_name="app", digest="d1")


@pytest.fixture
def vault():
    with run_vault() as server:
        yield server


@pytest.fixture
async def agents(folder):
    nodes = StorageNodes(folder)
    nodes.config = replace(nodes.config, kms_key_id="vault://transit/shop")
    async with nodes:
        made = [Agent(nodes, folder, 0), Agent(nodes, folder, 1), Agent(nodes, folder, 2, program="materializer")]
        try:
            yield made
        finally:
            for agent in made:
                await agent.kill()


async def test_a_silent_kms_stops_nothing_and_a_retired_key_stops_all_until_it_is_back(vault, agents, folder):
    writer, reader, materializer = agents
    nodes = agents[0].nodes
    transit = vault.root.secrets.transit
    nodes.key_folder.mkdir()
    for name, value in vault.create_key("shop").items():
        (nodes.key_folder / name).write_text(value)
    variables = {names.ENV_KMS_SECRET_DIR: str(nodes.key_folder), names.ENV_KMS_CHECK_SECONDS: "1"}
    variables[names.ENV_KMS_GRACE_SECONDS] = "2"
    await asyncio.gather(*(agent.start(variables) for agent in agents))
    offer = (await reader.until(lambda status: status.key.offer)).key.offer
    await nodes.push(replace(nodes.config, key_ring=offer, revision=2), *range(6))
    for agent in agents:
        await agent.until(lambda status: status.key.offer)
        assert await agent.put(names.VOLUME, nodes.config.to_json()) == 200
    await writer.lead(SPEC)
    await ask(writer, SPEC, "create table kept (id int)")
    await reader.ready(Role.READER)
    await materializer.ready(Role.MATERIALIZER)

    vault.process.send_signal(signal.SIGSTOP)
    for agent in agents:
        await agent.until(lambda status: status.key.state is KeyState.UNREACHABLE and status.ready)
    await ask(writer, SPEC, "insert into kept values (1)")
    await writer.kill()
    await reader.take_over()
    await ask(reader, SPEC, "insert into kept values (2)")
    vault.process.send_signal(signal.SIGCONT)

    transit.rotate_key("shop")
    transit.update_key_configuration("shop", min_decryption_version=2)
    for agent in (reader, materializer):
        assert await agent.ended() == 1
        assert not agent.server_pids()
        assert {path.name for path in (folder / f"data-{agent.number}").rglob("*") if path.is_file()} <= {KEPT}
    await reader.start(variables)
    refused = await reader.until(lambda status: status.key.state is KeyState.REFUSED)
    assert refused.message.startswith("spec.kmsKeyId vault://transit/shop: Vault says")
    assert not reader.server_pids()

    transit.update_key_configuration("shop", min_decryption_version=1)
    rewrapped = (await reader.ready(Role.READER)).key.offer
    assert (rewrapped.version, rewrapped.key_ids) == ("v2", offer.key_ids)
    assert await ask(reader, SPEC, "select id from kept order by id") == [(1,), (2,)]
