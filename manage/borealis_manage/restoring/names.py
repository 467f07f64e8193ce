"""Resolves the table and database names that the user gave, and chooses names for their copies."""

import hashlib
import itertools
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from difflib import get_close_matches
from typing import Final

from borealis_engine.contract.transactions import STAGING

from borealis_manage.errors import AlreadyExists, InvalidArgument, NotFound
from borealis_manage.importing.importer import NAMED, name_some
from borealis_manage.restoring.values import RestoreRequest

type TablePath = tuple[str, ...]  # database, on PostgreSQL the schema, and table
LONGEST: Final = 63  # bytes of a name, on both engines
EARLIER: Final = "an earlier point, which `borealis history` shows"
_ALL: Final = ".*"  # after a schema
_PART: Final = re.compile(r'"((?:[^"]|"")+)"|`((?:[^`]|``)+)`|([^.]+)')


def spell_path(path: TablePath) -> str:
    """Return a table's qualified name, quoted where necessary so that `find_tables` can parse it."""
    return ".".join(part if re.fullmatch(r"[\w$-]+", part) else '"' + part.replace('"', '""') + '"' for part in path)


def _require_database(name: str, databases: Sequence[str]) -> None:
    """Raise NotFound, with suggestions, unless the database existed at the restore point."""
    if name not in databases:
        raise NotFound(f'there was no database "{name}" at that point', remedy=_offer(name, databases))


def find_tables(
    request: RestoreRequest, databases: Sequence[str], list_tables: Callable[[str], Iterable[TablePath]]
) -> list[TablePath]:
    """Return the requested tables, or else all in the database. Raise CommandError for an unknown or ambiguous name."""
    if request.database:
        _require_database(request.database, databases)
    if not request.tables:
        return _list_all(request.database, list_tables)
    first = request.database or request.first_database
    known = list(list_tables(first)) if first in databases else []
    if not request.database and not all(_match(text, known) or _match_schema(text, known) for text in request.tables):
        known += [path for database in databases if database != first for path in list_tables(database)]
    found = list(dict.fromkeys(path for text in request.tables for path in _choose(text, known)))
    if request.new_name and len(found) > 1:
        raise InvalidArgument("--as names one copy", remedy="restore one table at a time")
    if len({path[0] for path in found}) > 1:
        raise InvalidArgument(
            f"{name_some([spell_path(path) for path in found])} are in different databases",
            remedy="restore the tables of one database at a time",
        )
    return found


def find_whole_schemas(request: RestoreRequest, paths: Sequence[TablePath]) -> set[str]:
    """Return the schemas that `SCHEMA.*` names, among those of the tables found; none if only copies are requested."""
    if request.new_name or request.condition:
        return set()
    return {path[-2] for text in request.tables if not _match(text, paths) for path in _match_schema(text, paths)}


def _list_all(database: str, list_tables: Callable[[str], Iterable[TablePath]]) -> list[TablePath]:
    if found := list(list_tables(database)):
        return found
    # The database was emptied or recreated, so the point lies after the mistake
    raise NotFound(f'database "{database}" had no tables at that point', remedy=f"give {EARLIER}")


def _choose(text: str, known: Sequence[TablePath]) -> list[TablePath]:
    """Return the one table that a text names, or all tables of the schema for `SCHEMA.*`."""
    found = _match(text, known) or _match_schema(text, known)
    if not found:
        raise NotFound(f'there was no table "{text}" at that point', remedy=_offer(text, [*map(spell_path, known)]))
    meanings = {path[:-1] for path in found} if text.endswith(_ALL) else set(found)
    if len(meanings) > 1:
        choices = name_some([spell_path(path) for path in found])
        raise InvalidArgument(f'"{text}" names {len(found)} tables', remedy=f"give one of {choices}")
    return found


def _match_schema(text: str, known: Sequence[TablePath]) -> list[TablePath]:
    if not text.endswith(_ALL):
        return []
    schemas = _match(text.removesuffix(_ALL), list({path[:-1] for path in known}))
    return [path for path in known if path[:-1] in schemas]


def _match(text: str, known: Sequence[TablePath]) -> list[TablePath]:
    """Return the tables in `known` that match a name given by the user, which may be qualified.

    If there is no exact match, try treating dots as part of the name, and then try ignoring case.
    """
    parts = tuple(a.replace('""', '"') or b.replace("``", "`") or bare for a, b, bare in _PART.findall(text))
    exact = [path for path in known if path[-len(parts) :] == parts]
    literal = [path for path in known if text in (".".join(path[start:]) for start in range(len(path)))]
    folded = tuple(part.lower() for part in parts)
    return exact or literal or [path for path in known if tuple(map(str.lower, path[-len(parts) :])) == folded]


def _offer(text: str, names: Sequence[str]) -> str:
    if not names:
        return f"give {EARLIER}"
    closest = get_close_matches(text, names, NAMED, cutoff=0)
    return f"give one of {name_some(list(dict.fromkeys([*closest, *names])))}; or {EARLIER}"


def name_copy(name: str, is_taken: Callable[[str], bool], wanted: str = "") -> str:
    """Return the `wanted` name, or else the first free one of NAME_restored, NAME_restored_2 and so on."""
    if len(wanted.encode()) > LONGEST:
        raise InvalidArgument(f'the name "{wanted}" is longer than {LONGEST} bytes', remedy="choose another name")
    if wanted and is_taken(wanted):
        raise AlreadyExists(f'"{wanted}" exists, and is never overwritten', remedy="choose another name")
    return wanted or next(itertools.filterfalse(is_taken, _list_copy_names(name)))


def _list_copy_names(name: str) -> Iterator[str]:
    for suffix in itertools.chain(["_restored"], (f"_restored_{number}" for number in itertools.count(2))):
        yield name.encode()[: LONGEST - len(suffix)].decode(errors="ignore") + suffix


def name_destination(request: RestoreRequest, is_taken: Callable[[str], bool]) -> str:
    """Return the name that a restored database gets."""
    if request.new_name or is_taken(request.database):
        return name_copy(request.database, is_taken, request.new_name)
    return request.database


def name_staging(database: str) -> str:
    """Return the name of the staging database and of the lock for a restore into `database`.

    The name is deterministic, so that a repeated restore can find the leftovers of an interrupted one.
    """
    return STAGING + hashlib.sha256(database.encode()).hexdigest()[:12]
