"""Parses the session's state that a QUERY event carries (statement_events.h in MySQL's source)."""

import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

_QUERY: Final = struct.Struct("<27xBxxH")  # sizes of the database's name and of the status variables
# Status variables: the sizes of the fixed ones, and how many counted strings the others have
_FIXED: Final = {0: 4, 1: 8, 3: 4, 4: 6, 7: 2, 8: 2, 9: 8, 10: 4, 13: 3, 16: 1, 17: 8}
_STRINGS: Final = {5: 1, 6: 1, 11: 2}
_SQL_MODE: Final = 1
_CHARSETS: Final = 4
_TIME_ZONE: Final = 5
_LOCALE: Final = 7
_DATABASES: Final = 12
_DDL_XID: Final = 17
_TOO_MANY: Final = 254  # databases to list


class QueryContext(NamedTuple):
    """The settings under which the writer has run a statement."""

    database: str
    sql_mode: int
    client_collation: int
    time_zone: str  # empty if the statement has not used it
    locale: int  # the number of lc_time_names
    is_transactional: bool  # it is DDL that has changed the data dictionary


def read_context(event: bytes) -> QueryContext:
    """Parse the part of a QUERY event that precedes the statement."""
    name_size, size = _QUERY.unpack_from(event)
    variables = dict(_list_variables(event[_QUERY.size : _QUERY.size + size]))
    return QueryContext(
        database=event[_QUERY.size + size :][:name_size].decode(errors="replace"),
        sql_mode=int.from_bytes(variables.get(_SQL_MODE, b""), "little"),
        client_collation=int.from_bytes(variables.get(_CHARSETS, b"")[:2], "little"),
        time_zone=variables.get(_TIME_ZONE, b"")[1:].decode(),
        locale=int.from_bytes(variables.get(_LOCALE, b""), "little"),
        is_transactional=_DDL_XID in variables,
    )


def _list_variables(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the code and the value of each status variable, up to the first unknown one."""
    at = 0
    while at < len(data):
        code = data[at]
        start = at = at + 1
        if code in _FIXED:
            at += _FIXED[code]
        elif code in _STRINGS:
            for _ in range(_STRINGS[code]):
                at += 1 + data[at]
        elif code == _DATABASES:
            at += 1
            for _ in range(data[start] % _TOO_MANY):
                at = data.index(0, at) + 1
        else:
            return
        yield code, data[start:at]
