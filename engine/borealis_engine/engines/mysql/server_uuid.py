"""Derives a stable `server_uuid` for each instance, so that restarts do not grow the GTID set.

Invariant: no GTID identifies two different transactions that clients may have seen. Reusing a UUID is safe because a
new writer has applied the whole log, so its numbering continues after all its earlier GTIDs. A restore or a backtrack
discards committed transactions, but it also changes the volume's identity or the log branch, from which the UUID is
derived.

See docs/design/mysql.md#server-uuids.
"""

import re
from pathlib import Path
from typing import Final
from uuid import UUID, uuid5

from borealis_engine.volume.core.history import branch_start
from borealis_engine.volume.core.messages import History

_NAMESPACE: Final = UUID("b04ea115-0000-4000-8000-000000000002")
_POD_SUFFIX: Final = re.compile(r"-[0-9a-z]{5}$")  # by which the pods of one instance differ


def choose_uuid(volume: str, history: History, pod: str) -> UUID:
    """Derive an instance's stable `server_uuid` from its pod name, the volume's ID and the current log branch.

    `volume` is `VolumeConfig.backup_uid`.
    """
    return uuid5(_NAMESPACE, f"{volume}/{branch_start(history)}/{_POD_SUFFIX.sub('', pod)}")


def write_uuid(data: Path, uuid: UUID) -> None:
    """Write `auto.cnf`, so that mysqld uses this UUID instead of generating a random one."""
    file = data / "auto.cnf"
    file.write_text(f"[auto]\nserver-uuid={uuid}\n")
    file.chmod(0o600)  # mysqld ignores a file that all may write
