"""Finds the pages that PostgreSQL's server log reports as invalid, for example after a checksum failure."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from borealis_engine.engines.postgres.image_files import SEGMENT_PAGES
from borealis_engine.instance.sql_engine.damage import MOST, DamagedPage, Harm
from borealis_engine.service.paths import exists
from borealis_engine.volume.proto.pages import PAGE

# ERRCODE_DATA_CORRUPTED of bufmgr.c and storage.c. PostgreSQL 18 reads several pages at once, and quotes the path
_INVALID: Final = re.compile(
    r"(?m)^(?:WARNING|ERROR|FATAL):  XX001: "
    r"(?:invalid page in block|(?:zeroing out )?\d+ invalid pages among blocks) "
    r"(?P<first>\d{1,10})(?:\.\.(?P<last>\d{1,10}))? "
    r'of relation "?(?P<relation>(?:global|base/\d{1,10})/\d{1,10})(?P<fork>_fsm|_vm)?\b'
)


def find_invalid_pages(text: str, data: Path) -> Iterator[DamagedPage]:
    """Yield the invalid pages that a log excerpt reports. Temporary relations are ignored."""
    if "XX001" not in text:
        return
    for found in _INVALID.finditer(text):
        first = int(found["first"])
        last = min(int(found["last"] or first), first + MOST)
        fork = found["relation"] + (found["fork"] or "")
        harm = Harm.NONE if found["fork"] else _find_harm(data, found["relation"])
        for block in range(first, last + 1):
            segment, page = divmod(block, SEGMENT_PAGES)
            path = f"{fork}.{segment}" if segment else fork
            yield DamagedPage(path=path, offset=page * PAGE, size=PAGE, harm=harm)


def _find_harm(data: Path, relation: str) -> Harm:
    return Harm.UNLOGGED if exists(data / f"{relation}_init") else Harm.LOGGED
