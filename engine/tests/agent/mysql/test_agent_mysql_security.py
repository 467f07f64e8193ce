"""The plugin under real agents: logins by token, a refusal, and the audit log through a failover."""

import asyncio
import json
import ssl

import pymysql
import pytest
from borealis_engine.contract import names
from borealis_engine.contract.audit import AuditRules, LogExport
from borealis_engine.contract.logins import IdentityKind, LoginPolicy, RoleMapping
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import DatabaseSpec, Role
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import DEADLINE_S, POLL_S, Agent, ask
from borealis_engine.testing.authority import SERVER
from borealis_engine.testing.tokens import AUDIENCE, SigningKey

pytestmark = pytest.mark.engine("mysql")
SPEC = DatabaseSpec(master_username="app", master_password="s3cret", database_name="app", digest="d")
WEB = RoleMapping(role="web", kind=IdentityKind.SERVICE_ACCOUNT, name="default/web")
NUMBERING = "alter table t add id int auto_increment primary key"


async def run_as_web(agent, token, statement="do 0"):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname = False
    tls.verify_mode = ssl.CERT_NONE

    def run():
        with pymysql.connect(host=agent.address, user="web", password=token, database="app", ssl=tls) as connection:
            connection.query(statement)

    await asyncio.to_thread(run)


async def read_records(agent, last):
    """Return the records that an agent has printed, once it has printed the statement `last`."""
    while f'"statement":"{last}"' not in agent.log():  # noqa: ASYNC110
        await asyncio.sleep(POLL_S)
    return [json.loads(line) for line in agent.log().splitlines() if '"log":"audit"' in line]


async def test_tokens_refusals_and_records_go_through_a_failover(folder):
    nodes = StorageNodes(folder, lease_s=3.0)
    key = SigningKey()
    policy = LoginPolicy(token_roles=("web",), mappings=(WEB,), audience=AUDIENCE, kubernetes=key.as_kubernetes)
    first, second = agents = Agent(nodes, folder, 0), Agent(nodes, folder, 1)
    async with nodes, asyncio.timeout(3 * DEADLINE_S):
        variables = {
            names.ENV_SERVER_TLS_DIR: str(nodes.certificates[SERVER]),
            names.ENV_SETTINGS: Settings(logins=policy).to_json(),
            names.ENV_LOG_EXPORT: LogExport(audit=AuditRules(retention_days=1)).to_json(),
        }
        try:
            await asyncio.gather(*(agent.start(variables) for agent in agents))
            await first.lead(SPEC)
            await first.until(lambda status: "CREATE USER 'web'@'%'" in "".join(status.login_faults.values()))
            await ask(
                first, SPEC, "create user web identified with AWSAuthenticationPlugin as 'RDS'",
                "grant all on app.* to web", "create table t select 1 i union select 2",
                "create trigger kept after delete on t for each row do 0",
            )  # fmt: skip
            with pytest.raises(pymysql.MySQLError, match="other AUTO_INCREMENT numbers"):
                await run_as_web(first, key.sign(), NUMBERING)
            end = (await first.status()).durable_lsn
            await second.until(lambda status: status.role is Role.READER and status.ready and status.replay_lsn >= end)
            await run_as_web(second, key.sign())
            with pytest.raises(pymysql.MySQLError, match="Access denied"):
                await run_as_web(second, key.sign(age=901))
            before = await read_records(first, NUMBERING)
            await first.kill()
            await second.take_over()
            await run_as_web(second, key.sign(), "drop table t")
            after = await read_records(second, "drop table t")
        finally:
            await asyncio.gather(*(agent.kill() for agent in agents))
    assert {"app", "borealis agent", "serviceAccount:default/web"} == {
        each["identity"] for each in before if each["statement"]
    }
    users = [each for each in after if each["role"] in ("app", "web") and each["kind"] != "logout"]
    assert [(each["kind"], each["identity"]) for each in users] == [
        ("login", "serviceAccount:default/web"), ("login_failed", ""), ("login", "serviceAccount:default/web"),
        ("statement", "serviceAccount:default/web"),
    ]  # fmt: skip
    assert "expired" in users[1]["message"]
    assert "s3cret" not in first.log() + second.log()
