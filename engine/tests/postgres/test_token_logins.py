"""One real PostgreSQL takes every kind of token by LDAP, refuses the flawed ones, and changes its rules by reload."""

import asyncio
import json
import logging
import sys
from collections import Counter
from dataclasses import replace
from unittest.mock import Mock

import psycopg
import pytest
from borealis_engine.contract import logins
from borealis_engine.contract.logins import IdentityKind, LoginPolicy, OidcIssuer, RoleMapping
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.engines.postgres.engine import PostgresEngine
from borealis_engine.engines.postgres.hba import render_hba
from borealis_engine.engines.postgres.ldap import answer_ldap
from borealis_engine.engines.postgres.sql.database import apply_spec
from borealis_engine.engines.postgres.testing.writer import make_writer
from borealis_engine.instance.agent.settings.admission import ClientLogins
from borealis_engine.instance.agent.settings.kept_settings import NAME
from borealis_engine.instance.agent.settings.tuning import Tuning, parse_settings
from borealis_engine.instance.logins.attempts import LoginCounters, Refusal
from borealis_engine.instance.logins.checker import TokenChecker
from borealis_engine.testing import make_certificates
from borealis_engine.testing.authority import HOST, SERVER
from borealis_engine.testing.aws import REGION, run_aws_server
from borealis_engine.testing.tokens import AUDIENCE, SigningKey, make_rds_token, run_oidc_server
from borealis_engine.testing.waiting import eventually
from borealis_manage.operations.tokens import sign_for_sts

MASTER = DatabaseSpec(master_username="master", master_password="s3cret-word", database_name="", digest="d")
SECRET = "s" * 40
LOGGING = Settings(parameters={"log_connections": "on"})
WEB = RoleMapping(role="app", kind=IdentityKind.SERVICE_ACCOUNT, name="default/web")


class Database:
    """A writer with TLS, and the agent's part that tunes it."""

    def __init__(self, attach, folder):
        self.certificate = make_certificates(folder / "tls", cluster_uid="u")[SERVER]
        self.counters = LoginCounters()
        self.identities = {}
        self._attach = attach
        first = attach(1)
        self.setup = first.setup
        self.tuning = Tuning(first.engine, first.setup, LOGGING)
        self.tuning.logins = ClientLogins(first.engine, self.counters, Mock(note_identity=self.identities.__setitem__))

    async def start(self, configuration):
        self.replica = self._attach(1, configuration=configuration, server_tls=self.certificate)
        await self.replica.start()
        return self.replica

    async def enforce(self, policy):
        self.tuning.want(parse_settings(replace(LOGGING, logins=policy).to_json()))
        await self.tuning.apply(self.replica.server)

    def connect(self, user, password, sslmode="verify-full"):
        where = {"host": HOST, "hostaddr": self.setup.place.addresses[0], "sslrootcert": self.certificate / "ca.crt"}
        return psycopg.AsyncConnection.connect(
            user=user, password=password, dbname="postgres", sslmode=sslmode, autocommit=True, **where
        )

    async def log_in(self, user, password, sslmode="verify-full"):
        async with await self.connect(user, password, sslmode) as connection:
            assert await (await connection.execute("select current_user")).fetchone() == (user,)

    async def refuse(self, reason, user, password):
        before = Counter(self.counters.refused)
        with pytest.raises(psycopg.OperationalError, match=f'LDAP authentication failed for user "{user}"'):
            await self.log_in(user, password)
        assert self.counters.refused - before == {reason: 1}

    async def refuse_plaintext(self, user, password):
        before = self.counters.refused[Refusal.NO_TLS]
        with pytest.raises(psycopg.OperationalError, match=r"rejects connection .* no encryption"):
            await self.log_in(user, password, "disable")
        await eventually(lambda: self.counters.refused[Refusal.NO_TLS] == before + 1, seconds=60)


@pytest.fixture
async def database(attach, folder, volume):
    made = Database(attach, folder)
    if obstacle := attach(1).engine.find_token_blocker():
        pytest.skip(obstacle)
    server = (await made.tuning.start(made.start)).server
    await make_writer(server, volume, 2)
    await apply_spec(server.sql_address, MASTER)
    watching = asyncio.create_task(made.tuning.logins.watch_roles(server))
    yield made
    watching.cancel()
    await asyncio.gather(watching, return_exceptions=True)
    made.tuning.logins.close()


@pytest.fixture
def aws(monkeypatch):
    """Yield the URL of an STS that verifies signatures, and the ARN of the user whose key this process has."""
    with run_aws_server({"INITIAL_NO_AUTH_ACTION_COUNT": "3"}) as server:
        iam = server.client("iam")
        allowed = {"Effect": "Allow", "Action": "sts:*", "Resource": "*"}
        arn = iam.create_user(UserName="etl")["User"]["Arn"]
        policy = json.dumps({"Version": "2012-10-17", "Statement": [allowed]})
        iam.put_user_policy(UserName="etl", PolicyName="sts", PolicyDocument=policy)
        key = iam.create_access_key(UserName="etl")["AccessKey"]
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", key["AccessKeyId"])
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", key["SecretAccessKey"])
        yield server.url, arn


@pytest.mark.postgres
@pytest.mark.long
async def test_logins_by_identity(database, aws, monkeypatch, caplog):
    caplog.set_level(logging.INFO)
    key = SigningKey("RS256")
    sts_url, arn = aws
    process = database.replica.server.process
    async with run_oidc_server() as issuer:
        others = {IdentityKind.OIDC_USER: "ann", IdentityKind.AWS: arn, IdentityKind.ACCESS_KEY: "ONE"}
        policy = LoginPolicy(
            token_roles=("all", "app"),  # the first one is a keyword of pg_hba.conf
            mappings=(WEB, *(RoleMapping(role="app", kind=kind, name=name) for kind, name in others.items())),
            audience=AUDIENCE, kubernetes=key.as_kubernetes, oidc=OidcIssuer(url=issuer.url), sts_url=sts_url,
            hosts=(HOST,), access_keys={"ONE": SECRET},
        )  # fmt: skip
        await create_the_roles(database, policy)
        tokens = [
            key.sign(),
            issuer.key.sign(iss=issuer.url, sub="ann"),
            sign_for_sts(sts_url, REGION, AUDIENCE),
            make_rds_token("ONE", SECRET, HOST, "app"),
        ]
        await log_in_by_each_kind(database, tokens, arn, caplog)
        await refuse_each_flaw(database, key, sts_url, monkeypatch)
        await keep_the_event_loop_free(database, key, monkeypatch)
        await change_the_rules(database, policy, tokens)
    assert database.replica.server.process is process
    assert process.alive
    assert "token of serviceAccount:default/web refused (expired)" in caplog.text
    assert not [secret for secret in (SECRET, *(token[-30:] for token in tokens)) if secret in caplog.text]


async def create_the_roles(database, policy):
    """A mapped role that cannot log in is a fault. The master user is its member, and still gets in."""
    faults = lambda: database.tuning.logins.faults  # noqa: E731
    async with await database.connect("master", MASTER.master_password) as master:
        await master.execute("create role app password 'own-password'; grant app to master")
        await database.enforce(policy)
        await eventually(lambda: faults().get(logins.MAPPINGS_FIELD), seconds=60)
        assert faults()[logins.MAPPINGS_FIELD] == (
            'role all cannot log in: run CREATE ROLE "all" LOGIN; role app cannot log in: run ALTER ROLE "app" LOGIN'
        )
        await master.execute('alter role app login; create role "all" login')
    await database.enforce(policy)
    await eventually(lambda: not faults(), seconds=60)
    await database.log_in("master", MASTER.master_password, "disable")


async def log_in_by_each_kind(database, tokens, arn, caplog):
    """PostgreSQL logs each login by a name of its own, under which the audit log has the identity."""
    for token in tokens:
        await database.log_in("app", token)
    names = ["serviceAccount:default/web", "oidcUser:ann", f"awsArn:{arn}", "accessKeySecret:ONE"]
    assert list(database.identities.values()) == names
    assert sorted(database.counters.accepted.values()) == [1, 1, 1, 1]
    await eventually(
        lambda: all(f'identity="{ticket}" method=ldap' in caplog.text for ticket in database.identities), seconds=60
    )


async def refuse_each_flaw(database, key, sts_url, monkeypatch):
    await database.refuse(Refusal.EXPIRED, "app", key.sign(age=901))
    await database.refuse(Refusal.LONG_LIVED, "app", key.sign(lifetime=3600))
    await database.refuse(Refusal.WRONG_AUDIENCE, "app", key.sign(aud="vault"))
    await database.refuse(Refusal.WRONG_CLUSTER, "app", key.sign(aud=f"{AUDIENCE}-2"))
    await database.refuse(Refusal.WRONG_CLUSTER, "app", sign_for_sts(sts_url, REGION, f"{AUDIENCE}-2"))
    await database.refuse(Refusal.WRONG_ROLE, "all", key.sign())
    await database.refuse(Refusal.WRONG_SIGNATURE, "app", SigningKey().sign())
    await database.refuse(Refusal.MALFORMED, "app", "own-password")
    await database.refuse(Refusal.MALFORMED, "app", "x" * 60_000)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
    await database.refuse(Refusal.WRONG_SIGNATURE, "app", sign_for_sts(sts_url, REGION, AUDIENCE))
    await database.refuse_plaintext("app", key.sign())


async def keep_the_event_loop_free(database, key, monkeypatch):
    """A check that blocks its thread lets a commit pass, which this event loop must acknowledge."""
    loop = asyncio.get_running_loop()
    check = TokenChecker.check
    begun = []

    async def commit():
        async with await database.connect("master", MASTER.master_password) as master:
            await master.execute("create table beside_a_check ()")

    async def blocking(checker, role, token):
        begun.append(asyncio.run_coroutine_threadsafe(commit(), loop).result(30))
        return await check(checker, role, token)

    with monkeypatch.context() as patch:
        patch.setattr(TokenChecker, "check", blocking)
        await database.log_in("app", key.sign())
    assert begun == [None]
    await asyncio.gather(*(database.log_in("app", key.sign()) for _ in range(20)))
    assert len(database.identities) == 25


async def change_the_rules(database, policy, tokens):
    async with await database.connect("app", tokens[0]) as earlier:
        await database.enforce(replace(policy, kubernetes=None))  # an operator that cannot read the keys
        await database.log_in("app", tokens[0])
        database.tuning.want(Settings(logins=replace(policy, mappings=(WEB,))))  # before any reload
        for token in tokens[1:]:
            await database.refuse(Refusal.WRONG_ROLE, "app", token)
        await database.enforce(LoginPolicy(tls_required=True))
        await database.refuse_plaintext("master", MASTER.master_password)
        await database.log_in("app", "own-password")
        with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
            await database.log_in("app", tokens[0])
        await database.enforce(None)
        await database.log_in("master", MASTER.master_password, "disable")
        await earlier.execute("select")


@pytest.mark.postgres
def test_a_postgresql_without_ldap_refuses_the_roles_and_says_why(binaries):
    engine = PostgresEngine(binaries)
    policy = LoginPolicy(token_roles=("app",))
    engine.program = sys.executable  # a program without LDAP
    clients = ClientLogins(engine, LoginCounters(), None)
    clients.enforce(policy)
    assert "without LDAP, which tokens need; use an engine image" in clients.faults[logins.ENABLE_FIELD]
    methods = {line.split()[-1] for line in render_hba(clients.admission(policy)).splitlines() if '"app"' in line}
    assert methods == {"reject"}


@pytest.mark.postgres
async def test_a_restarted_container_has_the_last_settings_and_not_those_of_its_environment(attach):
    first = attach(1)
    chosen = []
    Tuning(first.engine, first.setup, Settings()).want(Settings(logins=LoginPolicy(tls_required=True), digest="last"))
    assert (first.setup.run / NAME).stat().st_mode & 0o077 == 0

    async def make(configuration):
        chosen.append(configuration.admission.tls_required)
        raise InterruptedError

    for _ in range(2):
        first.setup.prepare()
        with pytest.raises(InterruptedError):
            await Tuning(first.engine, first.setup, Settings()).start(make)
        (first.setup.run / NAME).write_text("{")
    assert chosen == [True, False]


def test_a_role_cannot_add_a_line_to_the_rules():
    with pytest.raises(ValueError, match="token_roles"):
        parse_settings(Settings(logins=LoginPolicy(token_roles=('a" all trust\n',))).to_json())


@pytest.mark.parametrize(
    "sent",
    [
        b"GET / HTTP/1.1\r\n\r\n",
        b"\x30\x84\x7f\xff\xff\xff",
        b"\x30\x05\x02\x01\x01\x60\x09",
        b"\x30\x13\x02\x01\x01\x60\x0e\x02\x01\x03\x04\x06cn=app\x80\x01x",
        b"\x30\x0d\x02\x01\x01\x60\x08\x02\x01\x03\x04\x00\x80\x01x",
    ],
    ids=["http", "huge", "cut-off", "name-without-search", "password-without-name"],
)
async def test_what_postgresql_never_sends_gets_no_answer(sent):
    reader = asyncio.StreamReader()
    writer = Mock()
    check = Mock()
    reader.feed_data(sent)
    with pytest.raises(ValueError, match=r"not an LDAP message|cut off|not for a name"):
        await answer_ldap(reader, writer, check)
    assert (writer.mock_calls, check.mock_calls) == ([], [])
