"""`borealis report` has what support needs, says what it lacks, and holds none of the secrets that are planted here."""

import json
import tarfile

import pytest
import yaml
from borealis_manage.operations.redaction import redact_text

pytestmark = pytest.mark.slow

WRITER = "shop-instance-1-abcde"
PLACE = "\nLOCATION:  exec_simple_query, postgres.c:1"
IN_TEXT = [
    "postgresql://app:PLANTED@shop/app",
    "postgres://app:PLANTED/with@both@shop/app",
    "https://PLANTED@git.example/x",
    "az://backups/shop?sv=2024&sig=PLANTED",
    "host=shop password=PLANTED",
    "host=shop password = 'two PLANTED'",
    "AWS_SECRET_ACCESS_KEY=PLANTED",
    "AccountKey=PLANTED==;",
    '{"client_secret": "PLANTED"}',
    "{'token': 'PLANTED'}",
    "api-key: PLANTED1",
    "Authorization: Bearer PLANTED-PLANTED",
    "alter role app password 'it''s PLANTED'",
    "ALTER ROLE app PASSWORD $x$PLANTED$x$",
    "-----BEGIN EC PRIVATE KEY-----\nPLANTED\n-----END EC PRIVATE KEY-----",
    "SCRAM-SHA-256$4096:PLANTED$abcdef:ghi=",
    "<AWSAccessKeyId>AKIAPLANTED123456789<",
    "eyJhbGciOi.PLANTED.abc",
    "create user app identified with caching_sha2_password by 'PLANTED'",
    'ALTER USER app IDENTIFIED BY "PLANTED"',
    "replay has stopped: Duplicate entry 'it's PLANTED' for key 't.PRIMARY'",
    "replay has stopped: Error 'PLANTED' on query. Query: 'alter table t comment 'PLANTED''",
]
IN_THE_SERVER_LOG = [
    "continued from a line that --tail has cut off, PLANTED')",
    f"ERROR:  42601: syntax error at or near \"PLANTED\"{PLACE}\nSTATEMENT:  select f('PLANTED',\n\t'PLANTED')",
    "\t'PLANTED' in the next piece",
    f"LOG:  00000: statement: select pgp_sym_encrypt(card, 'PLANTED'){PLACE}",
    f"LOG:  00000: duration: 1.2 ms  execute s1: select 'PLANTED'\nDETAIL:  parameters: $1 = 'PLANTED'{PLACE}",
    f"ERROR:  23505: duplicate key\nDETAIL:  Key (k)=(PLANTED) exists.\nCONTEXT:  COPY t, line 1: PLANTED{PLACE}",
    "WARNING:  01000: PLANTED\nLOCATION:  exec_stmt_raise, pl_exec.c:1",
    "STATEMENT:  insert into t values ('" + "x" * 8000,
    "x" * 8000 + "PLANTED",
    "PLANTED')",
    f"PANIC:  53100: could not write to file: No space left on device{PLACE}",
]
HEAD = "2026-03-01T12:00:00.000000Z 7"
IN_THE_LOG_OF_MYSQLD = [
    f"{HEAD} [System] [MY-010931] [Server] mysqld: ready for connections. Version: '8.4.2'",
    f"{HEAD} [ERROR] [MY-010584] [Repl] Replica SQL for channel '': Worker 1 failed executing transaction; Duplicate "
    "entry 'PLANTED' for key 't.PRIMARY', Error_code: 1062; handler error HA_ERR_FOUND_DUPP_KEY",
    f"{HEAD} [ERROR] [MY-010584] [Repl] Replica SQL: Query: 'create table t (\nPLANTED int\n)', Error_code: MY-001050",
    f"{HEAD} [ERROR] [MY-010045] [Server] Event Scheduler: [app@%][shop.nightly] PLANTED",
    f"{HEAD} [ERROR] [MY-012869] [InnoDB] Record in index `k` was not found on update: TUPLE {{[7]PLANTED}}",
    " 0: len 7; hex 504c414e544544; asc PLANTED;;",
    "2026-03-01T12:00:00Z UTC - mysqld got signal 11 ;\nQuery (7f00): select PLANTED",
    f"{HEAD} [ERROR] [MY-012592] [InnoDB] Operating system error number 28 in a file operation.",
]


def unpack(path):
    with tarfile.open(path) as archive:
        return {each.name.removeprefix("shop-report/"): archive.extractfile(each).read().decode() for each in archive}


def plant(shop, kubernetes):
    applied = {"kubectl.kubernetes.io/last-applied-configuration": "PLANTED", "vault.example/template": "PLANTED"}
    shop.cluster["metadata"] |= {"annotations": applied, "managedFields": [{"manager": "PLANTED"}]}
    shop.spec["backup"]["url"] = "s3://key:PLANTED@backups/" + "long/" * 20 + "?token=PLANTED"
    shop.spec["parameters"] = {"work_mem": "32MB", "app.stripe": "PLANTED"}
    settings = json.dumps({"parameters": shop.spec["parameters"]})
    sidecar, own = shop.objects["pods"][6]["spec"]["containers"]
    own["env"] = [{"name": "BOREALIS_SETTINGS", "value": settings}, {"name": "BOREALIS_TOKEN", "value": "PLANTED"}]
    sidecar |= {"env": [{"name": "DSN", "value": "PLANTED"}], "args": ["--key", "PLANTED"]}
    sidecar["livenessProbe"] = {"httpGet": {"httpHeaders": [{"name": "X-Auth", "value": "PLANTED"}]}}
    kubernetes.operator["spec"]["containers"][0]["env"] = [{"name": "HTTPS_PROXY", "value": "PLANTED"}]
    shop.objects["secrets"] = [{"metadata": shop.metadata("shop-master"), "data": {"uri": "PLANTED"}}]
    shop.objects["storageclasses"] = [{"metadata": {"name": "fast"}, "parameters": {"user": "PLANTED"}}]
    for piece in IN_THE_SERVER_LOG:
        shop.write(WRITER, 1, piece)
    shop.write(WRITER, 2, '{"level": "info", "message": "STATEMENT:  select PLANTED', plain=True)
    for number, text in enumerate(IN_TEXT):
        shop.condition(f"Kind{number}", "Failed", f"{'wrapped ' * number}{text}")
        event = {"metadata": shop.metadata("e"), "involvedObject": {"name": "shop"}, "message": text}
        shop.objects["events"].append(event)
        shop.write(WRITER, 3, text, level="error", trace=text)
        shop.write("operator-1", 3, text.replace("\n", " "), plain=True)


def test_no_planted_secret_is_in_the_archive_and_the_rest_is(run, shop, kubernetes, tmp_path):
    plant(shop, kubernetes)
    shop.gauges[WRITER]['borealis_instance_load_by_statement{statement="select PLANTED"}'] = 1
    run("report", "--file", tmp_path / "r.tgz")
    files = unpack(tmp_path / "r.tgz")
    assert [line for text in files.values() for line in text.splitlines() if "PLANTED" in line] == []
    assert "PLANTED" not in "".join(files["status.txt"].split())
    assert [path for path in kubernetes.asked if "secrets" in path] == []
    assert yaml.safe_load(files["objects/dbclusters.yaml"])["items"][0]["spec"]["parameters"]["work_mem"] == "32MB"
    assert all(kept in files[f"logs/{WRITER}.log"] for kept in ("42601", "duration: 1.2 ms", "No space left on device"))


def test_no_row_and_no_statement_of_mysql_is_in_the_archive(run, shop, tmp_path):
    shop.spec.update(engine="mysql", parameters={"init_connect": "set @key = 'PLANTED'"})
    for piece in IN_THE_LOG_OF_MYSQLD:
        shop.write(WRITER, 1, piece)
    run("report", "--file", tmp_path / "r.tgz")
    files = unpack(tmp_path / "r.tgz")
    assert [line for text in files.values() for line in text.splitlines() if "PLANTED" in line] == []
    for kept in ("Version: '8.4.2'", "Error_code: 1062", "MY-010584", "got signal 11", "error number 28 in a file"):
        assert kept in files[f"logs/{WRITER}.log"]


@pytest.mark.parametrize(
    "text",
    [
        'FATAL:  password authentication failed for user "app"',
        "Secret shop-master has no key password: add one",
        "the backup to s3://backups/shop is late",
        "no pre-vote; e33b3076e6557fbd: the writer was heard within its lease",
    ],
)
def test_words_about_secrets_stay(text):
    assert redact_text(text) == text


def test_the_archive_has_every_part_and_only_this_cluster(run, shop, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shop.objects["pods"][0]["status"]["containerStatuses"] = [{"name": "storage", "restartCount": 1}]
    shop.write("shop-storage-0.previous", 1, "last words")
    for name in ("shop-instance-9-fghij", "shop-2", "shop-2-storage-0"):
        shop.objects["events"].append({"metadata": shop.metadata("e"), "involvedObject": {"name": name}})
    result = json.loads(run("report", "shop", "-o", "json").stdout)
    files = unpack(result["file"])
    assert (result["notCollected"], (tmp_path / result["file"]).stat().st_mode & 0o777) == ([], 0o600)
    assert "shop is available" in files["status.txt"]
    assert json.loads(files["status.json"])["quorum"]["current"] == 6
    assert all(version in files["versions.txt"] for version in ("borealis 0.", "v1.34.0", "operator:1", "engine:1"))
    assert "last words" in files["logs/shop-storage-0.previous.log"]
    assert {"logs/operator-1.log", f"logs/{WRITER}.log", f"metrics/{WRITER}.txt", "objects/pods.yaml"} <= files.keys()
    events = yaml.safe_load(files["objects/events.yaml"])["items"]
    assert [each["involvedObject"]["name"] for each in events] == ["shop-instance-9-fghij"]


def test_what_is_forbidden_is_listed_and_the_rest_is_collected(run, kubernetes, tmp_path):
    kubernetes.forbidden |= {"*", "pods/log", "events"}
    assert "more: see not-collected.txt" in run("report", "-f", tmp_path / "r.tgz").stderr
    files = unpack(tmp_path / "r.tgz")
    listed = {line.partition(":")[0] for line in files["not-collected.txt"].splitlines()}
    assert {"objects/events.yaml", "objects/nodes.yaml", f"logs/{WRITER}.log"} <= listed
    assert {"objects/pods.yaml", "objects/operator-pods.yaml", "status.txt"} <= files.keys() - listed


def test_no_file_is_overwritten_and_no_half_is_left(run, tmp_path, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    (tmp_path / "mine").write_text("kept")
    assert "name another file with --file" in run("report", "-f", tmp_path / "mine", code=1).stderr
    assert (tmp_path / "mine").read_text() == "kept"
    monkeypatch.setattr("borealis_manage.operations.logs.read_log", interrupt)
    run("report", "-f", tmp_path / "half", code=130)
    assert not (tmp_path / "half").exists()
