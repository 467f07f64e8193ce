"""Preloads the library that enforces a writer's durability rules, and verifies its view of PostgreSQL's memory.

The library (`preload/answers.c`) holds back a commit whose wait for the volume was cancelled, and blocks replies to
clients after the lease has expired. For both it reads PostgreSQL's private memory by offset (`preload/internals.c`).

Invariant: an instance becomes the writer only after each of those reads has returned what PostgreSQL reports by SQL. A
standby has no waiting commits, so this verification is part of each promotion. Until it has passed, the library holds
back every cancelled commit of a user, by a rule that needs no offset.
docs/design/commit-and-failover.md#layout-verification has the reasons.
"""

import asyncio
import ctypes
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from borealis_engine.contract.volume import Lsn, format_lsn, parse_lsn
from borealis_engine.engines.postgres.log.light_checkpoints import LightCheckpoints
from borealis_engine.engines.postgres.log.mailbox import Mailbox
from borealis_engine.engines.postgres.preload import LIBRARY
from borealis_engine.engines.postgres.sql.session import Session, SqlAddress, rows, session
from borealis_engine.engines.postgres.sql.transaction_ids import with_transaction_id
from borealis_engine.service.host.errors import PromotionFailed, WritingUnsafe
from borealis_engine.service.host.path_aliases import name_library
from borealis_engine.service.host.shared_table import create_table
from borealis_engine.volume import fastpath
from borealis_engine.volume.transport.tasks import stop_tasks

VARIABLE: Final = "BOREALIS_LAYOUT_PROOF"  # names the table's file to the library
MAGIC: Final = b"borealis-proof-1"
FILE: Final = "layout-proof"
POLL_S: Final = 0.002
_COMMIT: Final = "select pg_logical_emit_message(true, 'borealis', 'layout')::text"  # an LSN below the commit's end
_CANCEL: Final = "select pg_cancel_backend(pid) from pg_stat_get_activity(%s) where wait_event = 'SyncRep'"
_LOGGED: Final = "select pg_current_wal_flush_lsn()::text"
_CONFIRMED: Final = "select flush_lsn::text from pg_stat_get_wal_senders() where sync_state = 'sync'"


class _ProofTable(ctypes.Structure):
    """Mirrors the shared memory struct in `preload/layout_proof.c`, which documents the fields."""

    _fields_ = (
        ("magic", ctypes.c_char * len(MAGIC)),
        ("users", ctypes.c_uint64),
        ("witness", ctypes.c_uint64),
        ("proven", ctypes.c_uint64),
        ("waited", ctypes.c_uint64),
        ("written", ctypes.c_uint64),
        ("flushed", ctypes.c_uint64),
        ("socket_found", ctypes.c_uint64),
    )


def preload(variables: Mapping[str, str]) -> Mapping[str, str]:
    """Return `variables` with the PostgreSQL-specific library prepended to LD_PRELOAD."""
    return {**variables, "LD_PRELOAD": f"{name_library(LIBRARY)} {variables.get('LD_PRELOAD', '')}".strip()}


class WriterRules:
    """The preloaded library's shared state for a server that may be promoted, and the checks of its memory offsets.

    If the server has not loaded the library, the checks are skipped.
    """

    def __init__(self, folder: Path, data: Path) -> None:
        """Create the shared memory files in `folder`, which must be accessible to PostgreSQL, or raise AttachFailed."""
        self._file = folder / FILE
        self._table = _ProofTable.from_buffer(create_table(self._file, bytes(_ProofTable(magic=MAGIC))))
        self.light_checkpoints = LightCheckpoints(folder)
        library = fastpath.library()
        self.mailbox = None if library is None else Mailbox(library, folder, data)  # commits use it after the proof

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment variables that give the preloaded library the paths of the shared memory files."""
        mailbox = self.mailbox.environment if self.mailbox else {}
        return {VARIABLE: str(self._file), **self.light_checkpoints.environment, **mailbox}

    async def prove_waiting(self, sql_address: SqlAddress, other: Session) -> None:
        """Verify that the preloaded library can detect a commit whose wait for synchronous replication was cancelled.

        This commits in a new session, cancels the wait from the session `other`, and raises WritingUnsafe unless the
        library has read the commit's LSN. PostgreSQL must be promoted, and the log writer must not be streaming yet, so
        that the commit does wait.
        """
        if not self._table.users:
            return
        async with session(sql_address) as witness:
            commit = asyncio.create_task(self._commit(witness))
            try:
                while not await rows(other, _CANCEL, (witness.info.backend_pid,)):
                    if (await asyncio.wait({commit}, timeout=POLL_S))[0]:
                        commit.result()
                        raise PromotionFailed("a commit has returned before the volume had it; see who may replicate")
                begun = await commit
            finally:
                await stop_tasks(commit)
            _require_between(witness, "a waiting commit", self._table.waited, begun, await _read_lsn(other, _LOGGED))

    async def prove_confirmation(self, witness: Session) -> None:
        """Verify with a test commit that the preloaded library reads PostgreSQL's memory at the right offsets.

        Raise WritingUnsafe unless the library finds a commit with `synchronous_commit = local`, the LSN that the volume
        has acknowledged, and the session's client socket. On success, the library starts to rely on these offsets. Call
        this after `prove_waiting`, once the log writer is streaming.
        """
        if not self._table.users:
            return
        begun = await self._commit(witness, "local")
        _require_between(witness, "a local commit", self._table.waited, begun, await _read_lsn(witness, _LOGGED))
        begun = await self._commit(witness)
        # The log writer reports both together. Two equal adjacent words distinguish them from the sent position.
        seen = (self._table.written, self._table.flushed)
        confirmed = await _read_lsn(witness, _CONFIRMED)
        for lsn in seen:
            _require_between(witness, "the volume's confirmation", lsn, begun, confirmed)
        if not self._table.socket_found:
            raise _refuse(witness, "a client's socket", "answers go to another one")
        self._table.proven = 1

    async def _commit(self, witness: Session, level: str = "on") -> Lsn:
        """Make a test commit for the preloaded library to observe. Return an LSN just below the commit record's end."""
        self._table.witness = witness.info.backend_pid
        await witness.execute(f"set synchronous_commit = {level}".encode())
        return await with_transaction_id(witness, lambda: _read_lsn(witness, _COMMIT))


async def _read_lsn(connection: Session, query: str) -> Lsn:
    found = await rows(connection, query)
    if not found:
        raise PromotionFailed("the log writer is not PostgreSQL's synchronous standby")
    return parse_lsn(str(found[0][0]))


def _require_between(witness: Session, what: str, seen: int, above: Lsn, up_to: Lsn) -> None:
    """Raise WritingUnsafe unless `seen`, an LSN that the preloaded library read from memory, is in the expected range.

    The range spans only a few dozen bytes if no other session writes, so a wrong memory offset is unlikely to pass.
    """
    if not above < seen <= up_to:
        expected = f"{format_lsn(above)} to {format_lsn(up_to)}"
        raise _refuse(witness, what, f"it reads {format_lsn(seen)} where PostgreSQL reports {expected}")


def _refuse(witness: Session, what: str, evidence: str) -> WritingUnsafe:
    return WritingUnsafe(
        f"{LIBRARY.name} cannot find {what} in the memory of PostgreSQL "
        f"{witness.info.parameter_status('server_version')} ({evidence}), so this instance cannot be a safe writer: "
        "use the PostgreSQL of Borealis's engine image, or a release of Borealis that knows this one"
    )
