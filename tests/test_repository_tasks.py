"""No task of the engine can end unseen: it is watched, or its owner takes its result."""

import re
from pathlib import Path

ENGINE = Path(__file__).parents[1] / "engine" / "borealis_engine"
BARE = re.compile(r"\b(?:asyncio|loop)\.(?:create_task|ensure_future)\(|\bThread\(")
# Files that start tasks or threads without `transport.tasks`: how many, and who learns of their errors
TAKEN = {
    "offsite/backup/log_copier.py": (1, "_read_log takes the result of each upload"),
    "offsite/backup/origin.py": (1, "the reader awaits each read"),
    "offsite/export/download.py": (1, "_copy awaits each recording"),
    "volume/client/blob_stream.py": (1, "the upload takes the result of each delivery"),
    "volume/client/hedging.py": (1, "the caller takes each result"),
    "volume/client/images.py": (1, "gather_lists takes each result"),
    "volume/client/publication.py": (1, "the publication takes each result"),
    "service/early_probes.py": (1, "without the thread the liveness probe fails"),
    "service/http.py": (1, "a failed handshake closes its connection, and is counted"),
    "main/storage.py": (1, "any end stops the process"),
    "service/host/directories.py": (1, "wait_empty awaits it"),
    "service/host/node_disk.py": (1, "the thread logs its error, and a later call starts another"),
    "volume/client/creation.py": (1, "make awaits it"),
    "instance/images/piece_reader.py": (1, "the caller awaits all"),
    "instance/cache/fetching/native_pages.py": (1, "the thread reports its end"),
    "instance/agent/imaging/imaging.py": (3, "make_if_due takes the result of each publication; _in_thread awaits it"),
    "instance/agent/serverless/auto_pause.py": (2, "serve takes the result; the other only waits for an event"),
    "instance/agent/supervisor.py": (1, "an error ends the incarnation"),
    "instance/agent/attachment.py": (3, "two only wait for an event; _find_last_commit takes the result"),
    "instance/agent/settings/key_keeper.py": (1, "it only waits for an event"),
    "instance/logins/service.py": (1, "the thread reports its end"),
    "instance/logins/sts.py": (1, "it returns its errors to the logins that wait"),
    "engines/postgres/writer_rules.py": (1, "prove_waiting awaits it"),
    "engines/mysql/sql/blockers.py": (1, "unblocked takes its result"),
    "engines/mysql/sql/checksums.py": (1, "_giving_way takes its result"),
    "engines/mysql/log/applier.py": (1, "look takes its result"),
    "instance/agent/failover/takeover.py": (1, "unless_ended awaits it"),
    "instance/agent/upgrade/upgrader.py": (2, "unless_pages_lost takes the result; the other only waits for an event"),
    "offsite/regions/gateway.py": (1, "it only waits for an event"),
    "offsite/regions/log_stream.py": (1, "frames takes its result"),
    "offsite/regions/relay.py": (2, "_relay awaits it; _race takes the result of the first that ends"),
    "storage/server/background.py": (1, "the thread reports its end and its steps"),
    "volume/transport/port.py": (1, "any end closes the connection, and is counted"),
}


def test_every_task_is_watched_or_awaited() -> None:
    files = {str(path.relative_to(ENGINE)): path for path in ENGINE.rglob("*.py") if "testing" not in path.parts[-3:]}
    found = {
        name: len(BARE.findall(path.read_text())) for name, path in files.items() if name != "volume/transport/tasks.py"
    }
    more = {name: count for name, count in found.items() if count > TAKEN.get(name, (0, ""))[0]}
    assert not more, "use transport.tasks.start_task, or say in TAKEN who learns of the task's error"
    assert [name for name in TAKEN if not found.get(name)] == [], "TAKEN names a file that starts no task"
