"""Each kind of token lets in whom a mapping names, and every flaw is refused with its own reason."""

import asyncio
import base64
import json
import math
import ssl
import time
from contextlib import closing
from dataclasses import replace

import aiohttp
import jwt
import pytest
import trustme
from aiohttp import web
from aiohttp.test_utils import TestServer
from borealis_engine.contract import logins
from borealis_engine.contract.logins import IdentityKind, KubernetesIssuer, LoginPolicy, OidcIssuer, RoleMapping
from borealis_engine.instance.logins import checker as checking
from borealis_engine.instance.logins import oidc, sts
from borealis_engine.instance.logins.attempts import LoginRefused, Refusal
from borealis_engine.instance.logins.checker import TokenChecker
from borealis_engine.instance.logins.rds_tokens import identify_access_key
from borealis_engine.instance.logins.service import LoginService
from borealis_engine.testing.tokens import AUDIENCE, KUBERNETES, SigningKey, make_rds_token, run_oidc_server
from borealis_manage.operations.tokens import sign_for_sts

KEY = SigningKey()
OTHER_KEY = SigningKey()
HOST = "demo.default.svc"
SECRET = "s" * 40
ROLE_ARN = "arn:aws:iam::123456789012:role/etl"
POLICY = LoginPolicy(
    mappings=(
        RoleMapping(role="app", kind=IdentityKind.SERVICE_ACCOUNT, name="default/web"),
        RoleMapping(role="app", kind=IdentityKind.ACCESS_KEY, name="ONE"),
        RoleMapping(role="other", kind=IdentityKind.ACCESS_KEY, name="ONE"),
        RoleMapping(role="app", kind=IdentityKind.OIDC_USER, name="ann@example.com"),
        RoleMapping(role="app", kind=IdentityKind.OIDC_GROUP, name="data"),
        RoleMapping(role="app", kind=IdentityKind.AWS, name=ROLE_ARN),
    ),
    audience=AUDIENCE,
    kubernetes=KEY.as_kubernetes,
    hosts=(HOST,),
    access_keys={"ONE": SECRET},
)


@pytest.fixture
async def checker():
    async with aiohttp.ClientSession() as session:
        made = TokenChecker(session)
        made.enforce(POLICY)
        yield made
        made.enforce(LoginPolicy())


async def judge(checker, token, role="app"):
    attempt = await checker.check(role, token)
    assert len(token) < 20 or token[-20:] not in repr(attempt)
    return attempt.refusal


def unsigned(algorithm, key):
    claims = jwt.decode(KEY.sign(), options={"verify_signature": False})
    return jwt.encode(claims, key and jwt.Key.load(key, algorithm), algorithm, {"kid": KEY.id})


def rds(key_id="ONE", secret=SECRET, host=HOST, role="app"):
    return make_rds_token(key_id, secret, host, role)


TOKENS = {
    "good": (KEY.sign, None),
    "one-audience": (lambda: KEY.sign(aud=AUDIENCE), None),
    "read-from-a-file": (lambda: f"{KEY.sign()}\r\n", None),
    "clock-ahead": (lambda: KEY.sign(age=-30), None),
    "expired": (lambda: KEY.sign(age=901), Refusal.EXPIRED),
    "from-the-future": (lambda: KEY.sign(age=-3600), Refusal.EXPIRED),
    "not-before": (lambda: KEY.sign(nbf=time.time() + 600), Refusal.EXPIRED),
    "long-lived": (lambda: KEY.sign(lifetime=901), Refusal.LONG_LIVED),
    "end-is-nan": (lambda: KEY.sign(exp=float("nan")), Refusal.LONG_LIVED),
    "no-end": (lambda: KEY.sign(exp=None), Refusal.MALFORMED),
    "no-begin": (lambda: KEY.sign(iat=None), Refusal.MALFORMED),
    "for-the-api-server": (lambda: KEY.sign(aud=[KUBERNETES]), Refusal.WRONG_AUDIENCE),
    "no-audience": (lambda: KEY.sign(aud=None), Refusal.WRONG_AUDIENCE),
    "other-cluster": (lambda: KEY.sign(aud=f"{AUDIENCE}-2"), Refusal.WRONG_CLUSTER),
    "other-namespace": (lambda: KEY.sign(sub="system:serviceaccount:shop:web"), Refusal.WRONG_ROLE),
    "no-account": (lambda: KEY.sign(sub="default/web"), Refusal.MALFORMED),
    "other-issuer": (lambda: KEY.sign(iss="https://example.com"), Refusal.WRONG_ISSUER),
    "other-key": (OTHER_KEY.sign, Refusal.WRONG_SIGNATURE),
    "other-key-by-this-name": (lambda: OTHER_KEY.sign(key_id=KEY.id), Refusal.WRONG_SIGNATURE),
    "algorithm-none": (lambda: unsigned("none", None), Refusal.WRONG_SIGNATURE),
    "algorithm-hmac": (lambda: unsigned("HS256", "k" * 32), Refusal.WRONG_SIGNATURE),
    "password": (lambda: "correct horse", Refusal.MALFORMED),
    "not-ascii": (lambda: "ä.ö.ü", Refusal.MALFORMED),
    "huge": (lambda: KEY.sign(filler="x" * 20_000), Refusal.MALFORMED),
    "aws-without-mapping": (lambda: logins.AWS_PREFIX, Refusal.WRONG_ISSUER),
    "rds": (rds, None),
    "rds-without-slash": (lambda: rds().replace("/?", "?"), None),  # as the SDK for Go writes it
    "rds-pasted": (lambda: f" {rds()} \n", None),
    "rds-other-secret": (lambda: rds(secret="t" * 40), Refusal.WRONG_SIGNATURE),
    "rds-unknown-key": (lambda: rds().replace("=ONE", "=TWO"), Refusal.WRONG_SIGNATURE),
    "rds-prolonged": (lambda: rds().replace("Expires=900", "Expires=9000"), Refusal.WRONG_SIGNATURE),
    "rds-renamed": (lambda: rds(role="other").replace("=other", "=app"), Refusal.WRONG_SIGNATURE),
    "rds-other-cluster": (lambda: rds(host="shop.default.svc"), Refusal.WRONG_CLUSTER),
    "rds-other-role": (lambda: rds(role="other"), Refusal.WRONG_ROLE),
    "rds-cut-off": (lambda: "host/?X-Amz-Signature=0", Refusal.MALFORMED),
}


@pytest.mark.parametrize(("make", "refusal"), TOKENS.values(), ids=TOKENS)
async def test_a_token_is_judged(checker, make, refusal):
    assert await judge(checker, make()) == refusal


async def test_only_a_verified_identity_is_named(checker):
    named = [(await checker.check("app", key.sign(age=901))).identity for key in (KEY, OTHER_KEY)]
    assert [each and str(each) for each in named] == ["serviceAccount:default/web", None]


def test_a_token_for_rds_expires():
    with pytest.raises(LoginRefused, match="expired"):
        identify_access_key(rds(), "app", POLICY, now=time.time() + 901)


async def test_keys_of_the_api_server_rotate_and_unusable_ones_are_a_fault(checker):
    checker.enforce(replace(POLICY, kubernetes=OTHER_KEY.as_kubernetes))
    assert [await judge(checker, key.sign()) for key in (KEY, OTHER_KEY)] == [Refusal.WRONG_SIGNATURE, None]
    shared = json.dumps({"keys": [{"kty": "oct", "kid": KEY.id, "k": base64.b64encode(b"k" * 32).decode()}]})
    checker.enforce(replace(POLICY, kubernetes=KubernetesIssuer(url=KUBERNETES, keys=shared)))
    assert await judge(checker, unsigned("HS256", "k" * 32)) == Refusal.WRONG_SIGNATURE
    assert "no public key" in checker.faults[logins.MAPPINGS_FIELD]


# --- OpenID Connect --------------------------------------------------------------------------------------------------


@pytest.fixture
async def issuer(checker):
    async with run_oidc_server() as server:
        checker.enforce(replace(POLICY, oidc=OidcIssuer(url=server.url, audience="psql", username_claim="email")))
        yield server


def id_token(server, **claims):
    return server.key.sign(**{"iss": server.url, "aud": "psql", "email": "ann@example.com", **claims})


async def test_users_and_groups_of_an_issuer_log_in(checker, issuer):
    cases = [
        ({}, None),
        ({"email": "bob@example.com", "groups": ["staff", "data"]}, None),
        ({"email": "bob@example.com", "groups": ["ann@example.com"]}, Refusal.WRONG_ROLE),
        ({"email": "default/web"}, Refusal.WRONG_ROLE),
        ({"email_verified": False}, Refusal.MALFORMED),
        ({"email": None}, Refusal.MALFORMED),
        ({"aud": "wiki"}, Refusal.WRONG_AUDIENCE),
        ({"lifetime": 3600}, None),  # Google and Okta
        ({"lifetime": 3900, "age": 300, "nbf": time.time() - 300}, None),  # Entra dates its tokens back
        ({"lifetime": 3600, "age": 901}, Refusal.LONG_LIVED),
        ({"lifetime": 3600, "age": 901, "nbf": time.time()}, Refusal.LONG_LIVED),
        ({"lifetime": 3600, "age": 3601}, Refusal.EXPIRED),
        ({"lifetime": 3600, "age": -600}, Refusal.EXPIRED),
        ({"lifetime": 3600, "nbf": time.time() + 600}, Refusal.EXPIRED),
        ({"exp": math.nan}, Refusal.LONG_LIVED),
        ({"iat": math.nan}, Refusal.LONG_LIVED),
        ({"iss": KUBERNETES, "aud": AUDIENCE}, Refusal.WRONG_SIGNATURE),
    ]
    assert [(claims, await judge(checker, id_token(issuer, **claims))) for claims, _ in cases] == cases
    assert (checker.faults, issuer.requests) == ({}, 2)


async def test_new_keys_of_an_issuer_are_fetched_but_not_for_every_token(checker, issuer, monkeypatch):
    monkeypatch.setattr(oidc, "RETRY_S", 60.0)
    old = id_token(issuer)
    assert await judge(checker, old) is None
    issuer.key = SigningKey()
    assert (await judge(checker, id_token(issuer)), issuer.requests) == (Refusal.WRONG_SIGNATURE, 2)
    monkeypatch.setattr(oidc, "RETRY_S", 0.0)
    assert [await judge(checker, token) for token in (id_token(issuer), old)] == [None, Refusal.WRONG_SIGNATURE]
    issuer.status = 503
    assert [await judge(checker, token) for token in (old, id_token(issuer))] == [Refusal.WRONG_SIGNATURE, None]
    assert "status 503" in checker.faults[logins.ISSUER_FIELD]


@pytest.mark.parametrize(
    ("path", "discovery", "words"),
    [
        ("/nowhere", {}, "status 404"),
        ("/", {}, "the URL must be exactly that"),
        ("", {"jwks_uri": "file:///keys"}, "not served by HTTPS"),
    ],
)
async def test_a_wrong_issuer_is_a_fault_with_a_remedy(checker, path, discovery, words):
    async with run_oidc_server() as server:
        server.discovery = discovery
        checker.enforce(replace(POLICY, oidc=OidcIssuer(url=server.url + path)))
        assert checker.faults == {logins.ISSUER_FIELD: ""}
        assert await judge(checker, id_token(server, iss=server.url + path)) == Refusal.UNAVAILABLE
    assert words in checker.faults[logins.ISSUER_FIELD]
    assert checker.faults[logins.ISSUER_FIELD].endswith(oidc.REMEDY)


@pytest.mark.parametrize("path", [oidc.DISCOVERY, "/keys"])
@pytest.mark.parametrize(
    "garbage", [b"<html>", b"\xff\xfe\x00", b"[]", b"[" * 100_000], ids=lambda text: repr(text[:6])
)
async def test_garbage_from_an_issuer_is_a_fault_and_its_keys_stay(checker, issuer, monkeypatch, path, garbage):
    assert await judge(checker, id_token(issuer)) is None
    request = oidc.request

    async def answer(session, url, **options):
        return (200, garbage) if url.endswith(path) else await request(session, url, **options)

    monkeypatch.setattr(oidc, "request", answer)
    monkeypatch.setattr(oidc, "RETRY_S", 0.0)
    assert await judge(checker, id_token(issuer, key_id="unknown")) == Refusal.WRONG_SIGNATURE
    assert checker.faults[logins.ISSUER_FIELD].endswith(oidc.REMEDY)
    assert await judge(checker, id_token(issuer)) is None


async def test_an_issuer_s_certificate_is_verified(checker):
    authority = trustme.CA()
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    async with run_oidc_server(context) as server:
        for pem, words in (
            ("", "certificate verify failed"),
            ("x", "no certificate"),
            (authority.cert_pem.bytes(), ""),
            (f"\ufeff# Müller AG\n{authority.cert_pem.bytes().decode()}", ""),
        ):
            text = pem.decode() if isinstance(pem, bytes) else pem
            checker.enforce(replace(POLICY, oidc=OidcIssuer(url=server.url, audience="psql", authority=text)))
            assert await judge(checker, id_token(server, sub="ann@example.com")) == (
                Refusal.UNAVAILABLE if words else None
            )
            assert words in checker.faults.get(logins.ISSUER_FIELD, "")


async def test_the_service_trusts_the_systems_authorities_which_aiohttp_has_not_read(tmp_path, monkeypatch):
    authority = trustme.CA()
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    authority.cert_pem.write_to_path(file := str(tmp_path / "authorities"))
    monkeypatch.setenv("SSL_CERT_FILE", file)

    async def respond(reader, writer, check):
        attempt = await check("ticket", "app", (await reader.readline()).decode())
        writer.write(str(attempt.refusal).encode())

    async with run_oidc_server(context) as server:
        service = LoginService(
            respond, lambda *_: None, replace(POLICY, oidc=OidcIssuer(url=server.url, audience="psql"))
        )
        with closing(service):
            reader, writer = await asyncio.open_connection("127.0.0.1", service.port)
            with closing(writer):
                writer.write(f"{id_token(server, sub='ann@example.com')}\n".encode())
                assert await reader.read() == b"None"


# --- STS; test_token_logins.py has one that verifies signatures ------------------------------------------------------


class HeldSts:
    """Names every caller as a session of one role, once `answers` is set."""

    def __init__(self):
        self.requests = []
        self.status = 200
        self.asked = asyncio.Event()
        self.answers = asyncio.Event()
        self.answers.set()

    async def answer(self, request):
        self.requests.append((request.path_qs, request.headers, await request.text()))
        self.asked.set()
        await self.answers.wait()
        arn = "<GetCallerIdentityResult><Arn>arn:aws:sts::123456789012:assumed-role/etl/night</Arn>"
        return web.Response(text=arn, status=self.status, headers={"Location": "/elsewhere"})


@pytest.fixture
async def held(checker, monkeypatch):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "ONE")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
    made = HeldSts()
    app = web.Application()
    app.router.add_route("*", "/{any:.*}", made.answer)
    async with TestServer(app, host="127.0.0.1") as server:
        checker.enforce(replace(POLICY, sts_url=str(server.make_url("/"))))
        made.token = sign_for_sts(checker.policy.sts_url, "eu-west-1", AUDIENCE)
        yield made
        made.answers.set()


def altered(token, **changes):
    given = json.loads(base64.urlsafe_b64decode(token.removeprefix(logins.AWS_PREFIX) + "=="))
    headers = {name.lower(): value for name, value in given.items()}
    for keyword, change in changes.items():
        name = keyword.replace("_", "-")
        headers[name] = change(headers[name]) if callable(change) else change
    return logins.AWS_PREFIX + base64.urlsafe_b64encode(json.dumps(headers).encode()).decode()


async def test_sts_is_asked_once_for_a_token_and_only_what_the_agent_chooses(checker, held):
    token = altered(held.token, host="localhost", url="/other", x_amz_target="other", content_type="text/xml")
    attempts = [
        *await asyncio.gather(*(checker.check("app", token) for _ in range(9))),
        await checker.check("app", token),
    ]
    assert {(each.refusal, each.identity.name) for each in attempts} == {
        (None, "arn:aws:sts::123456789012:assumed-role/etl/night")
    }
    [(path, headers, body)] = held.requests
    assert (path, body, headers["content-type"]) == ("/", logins.AWS_BODY, logins.AWS_CONTENT_TYPE)
    assert (headers["host"].partition(":")[0], "x-amz-target" in headers) == ("127.0.0.1", False)


async def test_what_is_wrong_on_its_face_never_reaches_sts(checker, held):
    cases = [
        ({"x_borealis_audience": f"{AUDIENCE}-2"}, Refusal.WRONG_CLUSTER),
        ({"x_amz_date": "20200101T000000Z"}, Refusal.EXPIRED),
        ({"authorization": lambda text: text.replace(";x-borealis-audience", "")}, Refusal.MALFORMED),
        ({"authorization": lambda text: f"{text}, SignedHeaders=host"}, Refusal.MALFORMED),
        ({"x_amz_security_token": "a\r\nb: c"}, Refusal.MALFORMED),
        ({"x_amz_date": 7}, Refusal.MALFORMED),
    ]
    assert [(changes, await judge(checker, altered(held.token, **changes))) for changes, _ in cases] == cases
    assert (await judge(checker, f"{logins.AWS_PREFIX}W10"), held.requests) == (Refusal.MALFORMED, [])


async def test_an_endpoint_that_is_no_sts_is_a_fault_and_is_not_followed(checker, held):
    held.status = 307
    assert (await judge(checker, held.token), len(held.requests)) == (Refusal.UNAVAILABLE, 1)
    assert "status 307" in checker.faults[logins.STS_FIELD]
    held.status = 200
    assert (await judge(checker, held.token), checker.faults) == (None, {})


async def test_a_silent_sts_delays_no_other_login_and_a_removed_mapping_counts_at_once(checker, held, monkeypatch):
    monkeypatch.setattr(sts, "WAITING", 1)
    held.answers.clear()
    waiting = asyncio.create_task(judge(checker, held.token))
    await asyncio.wait_for(held.asked.wait(), 30)
    assert await judge(checker, altered(held.token, x_amz_security_token="other")) == Refusal.UNAVAILABLE
    assert await judge(checker, KEY.sign()) is None
    monkeypatch.setattr(checking, "CHECK_S", 0.01)
    assert await judge(checker, held.token) == Refusal.UNAVAILABLE
    checker.enforce(replace(checker.policy, mappings=()))
    held.answers.set()
    assert (await waiting, len(held.requests)) == (Refusal.WRONG_ROLE, 1)


@pytest.mark.parametrize(
    ("arn", "reduced"),
    [
        ("arn:aws:iam::123456789012:role/jobs/night/etl", ROLE_ARN),
        ("arn:aws-cn:sts::123456789012:assumed-role/etl/i-0", "arn:aws-cn:iam::123456789012:role/etl"),
        ("arn:aws:iam::123456789012:user/role/etl", "arn:aws:iam::123456789012:user/role/etl"),
    ],
)
def test_a_role_stands_for_its_sessions_and_a_user_for_itself(arn, reduced):
    assert logins.reduce_arn(arn) == reduced
