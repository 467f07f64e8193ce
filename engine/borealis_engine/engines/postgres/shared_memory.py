"""Decides where PostgreSQL's shared memory lies, and whether the pod has enough memory for it."""

import logging
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from borealis_engine.engines.postgres.postmaster import LAUNCHER
from borealis_engine.engines.postgres.settings import render_arguments
from borealis_engine.instance.sql_engine.setup import MIB
from borealis_engine.service.host.account import Account
from borealis_engine.service.host.memory import memory

log = logging.getLogger(__name__)
# A quarter of the memory is for buffers, a quarter for other shared memory, the rest for sessions and files
MEMORY_SHARE: Final = 4
MEMINFO: Final = Path("/proc/meminfo")
POSIX_FOLDER: Final = Path("/dev/shm")


def measure_shared_memory(command: Sequence[str], account: Account | None, *, data: Path) -> int:
    """Return the bytes of shared memory of the server that `command` would start in `data`. This function blocks.

    Raise CommandFailed if PostgreSQL refuses the command.
    """
    return int(LAUNCHER.run([*command, "-C", "shared_memory_size"], account, cwd=data)) * MIB


def explain_shortage(size: int, *, buffers: int) -> str:
    """Return an error message if `size` bytes of shared memory have too much beside the buffers, or else ""."""
    needs = size - buffers
    if needs <= (most := memory() // MEMORY_SHARE):
        return ""
    return (
        f"PostgreSQL would take {needs // MIB} MiB of memory beside its buffers, and {most // MIB} MiB are for that:"
        " choose a lower value or a larger instance class"
    )


def fits_huge_pages(size: int, *, limit: int) -> bool:
    """Return whether the shared memory fits into the pod's huge pages, and log a warning if it does not.

    The kernel would map more than the pod's `limit`, and later kill the process that touches the excess.
    """
    if not re.search(r"Hugepagesize:\s+2048 kB", MEMINFO.read_text()):  # not every build can choose another size
        log.warning("huge pages are not used: their default size on this Kubernetes node is not 2 MiB")
        return False
    if size > limit:
        log.warning("huge pages are not used: raise spec.instance.hugePages to at least %dMi", size // MIB)
    return size <= limit


def claim_posix_memory() -> list[str]:
    """Remove the segments of killed servers, and return the arguments that keep parallel queries off the disk.

    No other server with these arguments may use the same /dev/shm.
    """
    for segment in POSIX_FOLDER.glob("PostgreSQL.*"):
        segment.unlink(missing_ok=True)
    return render_arguments({"dynamic_shared_memory_type": "posix"})
