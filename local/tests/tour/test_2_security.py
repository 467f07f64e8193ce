"""Encryption, tokens, certificates and the audit log."""

import base64
import json
import secrets
import subprocess
from datetime import UTC, datetime
from urllib.parse import urlsplit

import pytest
from borealis_local.sessions import ask
from borealis_local.soak.startup import KEY
from borealis_local.statuses import CORE
from cryptography import x509

from ..cluster.incidents import PASSWORD, USER
from .tour import accepts, apply_secret, await_condition, with_login

pytestmark = pytest.mark.tour


def read_secret(shop, name, key):
    return base64.b64decode(shop.client().request("GET", f"{CORE}/secrets/{name}")["data"][key])


def test_key_rotation(tour, shop):
    tour.shop.await_backup()
    version = shop.status()["encryption"]["keyVersion"]
    new = secrets.token_bytes(32)
    apply_secret(shop, KEY, key=new, previous=read_secret(shop, KEY, "key"))
    shop.until(lambda: shop.status()["encryption"]["keyVersion"] != version, "the new version is not used")
    await_condition(shop, "KeyAvailable", reason="Available")
    apply_secret(shop, KEY, key=new)
    assert shop.borealis("logs", "--audit", "--since=1h")
    verified = tour.show("backup", "verify", "shop")
    assert (verified["faults"], verified["uncheckedKeys"]) == ([], [])


def test_iam_authentication(tour, shop):
    def log_in(role, password):
        return accepts(with_login(shop.uri(), role, password))

    roles = ("billing", "shipping")
    for role in roles:
        shop.client().apply({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": role}}, "default")
        if tour.is_mysql:
            shop.ask(f"create user {role} identified with AWSAuthenticationPlugin as 'RDS'")
            shop.ask(f"grant select on app.* to {role}")
        else:
            shop.ask(f"create user {role} password '{PASSWORD}'")
    mappings = [{"role": role, "serviceAccount": role} for role in roles]
    shop.patch({"enableIAMDatabaseAuthentication": True, "iam": {"roleMappings": mappings}})
    await_condition(shop, "LoginsReady")
    token = shop.borealis("token", "--user=billing")
    shop.until(lambda: log_in("billing", token), "the writer refuses the token")
    shop.until(lambda: accepts(with_login(shop.uri(reader=True), "billing", token)), "the reader refuses the token")
    assert not log_in("shipping", token)
    assert not log_in("billing", PASSWORD)
    shop.patch({"iam": {"roleMappings": [{"role": "billing", "serviceAccount": "shipping"}]}})
    shop.until(lambda: not log_in("billing", token), "the token outlasts its mapping")
    successor = shop.borealis("token", "--user=billing")
    shop.until(lambda: log_in("billing", successor), "the new identity is refused")


def test_certificates(tour, shop):
    plain = shop.uri() + ("?ssl-mode=DISABLED" if tour.is_mysql else "?sslmode=disable")
    assert accepts(plain)
    before = read_certificate(shop)
    shop.patch({"tls": {"required": True, "certificateLifetime": "30d"}})
    shop.until(lambda: not accepts(plain), "TLS is not required")
    shop.until(lambda: read_certificate(shop) != before, "the server keeps its certificate")
    assert (read_certificate(shop).not_valid_after_utc - datetime.now(UTC)).days == 29
    assert accepts(shop.borealis("uri", "--verify"))


def read_certificate(shop):
    """Return the certificate that the writer presents to a new client."""
    uri = urlsplit(shop.uri())
    protocol = "mysql" if uri.scheme == "mysql" else "postgres"
    command = ["openssl", "s_client", "-starttls", protocol, "-connect", f"{uri.hostname}:{uri.port}"]
    shown = subprocess.run(command, input=b"", capture_output=True, check=True, timeout=60)
    return x509.load_pem_x509_certificate(shown.stdout)


def test_audit_log(tour, shop):
    def read(*options):
        return [json.loads(line) for line in shop.borealis("logs", "--since=1h", "-o", "json", *options).splitlines()]

    def is_recorded():
        return any("drop table audited" in each.get("statement", "") for each in read("--audit", f"--user={USER}"))

    await_condition(shop, "AuditReady")
    uri = with_login(shop.uri(), USER, PASSWORD)
    assert not accepts(with_login(uri, USER, "wrong"))
    shop.ask(f"create user audited {'identified by' if tour.is_mysql else 'password'} 'planted'")
    for statement in ("create table audited (id int primary key)", "insert into audited values (1)"):
        ask(uri, statement)
    ask(uri, "drop table audited")
    shop.until(is_recorded, "the statement does not reach the store", every=2)
    records = read("--audit")
    own = [each for each in records if each.get("role") == USER]
    assert {"login", "login_failed", "logout"} <= {each["kind"] for each in own}
    assert {each["class"] for each in own if each["kind"] == "statement"} == {"ddl", "write"}
    assert {each["role"] for each in records if each.get("class") == "write"} == {USER}
    assert any(each.get("class") == "role" and "audited" in each["statement"] for each in records)
    assert "create" in [each["action"] for each in records if each["kind"] == "operator"]
    assert "planted" not in json.dumps(records)
    assert any("ready" in each.get("message", "") for each in read("--exported"))
