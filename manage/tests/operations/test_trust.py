"""How clients verify a database, and how the commands report what is wrong with one."""

import base64
import errno
import os
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from borealis_engine.testing.openssl import make_chain
from borealis_manage.errors import CommandError, OperationFailed
from borealis_manage.operations.access import Login
from borealis_manage.operations.clusters import wanted_readers
from borealis_manage.operations.inheritance import inherit, list_left_out
from borealis_manage.operations.problems import condition_problems, object_problems, storage_rows
from borealis_manage.operations.trust import SSL_REQUEST, Trust, choose_host, find_trust, offers_tls
from psycopg.conninfo import conninfo_to_dict

LOGIN = Login(host="127.0.0.2", port=5432, user="u", password="a/b@c", database="d")
TRUST = Trust(host="q.default.svc", authority=Path("/s/ca/default-q.crt"))


@contextmanager
def answering(word: bytes) -> Iterator[tuple[str, int]]:
    """Run a server that answers one SSLRequest with `word`; yield its address."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(10)

        def serve() -> None:
            connection, _ = server.accept()
            with connection:
                if connection.recv(64) == SSL_REQUEST:
                    connection.sendall(word)

        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield server.getsockname()
        finally:
            thread.join()


@pytest.mark.parametrize(("word", "offered"), [(b"S", True), (b"N", False), (b"", False)], ids=["yes", "no", "cut"])
def test_whether_a_server_offers_tls(word: bytes, offered: bool) -> None:
    with answering(word) as address:
        assert offers_tls(*address) is offered


def test_a_server_that_is_not_there_is_named() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        host, port = server.getsockname()
    with pytest.raises(CommandError, match=f"{host}:{port} does not answer"):
        offers_tls(host, port)


def test_a_verified_uri_is_what_libpq_reads() -> None:
    assert conninfo_to_dict(TRUST.uri(LOGIN)) == {
        "host": "q.default.svc",
        "hostaddr": "127.0.0.2",
        "port": "5432",
        "user": "u",
        "password": "a/b@c",
        "dbname": "d",
        "sslmode": "verify-full",
        "sslrootcert": "/s/ca/default-q.crt",
    }
    assert TRUST.environment(LOGIN) == {
        "PGHOST": "q.default.svc",
        "PGHOSTADDR": "127.0.0.2",
        "PGSSLMODE": "verify-full",
        "PGSSLROOTCERT": "/s/ca/default-q.crt",
    }


@pytest.mark.parametrize(
    ("hosts", "chosen"),
    [
        ([], "q.shop.svc"),
        (["db.example", "q.shop.svc"], "q.shop.svc"),
        (["db.example", "*.shop.svc"], "q.shop.svc"),
        (["db.example", "other.example"], "db.example"),
        (["*.db.example"], "q.db.example"),
    ],
    ids=str,
)
def test_the_name_to_verify_is_one_that_the_certificate_has(hosts: list[str], chosen: str) -> None:
    assert choose_host("q.shop.svc", hosts) == chosen


def test_the_machines_roots_count_only_for_a_certificate_without_its_own(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def find(values: dict[str, bytes]) -> tuple[str, str]:
        data = {key: base64.b64encode(value) for key, value in {"ca.crt": b"ours\n", **values}.items()}
        client = SimpleNamespace(find=lambda _: {"data": data})
        cluster = {"metadata": {"name": "q", "namespace": "s"}}
        trust = find_trust(client, cluster, tmp_path / "ca.crt", reader=True)
        return trust.host, trust.authority.read_text()

    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "roots"))
    with pytest.raises(CommandError, match=r"add ca\.crt to the Secret of spec\.tls\.serverSecret"):
        find({"system-roots": b"true"})
    (tmp_path / "roots").write_text("public")
    assert find({}) == ("q-ro.s.svc", "ours\n")
    assert find({"hosts": b"db.example", "system-roots": b"true"}) == ("db.example", "ours\npublic")


def test_a_current_ca_file_is_not_truncated_under_its_clients(tmp_path: Path) -> None:
    file = tmp_path / "ca.crt"
    file.write_bytes(b"ours\n")
    os.utime(file, (1, 1))
    client = SimpleNamespace(find=lambda _: {"data": {"ca.crt": base64.b64encode(b"ours\n")}})

    find_trust(client, {"metadata": {"name": "q", "namespace": "s"}}, file, reader=False)

    assert file.stat().st_mtime == 1


def test_an_outdated_ca_file_is_replaced_atomically_and_keeps_its_link_and_mode(tmp_path: Path) -> None:
    file = tmp_path / "ca.crt"
    file.write_bytes(b"old\n")
    file.chmod(0o640)
    link = tmp_path / "link.crt"
    link.symlink_to(file)
    client = SimpleNamespace(find=lambda _: {"data": {"ca.crt": base64.b64encode(b"ours\n")}})

    with link.open("rb") as reading:
        find_trust(client, {"metadata": {"name": "q", "namespace": "s"}}, link, reader=False)
        assert reading.read() == b"old\n"

    assert file.read_bytes() == b"ours\n"
    assert file.stat().st_mode & 0o777 == 0o640
    assert set(tmp_path.iterdir()) == {file, link}


def test_a_full_disk_leaves_no_empty_ca_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(file: Path, _: bytes) -> None:
        file.touch()
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(Path, "write_bytes", fail)
    client = SimpleNamespace(find=lambda _: {"data": {"ca.crt": base64.b64encode(b"ours\n")}})

    with pytest.raises(OperationFailed, match="No space left"):
        find_trust(client, {"metadata": {"name": "q", "namespace": "s"}}, tmp_path / "ca.crt", reader=False)

    assert not list(tmp_path.iterdir())


def test_openssl_verifies_by_an_intermediate_ca_and_a_root_needs_no_mark(tmp_path: Path) -> None:
    ours = make_chain(tmp_path / "ours")
    theirs = make_chain(tmp_path / "theirs")
    file = tmp_path / "ca.crt"

    def verifies(authorities: bytes) -> bool:
        client = SimpleNamespace(find=lambda _: {"data": {"ca.crt": base64.b64encode(authorities)}})
        find_trust(client, {"metadata": {"name": "q", "namespace": "s"}}, file, reader=False)
        command = ["openssl", "verify", "-purpose", "sslserver", "-CAfile", file, ours / "leaf.crt"]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    assert [verifies((chain / "issuer.crt").read_bytes()) for chain in (ours, theirs)] == [True, False]
    whole = (ours / "issuer.crt").read_bytes() + (ours / "root.crt").read_bytes()
    assert (verifies(whole), file.read_bytes()) == (True, whole)


def test_a_copy_does_not_get_the_sources_certificate() -> None:
    spec = {"tls": {"required": True, "serverSecret": {"name": "mine"}}}
    assert (inherit(spec), list_left_out(spec)) == ({"tls": {"required": True}}, ("spec.tls.serverSecret",))


def condition(kind: str, status: str, message: str = "words") -> dict[str, Any]:
    return {"type": kind, "status": status, "reason": "Why", "message": message}


@pytest.mark.parametrize(
    ("condition", "line"),
    [
        (condition("Ready", "True"), None),
        (condition("PodsRunning", "False"), "PodsRunning is False (Why): words"),
        (condition("Ready", "Unknown", ""), "Ready is Unknown (Why)"),
        (condition("SnapshotsExist", "True"), "SnapshotsExist is True (Why): words"),
        (condition("SnapshotsExist", "False"), None),
        (condition("ClonesExist", "True"), "ClonesExist is True (Why): words"),
        (condition("BackupIncomplete", "True"), "BackupIncomplete is True (Why): words"),
        (condition("CopiesEqual", "Unknown") | {"reason": "NotCompared"}, None),
    ],
    ids=["good", "bad", "unknown", "notice", "no notice", "clones", "backup", "not compared yet"],
)
def test_what_ails_an_object(condition: dict[str, Any], line: str | None) -> None:
    obj = {"kind": "DBCluster", "metadata": {"name": "q"}, "status": {"conditions": [condition]}}
    assert list(condition_problems(obj)) == ([line] if line else [])
    assert list(object_problems(obj)) == ([f"dbcluster/q: {line}"] if line else [])


@pytest.mark.parametrize(
    ("spec", "wanted"),
    [
        ({"readers": 2}, 2),
        ({}, 0),
        ({"readers": 1, "readerAutoscaling": {"minReaders": 2, "maxReaders": 3}}, 2),
        ({"readers": 9, "readerAutoscaling": {"minReaders": 2, "maxReaders": 3}}, 3),
        ({"readers": 2, "readerAutoscaling": {"maxReaders": 3}}, 2),
    ],
    ids=["told", "none", "at least", "at most", "between"],
)
def test_how_many_readers_are_wanted(spec: dict[str, Any], wanted: int) -> None:
    assert wanted_readers({"spec": spec}) == wanted


def test_storage_nodes_are_shown_with_what_is_done_about_them() -> None:
    node = {"name": "q-storage-3", "id": "x", "zone": "a", "node": "node-1", "state": "missing", "since": "now"}
    cluster = {"status": {"storageNodes": [node | {"message": "has lost its claim; q-storage-6 takes its place"}]}}
    rows = [("q-storage-3", "a", "node-1", "missing", "now", "has lost its claim; q-storage-6 takes its place")]
    assert list(storage_rows(cluster)) == rows
    assert list(storage_rows({})) == []


def test_a_replacement_under_way_is_worth_saying() -> None:
    told_now = {
        "type": "StorageReplacement",
        "status": "True",
        "reason": "Joining",
        "message": "b takes the place of a",
    }
    assert list(condition_problems({"status": {"conditions": [told_now]}})) == [
        "StorageReplacement is True (Joining): b takes the place of a"
    ]
