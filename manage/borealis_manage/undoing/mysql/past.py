"""Describes MySQL's tables, and encodes their rows and keys for the `ChangeFile`.

A row is the values that `TableColumn.selected` returns. A key has one form, whether it comes from SELECT or the binlog.
"""

import hashlib
import json
import marshal
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from functools import cached_property
from typing import Final, cast

from borealis_engine.contract.mysql_names import quote_name

from borealis_manage.importing.mysql.servers import ImportSession, decode, encode, unquote_name
from borealis_manage.importing.mysql.tables import Row, TargetTable
from borealis_manage.restoring.mysql import catalog
from borealis_manage.restoring.mysql.catalog import DescribedColumn

type TableName = tuple[str, str]  # database and table
_FORMAT: Final = 2  # the last one in which equal values have equal bytes
_NORMAL_FORMS: Final[Mapping[str, Callable[[bytes], bytes]]] = {  # by data_type
    **dict.fromkeys(("tinyint", "smallint", "mediumint", "int", "bigint", "year"), lambda text: b"%d" % int(text)),
    **dict.fromkeys(("float", "double"), lambda text: repr(float(text)).encode()),
    **dict.fromkeys(("time", "datetime", "timestamp"), lambda text: re.sub(rb"\.0*$|(\.\d*?)0+$", rb"\1", text)),
    "decimal": lambda text: f"{Decimal(text.decode()):f}".encode(),
    "json": lambda text: ascii(json.loads(decode(text))).encode(),
}
_CODECS: Final = {"latin1": "cp1252", "ucs2": "utf-16-be", "utf16": "utf-16-be", "utf32": "utf-32-be"}
# JSON can hold dates, times and binary strings, which its text does not tell from strings
_IS_OPAQUE: Final = (
    "coalesce(cast({0} as char) regexp '\"(base64:type|[0-9]{{4}}-[0-9]{{2}}-|-?[0-9]+:[0-9]{{2}}:)' "
    "and {0} <> cast(cast({0} as char) as json), false)"
)
OPAQUE: Final = "JSON values of {} contain dates or binary strings, which SQL cannot copy"
_BINARY: Final = ("binary", "blob", "geom", "point", "line", "polygon")


def encode_values(values: Iterable[str | bytes | None]) -> bytes:
    """Return the encoding of a row or a key."""
    return marshal.dumps(tuple(values), _FORMAT)


def decode_values(data: bytes) -> Row:
    """Return the values of `encode_values`."""
    return cast(Row, marshal.loads(data))


def decode_path(key: bytes) -> tuple[str, str]:
    """Return the table of an encoded key."""
    return cast(tuple[str, str], marshal.loads(key)[:2])


@dataclass(frozen=True, kw_only=True)
class MysqlTable:
    """A table as the catalog describes it. Implements `PastTable`."""

    path: tuple[str, str]
    columns: Sequence[DescribedColumn]
    key: Sequence[int]  # the indexes of the columns that identify a row; empty if there are none
    stand_in: str = ""  # the quoted name of the table that takes the rows of a dropped one

    @classmethod
    def read(cls, session: ImportSession, path: tuple[str, str]) -> MysqlTable:
        """Return a table. It has no columns if it does not exist."""
        columns = catalog.read_columns(session, path)
        names = [each.name for each in columns]
        key = next(iter(catalog.list_keys(session, path)), [])
        return cls(path=path, columns=columns, key=[names.index(name) for name in key])

    @property
    def identity(self) -> tuple[str, str]:
        """The database and the name."""
        return self.path

    @property
    def layout(self) -> object:
        """The names and types of the columns, and the key."""
        return [(each.name, each.type, each.collation, each.generated) for each in self.columns], self.key

    @property
    def title(self) -> str:
        """The name with its database."""
        return ".".join(self.path)

    @property
    def name(self) -> str:
        """The quoted name of the table, or of its stand-in."""
        return self.stand_in or quote_name(*self.path)

    @cached_property
    def target(self) -> TargetTable:
        """The table as the binlog's parser takes it."""
        return TargetTable(name=self.name, columns=self.columns)

    @cached_property
    def key_columns(self) -> list[DescribedColumn]:
        """The columns that identify a row."""
        return [self.columns[number] for number in self.key]

    def find_key(self, row: Row) -> bytes:
        """Return the address and version of a whole row. Without a key, that is a digest, which twins share."""
        if not self.key:
            return hashlib.blake2b(encode_values((*self.path, *self.normalize_row(row))), digest_size=24).digest()
        return self.encode_key([row[number] for number in self.key])

    def normalize_row(self, row: Row) -> Row:
        """Return the stored values in a form that is the same for SELECT and the binlog. It is no valid input."""
        return [_normalize(each, value) for each, value in zip(self.columns, row, strict=True) if not each.generated]

    def render_copy(self, alias: str, *, generated: bool = True) -> str:
        """Return the list with which CREATE TABLE ... SELECT copies the columns.

        It would garble a label with an emoji, which the catalog shows as `?`. Such an ENUM or SET becomes its number.
        """
        columns = [each for each in self.columns if generated or not each.generated]
        return ", ".join(
            f"{exact} as {each.name}" if each.kind in ("enum", "set") and "?" in each.type else f"{alias}.{each.name}"
            for each, exact in zip(columns, select_values(alias, columns), strict=True)
        )

    def render_digest(self, alias: str) -> str:
        """Return an expression that is equal for equal rows."""
        stored = select_values(alias, (each for each in self.columns if not each.generated))
        values = ", ".join(f"ifnull(sha2({each}, 256), '')" for each in stored)
        return f"cast(unhex(sha2(concat_ws(',', {values}), 256)) as binary(32))"

    def encode_key(self, values: Row) -> bytes:
        """Return the address and version of the row with these values of its key."""
        return encode_values((*self.path, *map(_normalize, self.key_columns, values, strict=True)))

    def render_match(self, alias: str, keys: Iterable[bytes]) -> bytes:
        """Return the condition for the rows with these keys."""
        columns = self.key_columns
        names = [encode(f"{alias}.{each.name}") for each in columns]
        rows = (
            [each.render(value) for each, value in zip(columns, decode_values(key)[2:], strict=True)] for key in keys
        )
        if any(each.kind in ("enum", "set") for each in columns):  # in a list of rows, their numbers match nothing
            equalities = (b" and ".join(map(b" = ".join, zip(names, row, strict=True))) for row in rows)
            return b"(" + b" or ".join(equalities) + b")"
        return b"(" + b",".join(names) + b") in ((" + b"),(".join(map(b",".join, rows)) + b"))"

    def render_join(self, left: str, right: str) -> str:
        """Return the condition that two rows have the same key."""
        return " and ".join(f"{left}.{each.name} = {right}.{each.name}" for each in self.key_columns) or "false"

    def show_row(self, data: bytes) -> dict[str, str | None]:
        """Return the values of an image by the names of the columns."""
        pairs = zip(self.columns, decode_values(data), strict=True)
        return {unquote_name(each.name): None if value is None else _show(each, value) for each, value in pairs}


def select_values(alias: str, columns: Iterable[DescribedColumn]) -> list[str]:
    """Return the expressions that read columns exactly."""
    return [replace(each, name=f"{alias}.{each.name}").selected for each in columns]


def render_opaque(columns: Iterable[DescribedColumn]) -> str:
    """Return the condition that a row `t` has JSON which its text does not describe exactly."""
    stored = (each for each in columns if each.kind == "json" and not each.generated)
    return " or ".join(_IS_OPAQUE.format(f"t.{each.name}") for each in stored) or "false"


def _normalize(column: DescribedColumn, value: bytes | None) -> bytes | None:
    return value if value is None or column.kind not in _NORMAL_FORMS else _NORMAL_FORMS[column.kind](value)


def _show(column: DescribedColumn, value: bytes) -> str:
    if any(each in column.kind for each in _BINARY):
        return f"0x{value[:100].hex()}"
    is_text = column.kind.endswith(("char", "text"))
    return value.decode(_CODECS.get(column.charset, "utf-8") if is_text else "utf-8", errors="replace")
