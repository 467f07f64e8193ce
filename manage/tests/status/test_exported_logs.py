"""`borealis logs --audit` reads the object store: of a live, a deleted and an encrypted cluster."""

import asyncio
import json
import time
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from borealis_engine.contract.audit import AuditRules, LogEvent, LogExport, RecordKind, render_time
from borealis_engine.offsite.audit.exporter import LogExporter
from borealis_engine.offsite.audit.trail import LogTrail
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.kms.secret_key import SecretKey
from borealis_engine.volume.kms.wrapping import wrap_ring
from borealis_manage.operations import access
from borealis_manage.operations.logs import LogLine
from borealis_manage.operations.redaction import redact_log

pytestmark = pytest.mark.slow


@pytest.fixture
def store(shop, tmp_path):
    (tmp_path / "store").mkdir()
    shop.spec["backup"]["url"] = (tmp_path / "store").as_uri()
    return shop.spec["backup"]["url"]


def export(url, uid="1", keys=None, wrapped=None):
    """Store a statement of two hours ago, two of now, and a gap."""
    wanted = LogExport(audit=AuditRules(retention_days=1), url=url)
    trail = LogTrail(wanted, cluster="shop", instance="shop-instance-1", print_lines=len)
    for age, role, statement in ((7200, "app", "old"), (3, "app", "drop\n\x1b[2J"), (2, "other", uid), (1, "", "")):
        kind = RecordKind.STATEMENT if role else RecordKind.GAP
        moment = render_time(time.time() - age)
        event = LogEvent(
            time=moment,
            kind=kind,
            message="lost",
            role=role,
            identity=role and f"oidcUser:{role}",
            statement=statement,
            statement_class=role and "ddl",
        )
        trail.add([event])
    config = SimpleNamespace(cluster_uid=uid, key_ring=wrapped)
    asyncio.run(LogExporter(trail, None, config=lambda: config, keys=keys, on_change=lambda: None).flush(closing=True))


def statements(result):
    return [json.loads(line)["statement"] for line in result.stdout.splitlines()]


def test_since_user_and_tail_choose_records_and_gaps_stay(run, store):
    export(store)
    shown = run("logs", "shop", "--audit", "--since", "1h", "--user", "app").stdout.splitlines()
    assert [line.partition("Z ")[2] or line for line in shown] == [
        'instance-1 ddl role="app" identity="oidcUser:app" drop',
        r"    \x1b[2J",
        "instance-1 gap lost",
    ]
    assert statements(run("logs", "--audit", "--user", "oidcUser:other", "-o", "json")) == ["1", ""]
    assert statements(run("logs", "--audit", "--tail", "2", "-o", "json")) == ["1", ""]


def test_a_deleted_cluster_is_named_by_url_and_if_need_be_by_uid(run, store):
    export(store, "first")
    assert "--url" in run("logs", "gone", "--audit", code=1).stderr
    assert "uid first" in run("logs", "shop", "--audit", code=1).stderr
    assert "first" in statements(run("logs", "shop", "--audit", "--url", store, "-o", "json"))
    export(store, "second")
    assert "Give --uid" in run("logs", "shop", "--audit", "--url", store, code=1).stderr
    assert "second" in statements(run("logs", "shop", "--audit", "--url", store, "--uid", "second", "-o", "json"))


def test_an_encrypted_log_takes_its_key(run, store, tmp_path, monkeypatch):
    keys = KeyRing.generate()
    secrets = {}
    (tmp_path / "key").write_bytes(b"k" * 32)
    export(store, keys=keys, wrapped=wrap_ring(SecretKey("secret://mine", tmp_path), keys))
    monkeypatch.setattr(access, "read_secret", lambda client, namespace, name: secrets.get(name))
    assert 'there is no Secret "mine"' in run("logs", "--audit", code=1).stderr
    secrets["mine"] = {"key": b"x" * 32}
    assert "encrypted under secret://mine" in run("logs", "--audit", code=1).stderr
    secrets["mine"] = {"key": b"k" * 32}
    assert statements(run("logs", "shop", "--audit", "--url", store, "-o", "json"))[0] == "old"


@pytest.mark.parametrize(
    ("words", "code", "remedy"),
    [
        (["--user", "app"], 2, "add --audit"),
        (["--audit", "--follow"], 2, "logs of pods"),
        (["--audit", "--exported"], 2, "two logs"),
        (["readers", "--audit"], 2, "all instances"),
        (["--exported"], 1, "spec.serverLogExport"),
    ],
)
def test_a_mistake_gets_its_remedy(run, store, words, code, remedy):
    assert remedy in run("logs", "shop", *words, code=code).stderr


def test_a_report_has_no_audit_records():
    entry = {"log": "audit", "message": "INSERT", "statement": "insert into patients values ('Ann')"}
    line = LogLine(source="a", time=datetime.now(UTC), text=json.dumps(entry), entry=entry)
    assert list(redact_log([line], with_server=True)) == []
