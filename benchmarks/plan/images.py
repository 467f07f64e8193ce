"""The parts on images, and on what is made from them: backups and clones."""

import asyncio
import shutil

from borealis_engine.host.account import make_private
from borealis_engine.images.capture import Capture
from borealis_engine.images.write_notes import WriteNotes
from borealis_engine.postgres.image_files import FILES

from benchmarks import attach, backup, capture, history, pages, rpo, settings, travel
from benchmarks.peer import accounts
from benchmarks.plan.run import FIRST_PORT, PORTS, Run
from benchmarks.settling import await_image
from benchmarks.stock import StockServer


def measure_pages(run: Run) -> dict[str, float]:
    size, bench = run.size, run.bench
    run.say("commits with and without the materializer")
    with run.running("pages", readers=0, parameters=pages.PARAMETERS, storage=pages.STORAGE) as cluster:
        accounts.load(bench, cluster.database, size.pages_scale)
        found = pages.measure(
            bench, cluster, rounds=size.pages_rounds, seconds=size.pages_s, without_s=size.pages_without_s, say=run.say
        )
    return pages.summarise(found)


def measure_capture(run: Run) -> dict[str, float]:
    size, bench = run.size, run.bench
    root = run.scratch / "capture"
    make_private(root, run.account)
    notes = WriteNotes(root / "notes")
    server = StockServer(
        name="capture",
        root=root,
        port=FIRST_PORT + PORTS.index("capture"),
        binaries=run.binaries,
        account=run.account,
        settings=capture.SETTINGS,
        synchronous=False,
        fsync=False,
        variables=notes.environment,
    )
    try:
        server.start()
        run.say(f"loading scale {size.capture_scale} for images")
        bench.load(server.database, size.capture_scale, fillfactor=capture.FILLFACTOR)
        subject = capture.Subject(bench, server.database, Capture(root / "data", root / "spool", FILES, notes=notes))
        return capture.measure(subject, megabytes=size.capture_mb, seconds=size.capture_s, say=run.say)
    finally:
        server.stop()
        shutil.rmtree(root, ignore_errors=True)


def measure_history(run: Run) -> dict[str, float]:
    size, bench = run.size, run.bench
    run.say(f"{size.history_gb:g} GB of log through claims of {history.CLAIM >> 30} GiB")
    with run.running("history", readers=0, parameters={}, storage=history.STORAGE) as cluster:
        found = history.measure(
            bench, cluster, gigabytes=size.history_gb, say=run.say, attachments=size.history_readers
        )
    return history.summarise(found)


def measure_backup(run: Run) -> dict[str, float]:
    size, bench = run.size, run.bench
    store = run.scratch / "store"
    store.mkdir()
    run.say("commits with and without a backup, and a restore")
    with (
        run.running("backup", readers=0, storage=pages.STORAGE) as cluster,
        run.stock("fsync", settings.ask(cluster.database)) as stock,
    ):
        bench.load(cluster.database, size.scale)
        load = backup.measure_load(bench, cluster, store, rounds=size.backup_rounds, seconds=size.backup_s, say=run.say)
        found = backup.summarise(load)
        for gigabytes in size.restore_gb:
            found |= backup.measure_restore(bench, cluster, stock, store, gigabytes=gigabytes, say=run.say)
    shutil.rmtree(store)
    return found


def measure_rpo(run: Run) -> dict[str, float]:
    run.say("what the backup lacks when everything dies at once")
    return rpo.summarise(asyncio.run(rpo.measure(rounds=run.size.disasters, say=run.say)))


def measure_clones(run: Run) -> dict[str, float]:
    run.say(f"{run.size.clones} clones at once")
    with run.running("clones", readers=0, parameters={}) as cluster:
        attach.load(run.bench, cluster.database, 0.1)
        await_image(cluster)
        return travel.measure_many(cluster, run.size.clones)
