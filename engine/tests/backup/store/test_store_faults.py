"""Secrets as users write them, and stores that refuse, stall or hold millions of objects. All is on loopback."""

import socket
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import suppress
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import obstore
import pytest
from borealis_engine.contract.volume import Lsn
from borealis_engine.offsite.backup.store import object_store, stored_log
from borealis_engine.offsite.backup.store.contents import Contents
from borealis_engine.offsite.backup.store.errors import StoreFailed, explain
from borealis_engine.offsite.backup.store.object_store import ObjectInfo, ObjectStore
from borealis_engine.offsite.backup.store.settings import read_settings
from borealis_engine.volume.proto.backup import LogSpan

XML = '<?xml version="1.0" encoding="UTF-8"?>\n'
PART = 8 << 20


class Request(BaseHTTPRequestHandler):
    """A request to the stand-in for S3, which a test answers."""

    server: StandIn

    def respond(self) -> None:
        self.rfile.read(int(self.headers.get("content-length", 0)))
        self.query = {key: value for key, [value] in parse_qs(urlsplit(self.path).query).items()}
        with suppress(ConnectionError):
            self.server.answer(self)

    do_GET = do_PUT = do_POST = do_DELETE = respond

    def send(self, status: int, body: str = "", *, size: int = 0) -> None:
        self.send_response(status)
        self.send_header("content-length", str(size or len(body)))
        self.send_header("etag", "tag")
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *arguments: object) -> None:
        pass


class StandIn(ThreadingHTTPServer):
    """A server, and the folder of a Secret that leads to it."""

    answer: Callable[[Request], None]

    def __init__(self, secret: Path) -> None:
        super().__init__(("127.0.0.1", 0), Request)
        self.secret = secret
        self.endpoint = f"http://127.0.0.1:{self.server_port}"
        self.answer = lambda request: request.send(200)

    def open(self, **keys: str) -> ObjectStore:
        usual = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "key", "AWS_ENDPOINT_URL": self.endpoint}
        return ObjectStore("s3://bucket", write(self.secret, **usual | {"AWS_MAX_ATTEMPTS": "1"} | keys))


def write(secret: Path, **keys: str) -> Path:
    for key, value in keys.items():
        (secret / key).write_text(value)
    return secret


@pytest.fixture
def s3(tmp_path: Path) -> Iterator[StandIn]:
    with StandIn(tmp_path) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize(
    "keys",
    [
        {"AWS_ALLOW_HTTP": "true"},
        {"AWS_TIMEOUT": "60s"},
        {"aws_connect_timeout": "9s"},
        {"AWS_USE_FIPS_ENDPOINT": "false"},
    ],
    ids=str,
)
async def test_options_of_the_client_may_be_in_the_secret(s3: StandIn, keys: dict[str, str]) -> None:
    paths = list[str]()
    s3.answer = lambda request: (paths.append(request.path), request.send(200))[1]
    await s3.open(**keys).put("a", b"")
    assert paths == ["/bucket/a"]


async def test_a_proxy_is_used(s3: StandIn) -> None:
    paths = list[str]()
    s3.answer = lambda request: (paths.append(request.path), request.send(200))[1]
    for key in ("AWS_PROXY_URL", "HTTPS_PROXY"):
        await s3.open(**{key: s3.endpoint}).put("a", b"")
        (s3.secret / key).unlink()
    assert paths == 2 * [f"{s3.endpoint}/bucket/a"]


@pytest.mark.parametrize(
    "keys",
    [
        {
            "AZURE_STORAGE_ACCOUNT": "me",
            "AZURE_STORAGE_KEY": "a2V5",
            "AZURE_ALLOW_HTTP": "true",
            "AZURE_ENDPOINT": "{}",
        },
        {"AZURE_STORAGE_CONNECTION_STRING": "AccountName=me;AccountKey=a2V5eQ==;BlobEndpoint={};"},
    ],
    ids=["keys", "connection-string"],
)
async def test_azure_takes_the_names_of_its_sdk(s3: StandIn, keys: dict[str, str]) -> None:
    signed = list[str]()
    s3.answer = lambda request: (signed.append(request.headers["authorization"]), request.send(201))[1]
    secret = write(s3.secret, **{key: value.format(s3.endpoint) for key, value in keys.items()})
    await ObjectStore("az://container/folder", secret).put("a", b"")
    assert [each.partition(":")[0] for each in signed] == ["SharedKey me"]


def test_azure_without_an_account_has_a_remedy(s3: StandIn) -> None:
    with pytest.raises(StoreFailed, match="name the account in key AZURE_STORAGE_ACCOUNT_NAME"):
        ObjectStore("az://container/folder", write(s3.secret, AZURE_STORAGE_KEY="a2V5", AZURE_ENDPOINT=s3.endpoint))


@pytest.mark.parametrize(
    ("key", "value", "words"),
    [
        ("AWS_MAX_ATTEMPTS", b"often", "not a number"),
        ("AWS_CA_BUNDLE", b"/etc/ssl/own.pem", "into key ca.crt"),
        ("AWS_USE_FIPS_ENDPOINT", b"true", "in key AWS_ENDPOINT_URL"),
        ("AZURE_STORAGE_CONNECTION_STRING", b"something", "neither AccountName"),
        ("AWS_REGION", b"\xff", "not text"),
    ],
)
def test_a_wrong_key_is_named(tmp_path: Path, key: str, value: bytes, words: str) -> None:
    (tmp_path / key).write_bytes(value)
    with pytest.raises(ValueError, match=f"{key} .*{words}"):
        read_settings(tmp_path)


async def test_a_panic_of_the_library_is_a_failure_of_the_store(s3: StandIn, monkeypatch: pytest.MonkeyPatch) -> None:
    def panic(*given: object, **named: object) -> None:
        raise BaseException("Expected config prefix")

    monkeypatch.setattr(obstore, "put", panic)
    with pytest.raises(StoreFailed, match="cannot write a: Expected config prefix"):
        await s3.open().put("a", b"")
    monkeypatch.setattr(object_store, "from_url", panic)
    with pytest.raises(StoreFailed, match="cannot be used: Expected config prefix"):
        s3.open()


async def test_the_stores_code_and_message_are_told_and_its_token_is_not(s3: StandIn) -> None:
    body = "<Error><Code>ExpiredToken</Code><Message>It has expired.</Message><Token-0>hush</Token-0></Error>"
    s3.answer = lambda request: request.send(400, XML + body)
    with pytest.raises(StoreFailed, match="400 Bad Request: ExpiredToken: It has expired; put a new token") as error:
        await s3.open().put("a", b"")
    assert "hush" not in str(error.value)


def test_addresses_lose_their_secrets_and_json_has_its_message_told() -> None:
    text = 'GET https://me:hush@host/a?sig=hush in 3ms - 403 Forbidden: {\n "error": {\n "message": "Not you."}}'
    assert explain(OSError(text)) == "GET https://host/a - 403 Forbidden: Not you"


async def test_why_a_store_is_not_reached_is_told(s3: StandIn) -> None:
    with pytest.raises(StoreFailed, match="InvalidContentType; the endpoint does not speak TLS"):
        await s3.open(AWS_ENDPOINT_URL=s3.endpoint.replace("http", "https")).put("a", b"")
    with socket.socket() as mute:
        mute.bind(("127.0.0.1", 0))
        store = s3.open(AWS_ENDPOINT_URL=f"http://127.0.0.1:{mute.getsockname()[1]}")
        with pytest.raises(StoreFailed, match="Connection refused"):
            await store.put("a", b"")
        mute.listen()
        with pytest.raises(StoreFailed, match="TimedOut"):
            await s3.open(AWS_ENDPOINT_URL=f"http://127.0.0.1:{mute.getsockname()[1]}", AWS_TIMEOUT="50ms").put(
                "a", b""
            )


async def test_a_bucket_with_object_lock_gets_checksums(s3: StandIn) -> None:
    sums = list[bool]()

    def answer(request: Request) -> None:
        sums.append("x-amz-checksum-sha256" in request.headers)
        words = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock"
        request.send(*(200,) if sums[-1] else (400, f"{XML}<Error><Message>{words}</Message></Error>"))

    s3.answer, store = answer, s3.open()
    await store.put("a", b"1")
    await store.put("b", b"2")
    assert sums == [False, True, True]


@pytest.mark.long
async def test_a_narrow_link_makes_progress(s3: StandIn, monkeypatch: pytest.MonkeyPatch) -> None:
    """The parts of the first upload never arrive, and an answer takes longer than a request may be silent."""
    monkeypatch.setattr(object_store, "ANSWER", timedelta(seconds=2))
    uploads = list[str]()
    parts = list[str]()
    ended = threading.Event()

    def answer(request: Request) -> None:
        if request.command == "GET":
            request.send(200, size=12)
            for _ in range(12):
                time.sleep(0.2)
                request.wfile.write(b"x")
        elif request.command == "PUT" and request.query["uploadId"] == "1":
            ended.wait()
        elif request.path.rstrip("=").endswith("?uploads"):
            uploads.append(request.path)
            request.send(200, f"<Result><UploadId>{len(uploads)}</UploadId></Result>")
        else:
            parts.extend([request.query["partNumber"]] if request.command == "PUT" else [])
            request.send(200, "<Result><ETag>tag</ETag></Result>")

    s3.answer, store = answer, s3.open()
    try:
        await store.put("a", bytes(11 << 20))
    finally:
        ended.set()
    assert parts == ["1", "2", "3"]
    assert await store.get("a") == 12 * b"x"


def name_part(number: int) -> str:
    return "shop/uid/" + LogSpan(start=Lsn(number * PART), end=Lsn((number + 1) * PART)).name


async def test_a_long_log_is_listed_once_and_then_from_an_offset(s3: StandIn, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stored_log, "MANY", 2000)
    monkeypatch.setattr(stored_log, "REST_S", 1.0)
    names = [name_part(number) for number in range(5000)]
    sent = list[str]()

    def answer(request: Request) -> None:
        after = request.query.get("continuation-token") or request.query.get("start-after", "")
        page = [each for each in names if each > after and each.startswith(request.query["prefix"])][:1000]
        sent.extend(page)
        listed = "".join(
            f"<Contents><Key>{each}</Key><Size>2</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            for each in page
        )
        more = f"<NextContinuationToken>{page[-1]}</NextContinuationToken>" if len(page) == 1000 else ""
        request.send(200, f"{XML}<ListBucketResult>{listed}{more}</ListBucketResult>")

    s3.answer, contents = answer, Contents(s3.open(), "shop/uid/")
    await contents.read()
    assert await contents.measure() == (5000, 10000)
    names.append(name_part(5000))
    sent.clear()
    await contents.read()
    assert contents.log.stretches == [LogSpan(start=Lsn(0), end=Lsn(5001 * PART))], "nothing is kept of each part"
    assert len(sent) < 100
    sent.clear()
    assert [each.start // PART for each in await contents.log.list(100 * PART, 103 * PART)] == [100, 101, 102]
    assert len(sent) <= 2000, "the listing ends early"


async def test_log_that_is_written_during_a_listing_is_not_forgotten(tmp_path: Path) -> None:
    class Late(ObjectStore):
        async def scan(self, folder: str, **bounds: str) -> AsyncIterator[Sequence[ObjectInfo]]:
            async for page in super().scan(folder, **bounds):
                yield page
            if folder.endswith("/log"):
                await contents.put_log(LogSpan(start=Lsn(0), end=Lsn(9)), b"")

    contents = Contents(Late(f"file://{tmp_path}", None), "shop/uid/")
    await contents.read()
    assert contents.end == 9
