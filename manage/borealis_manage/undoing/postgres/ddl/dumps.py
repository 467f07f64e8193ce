"""Dumps the definitions of the private server's database, and does so again only once they have changed."""

from collections.abc import Callable, Mapping, Sequence, Set
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import replace
from typing import Final, NamedTuple

from borealis_manage.errors import NotExact, OperationFailed
from borealis_manage.importing.postgres.archive import dump_all, find_programs
from borealis_manage.importing.postgres.servers import column, major_of
from borealis_manage.restoring.postgres.toc import DumpedObject, read_toc
from borealis_manage.undoing.postgres.past import PastDatabase

type ObjectKey = tuple[int, int]  # the OIDs of a catalog and of an object in it
CHECK_S: Final = 0.5
_CATALOGS: Final = """
    select relname, exists (select from pg_attribute where attrelid = c.oid and attname = 'oid') from pg_class c
    where relnamespace = 'pg_catalog'::regnamespace and relkind = 'r' and not relisshared
        and relname !~ '^pg_(largeobject|statistic$|statistic_ext_data)'
"""
# The server stands still, so the locks of open transactions are never released
_LOCKED: Final = """
    with recursive locked (oid) as (
        select relation from pg_locks where mode = 'AccessExclusiveLock' and locktype = 'relation'
        union select ev_class from locked join pg_depend on refobjid = locked.oid and classid = 'pg_rewrite'::regclass
            join pg_rewrite r on r.oid = objid)
    select format('--exclude-table="%s"."%s"', replace(nspname, '"', '""'), replace(relname, '"', '""'))
    from locked join pg_class c using (oid) join pg_namespace n on n.oid = relnamespace
"""
_PUBLIC: Final = "select tableoid, oid, pg_get_userbyid(nspowner) from pg_namespace where nspname = 'public'"
_END_WAITING: Final = "select pg_terminate_backend(pid) from pg_locks where not granted"


class SchemaDump(NamedTuple):
    """The entries of one dump. An object has the same number in all dumps."""

    entries: Sequence[DumpedObject]
    by_key: Mapping[ObjectKey, DumpedObject]
    writers: Set[str]  # the xmin of each row of the catalogs
    exclusions: Set[str]  # the options that have left out locked tables


class SchemaDumps:
    """The dumps of one undo."""

    def __init__(self, past: PastDatabase, show: Callable[[str], None]) -> None:
        self.taken = list[SchemaDump]()
        self._past = past
        self._show = show
        self._numbers = dict[object, int]()
        self._catalogs = dict[str, bool]()

    def list_catalogs(self) -> Mapping[str, bool]:
        """Return the catalogs with definitions, each with whether its rows have OIDs."""
        self._catalogs = self._catalogs or dict(self._past.session.execute(_CATALOGS).fetchall())
        return self._catalogs

    def assign_number(self, identity: object) -> int:
        """Return the number of an object, given by its `ObjectKey` or otherwise."""
        return self._numbers.setdefault(identity, len(self._numbers) + 1)

    def take(self) -> SchemaDump:
        """Return a dump with all objects that exist now. It may have further ones, which have been dropped since."""
        writers = self.list_writers("true")
        exclusions = set(column(self._past.session, _LOCKED))
        if not self.taken or not (writers <= self.taken[-1].writers and exclusions >= self.taken[-1].exclusions):
            entries = self._renumber(self._add_public(self._dump(exclusions)))
            by_key = {(each.catalog, each.oid): each for each in entries if each.catalog}
            self.taken.append(SchemaDump(entries, by_key, writers, exclusions))
        return self.taken[-1]

    def list_writers(self, condition: str) -> set[str]:
        """Return the transactions that have written the rows of the catalogs for which a condition holds."""
        queries = (f"select xmin::text from pg_catalog.{name} where {condition}" for name in self.list_catalogs())
        return set(column(self._past.session, " union ".join(queries)))

    def _dump(self, exclusions: Set[str]) -> list[DumpedObject]:
        self._show("dumping the past definitions")
        session = self._past.session
        programs = find_programs(major_of(session), major_of(session))
        options = ("--schema-only", "--no-subscriptions", "--no-security-labels", *exclusions)

        def read() -> list[DumpedObject]:
            with dump_all(programs, self._past.database, *options) as archive, archive.path.open("rb") as file:
                return read_toc(file)

        with ThreadPoolExecutor(1) as thread:
            reading = thread.submit(read)
            while not wait([reading], CHECK_S).done:
                session.execute(_END_WAITING)
        try:
            return reading.result()
        except OperationFailed as error:
            raise NotExact(f"cannot read the past definitions ({error.problem})") from None

    def _add_public(self, entries: list[DumpedObject]) -> list[DumpedObject]:
        """Add the entries that pg_dump leaves out, because it expects the schema `public` as initdb creates it."""
        if (found := self._past.session.execute(_PUBLIC).fetchone()) is None:
            return entries
        catalog, oid, owner = found
        dumped = next((each for each in entries if (each.catalog, each.oid) == (catalog, oid)), None)
        schema = DumpedObject(
            number=dumped.number if dumped else -1,
            catalog=catalog,
            oid=oid,
            name="public",
            kind="SCHEMA",
            section=0,
            create="CREATE SCHEMA public;\n",
            drop="",
            schema="",
            owner=owner,
            needs=(),
        )
        addition = replace(schema, catalog=0, name="SCHEMA public")
        additions = (
            replace(addition, number=-2, kind="ACL", create="GRANT USAGE ON SCHEMA public TO PUBLIC;\n"),
            replace(addition, number=-3, kind="COMMENT", create="COMMENT ON SCHEMA public IS 'standard public schema'"),
        )
        others = (each for each in (*additions, *entries) if each is not dumped)
        return [schema, *(replace(e, needs=(schema.number,)) if e.name == addition.name else e for e in others)]

    def _renumber(self, entries: Sequence[DumpedObject]) -> list[DumpedObject]:
        numbers = {
            each.number: self.assign_number((each.catalog, each.oid) if each.catalog else object()) for each in entries
        }
        return [
            replace(each, number=numbers[each.number], needs=tuple(numbers[n] for n in each.needs if n in numbers))
            for each in entries
        ]
