"""Builds test databases whose transaction or multixact IDs are about to run out or wrap around."""

import subprocess
from enum import Enum
from pathlib import Path
from typing import Final

from borealis_engine.contract.statistics import STOP_AGE
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.formats.majors import LAYOUTS, LONG_MEMBER_NAMES_SINCE
from borealis_engine.engines.postgres.formats.wal_format import SEGMENT_MIB
from borealis_engine.engines.postgres.initdb import pack_image, run_initdb, run_once, segment_name
from borealis_engine.engines.postgres.postmaster import LAUNCHER
from borealis_engine.engines.postgres.testing import place
from borealis_engine.engines.postgres.upgrade.status_folders import COPIED
from borealis_engine.service.host.account import Account, choose_account, make_private, own
from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.volume.proto.image import Image

FORGOTTEN: Final = "forgotten"  # the name of the prepared transaction
LEFT: Final = 3000  # IDs until the stop, give or take a few
OLD_LSN: Final = 4 << 40
_STEP: Final = 1_430_000_000  # IDs between two vacuums; below STOP_AGE
_PAGE: Final = 8192
_PAGES_PER_SEGMENT: Final = 32


class Counter(Enum):
    """The kind of ID that a test exhausts: transaction or multixact IDs. The value is SQL that consumes them."""

    TRANSACTIONS = "do $$ begin loop perform pg_current_xact_id(); commit; end loop; end $$"
    # A row that is locked, and then updated in a subtransaction, needs a multixact. A sequential scan would take
    # quadratic time, because the prepared transaction keeps all versions of the row
    MULTIXACTS = """
        do $$ declare newest tid := (select ctid from busy); begin loop
            set local enable_seqscan = off;
            perform from busy where ctid = newest for share;
            begin
                update busy set n = n + 1 where ctid = newest returning ctid into newest;
            exception when division_by_zero then null; end;
            commit;
        end loop; end $$
    """


def make_old_image(binaries: Binaries, counter: Counter) -> Image:
    """Return the database from `create_old_database` as an initial page image."""
    with place() as folder:
        return pack_image(binaries, create_old_database(binaries, counter, folder / "old"), choose_account())


def create_old_database(binaries: Binaries, counter: Counter, folder: Path) -> Path:
    """Create a data directory in `folder` that has nearly run out of transaction or multixact IDs, and return it.

    It contains an abandoned prepared transaction of the role `app`, which locks a table in the database `app`. Vacuum
    cannot freeze that table, so the wraparound limit does not advance until the transaction is rolled back.
    """
    account = choose_account()
    make_private(folder, account)
    data = folder / "data"
    run_initdb(binaries, data, account)
    run_once(binaries, data, account)

    def run(database: str, *statements: str) -> None:
        _run_alone(binaries, data, account, database, statements)

    run("postgres", "create role app", "create database app owner app")
    run("app", "set role app", "create table locked (i int)", "create table busy as select 0 as n")
    _advance(binaries, data, account, counter)
    lock = "lock table locked in share update exclusive mode"
    run("app", "set role app", "begin", lock, f"prepare transaction '{FORGOTTEN}'")
    return data


def make_wrapping_image(binaries: Binaries) -> Image:
    """Return the initial page image of a healthy test database whose counters are about to wrap around.

    Its transaction IDs, multixact IDs, multixact members and OIDs are each LEFT values short of wrapping. Its WAL
    starts one segment before OLD_LSN, as in a database that has run for a long time.
    """
    account = choose_account()
    last = (1 << 32) - LEFT
    segment = SEGMENT_MIB << 20
    with place() as folder:
        make_private(folder / "old", account)
        data = folder / "old" / "data"

        def reset(*options: str) -> None:
            own(data, account)
            LAUNCHER.run([binaries.path("pg_resetwal"), *options, str(data)], account, cwd=data.parent)

        run_initdb(binaries, data, account)
        run_once(binaries, data, account)
        for value in (last - 2 * _STEP, last - _STEP, last):
            for name in COPIED:
                _create_segment(binaries.major, data, name, value)
            reset(f"--next-transaction-id={value}", f"--multixact-ids={value},{value}", f"--multixact-offset={value}")
            for database in ("template0", "template1", "postgres"):
                _run_alone(binaries, data, account, database, ("vacuum freeze",))
        reset(f"--next-oid={last}", f"--next-wal-file={segment_name(1, OLD_LSN - segment, segment)}")
        run_once(binaries, data, account)
        return pack_image(binaries, data, account)


def _create_segment(major: int, data: Path, folder: str, value: int) -> None:
    """Create the empty SLRU segment file, in a folder such as pg_xact, that covers the ID `value`."""
    offsets = _PAGE // LAYOUTS[major].multixact_offset_size
    per_page = {"pg_xact": 4 * _PAGE, "pg_multixact/offsets": offsets, "pg_multixact/members": 1636}
    number = value // per_page[folder] // _PAGES_PER_SEGMENT
    digits = 15 if folder.endswith("members") and major >= LONG_MEMBER_NAMES_SINCE else 4
    (data / folder / f"{number:0{digits}X}").write_bytes(bytes(_PAGES_PER_SEGMENT * _PAGE))


def _advance(binaries: Binaries, data: Path, account: Account | None, counter: Counter) -> None:
    """Advance a counter to just before exhaustion, and create the SLRU segment for its next value."""
    value = STOP_AGE - LEFT  # multixacts stop at the same age (multixact.c)
    if counter is Counter.TRANSACTIONS:
        option = f"--next-transaction-id={value}"
        folder = "pg_xact"
    else:
        option = f"--multixact-ids={value},1"
        folder = "pg_multixact/offsets"
    LAUNCHER.run([binaries.path("pg_resetwal"), option, str(data)], account, cwd=data.parent)
    _create_segment(binaries.major, data, folder, value)
    own(data, account)


def _run_alone(
    binaries: Binaries, data: Path, account: Account | None, database: str, statements: tuple[str, ...]
) -> None:
    """Run statements in single-user mode, so that autovacuum cannot freeze the test's tables in the meantime."""
    done = subprocess.run(
        [binaries.path("postgres"), "--single", "-D", str(data), "-c", "exit_on_error=on", database],
        input="".join(f"{statement}\n" for statement in statements),
        capture_output=True,
        text=True,
        cwd=data.parent,
        user=account.uid if account else None,
        group=account.gid if account else None,
        check=False,
    )
    if done.returncode:
        raise CommandFailed(done.stderr)
