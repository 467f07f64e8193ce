"""Counts the rows of small InnoDB tables in a page image (fil0types.h, fsp0fsp.h, page0types.h and rem/rec.h)."""

import re
import struct
from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import Final

from borealis_engine.engines.mysql.search.statements import TableName
from borealis_engine.instance.sql_engine.search import LARGE_TABLE, StoredFiles

SMALL_TABLE: Final = 16 << 20  # bytes of files whose rows are counted; InnoDB takes 9 MiB for half a MiB of rows
_PAGE: Final = 16 << 10
_HEADER: Final = struct.Struct(">24xH16xH10xH8xHQ")  # type, size of the heap, records, level, index
_ENOUGH: Final = 20_000  # rows, at which the count ends
_INDEX: Final = 17855
_IS_COMPACT: Final = 0x8000
_INFIMUM: Final = 99
_IS_DELETED: Final = 0x20
# Page 0 has a descriptor for each extent, with a bitmap of its free pages
_EXTENT = 64
_FIRST_BITMAP = 174
_DESCRIPTOR = 40
_FILE: Final = re.compile(r"([^/]+)/([^#]+)(?:#p#.*)?\.ibd")
_ESCAPED: Final = re.compile(r"@00([0-7][0-9a-f])|@[0-9a-f]{4}|@..")


class StoredTables:
    """The InnoDB files of one page image, by table name. A binlog search updates the names as it finds renames."""

    def __init__(self, files: StoredFiles) -> None:
        self._files = files
        self._sizes = defaultdict[TableName, dict[str, int]](dict)
        for path, size in files.list_sizes().items():
            if found := _FILE.fullmatch(path):
                self._sizes[_simplify((_unescape(found[1]), _unescape(found[2])))][path] = size

    def rename_table(self, old: TableName, new: TableName) -> None:
        """Record that a table was renamed, so that its files are found under the new name."""
        if sizes := self._sizes.pop(_simplify(old), None):
            self._sizes[_simplify(new)] = sizes

    def forget_tables(self, database: str, table: str) -> None:
        """Forget the files of a dropped or truncated table, or of the whole database if `table` is empty."""
        name = _simplify((database, table))
        for each in [name] if table else [each for each in self._sizes if each[0] == name[0]]:
            self._sizes.pop(each, None)

    def count_rows(self, name: TableName) -> int:
        """Return a table's row count in the page image, or LARGE_TABLE if it is too large to count."""
        sizes = self._sizes.get(_simplify(name), {})
        if sum(sizes.values()) > SMALL_TABLE:
            return LARGE_TABLE
        return sum(_count_in_file(b"".join(self._files.read_parts(path))) for path in sizes)


def _unescape(name: str) -> str:
    return _ESCAPED.sub(lambda found: chr(int(found[1], 16)) if found[1] else "?", name)


def _simplify(name: TableName) -> TableName:
    """Normalize a table name. Non-ASCII letters become `?`, since file names encode them by a MySQL-specific table."""
    database, table = (each.encode("ascii", "replace").decode().lower() for each in name)
    return database, table


def _count_in_file(content: bytes) -> int:
    """Count the records in the leaf pages of the clustered index, which has the lowest index ID."""
    counts = Counter[int]()
    for page in _list_used(content):
        kind, heap, records, level, index = _HEADER.unpack_from(page)
        if kind == _INDEX and not level and counts[index] <= _ENOUGH:
            counts[index] += records - (_count_deleted(page, records) if heap & _IS_COMPACT else 0)
    rows = counts[min(counts, default=0)]
    return rows if rows <= _ENOUGH else LARGE_TABLE


def _list_used(content: bytes) -> Iterator[bytes]:
    for number in range(len(content) // _PAGE):
        extent, place = divmod(number, _EXTENT)
        if not content[_FIRST_BITMAP + extent * _DESCRIPTOR + place // 4] >> place % 4 * 2 & 1:
            yield content[number * _PAGE : (number + 1) * _PAGE]


def _count_deleted(page: bytes, records: int) -> int:
    at = _INFIMUM
    deleted = 0
    for _ in range(records):
        at = (at + int.from_bytes(page[at - 2 : at])) % _PAGE
        deleted += bool(page[at - 5] & _IS_DELETED)
    return deleted
