"""Replaces triggers by other versions of themselves, in their places.

MySQL cannot replace a trigger atomically. Other sessions wait for the table's lock meanwhile. If the undo is killed,
guards reject their writes until the next undo has carried out the remainder (see `journal`).
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.formats import JsonValue
from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.contract.tracing import UNDO_STAGING

from borealis_manage.errors import OperationFailed
from borealis_manage.importing.mysql.servers import ImportSession, StatementRefused, quote_text
from borealis_manage.importing.mysql.sql_text import hide_quoted
from borealis_manage.restoring.mysql.catalog import list_relations
from borealis_manage.restoring.mysql.staging import run_briefly
from borealis_manage.restoring.retries import LOCKS, retry_while_blocked
from borealis_manage.undoing.mysql.journal import REMAINDER, UndoJournal, locking
from borealis_manage.undoing.mysql.past import TableName
from borealis_manage.undoing.mysql.programs import BUSY
from borealis_manage.undoing.mysql.trigger_text import ExactTrigger

TRIGGERS: Final = "triggers"  # the kind of remainder, and the purpose of its guards
_BEFORE_BODY: Final = " FOR EACH ROW "
_MODEL: Final = (UNDO_STAGING, "trigger_model")
_LISTED: Final = """
    select trigger_name, definer, action_timing, event_manipulation from information_schema.triggers
    where trigger_schema = {} and event_object_table = {} order by action_timing, event_manipulation, action_order"""


@dataclass(frozen=True, slots=True, kw_only=True)
class TriggerSwap(JsonValue):
    """The remainder that gives a table the wanted versions of its triggers."""

    path: TableName
    triggers: tuple[ExactTrigger, ...]  # all of the table's, in the order in which they fire


def read_exact_triggers(session: ImportSession, path: TableName) -> list[ExactTrigger]:
    """Return the triggers of a table in the order in which they fire, without guards."""
    listed = session.ask(_LISTED.format(*map(quote_text, path)))
    return [_read_trigger(session, path[0], *row) for row in listed if not row[0].startswith(UNDO_STAGING)]


def _read_trigger(
    session: ImportSession, database: str, name: str, definer: str, timing: str, event: str
) -> ExactTrigger:
    [results] = session.column("select @@character_set_results")
    session.run("set character_set_results = binary")
    [(_, sql_mode, text, charset, collation, *_)] = session.ask(f"show create trigger {quote_name(database, name)}")
    session.run(f"set character_set_results = {results}")
    user, _, host = definer.rpartition("@")
    return ExactTrigger(
        name=name,
        definer=f"{quote_name(user)}@{quote_name(host)}",
        timing=timing,
        event=event,
        body=text[hide_quoted(text).index(_BEFORE_BODY) + len(_BEFORE_BODY) :],
        sql_mode=sql_mode,
        charset=charset,
        collation=collation,
    )


class TriggerSwapper:
    """Swaps triggers in the live cluster. It leaves the session with the settings of `UndoJournal.reset_session`."""

    def __init__(self, session: ImportSession, journal: UndoJournal, show: Callable[[str], None]) -> None:
        self._session = session
        self._journal = journal
        self._show = show

    def rehearse(self, path: TableName, triggers: Sequence[ExactTrigger]) -> str:
        """Create triggers on an empty copy of their table. Return why one cannot be created exactly, or ""."""
        self._journal.open_staging()
        model = quote_name(*_MODEL)
        self._session.run(f"drop table if exists {model}")
        run_briefly(self._session, f"create table {model} like {quote_name(*path)}", self._show)
        for each in triggers:
            title = f"trigger {path[0]}.{each.name}"
            try:
                self._create(each, _MODEL)
            except StatementRefused as error:
                return f"{title} cannot be created again ({error.answer})"
            if each not in read_exact_triggers(self._session, _MODEL):
                return f"{title} would have another definition if it were created again"
        return ""

    def swap(self, path: TableName, versions: Sequence[ExactTrigger]) -> None:
        """Replace triggers by these versions, which were rehearsed. Skip any that was redefined since."""
        wanted = {each.original: each for each in versions}
        self._show(f"replacing the triggers of {'.'.join(path)}")
        with locking(self._session, _list_locks(path), self._show):
            present = read_exact_triggers(self._session, path)
            work = TriggerSwap(path=path, triggers=tuple(wanted.get(each.original, each) for each in present))
            self._journal.guard_table(path, TRIGGERS)
            self._journal.store_remainder(TRIGGERS, work.to_json())
            self._replace_all(work, path)

    def complete(self, work: TriggerSwap) -> None:
        """Carry out the remainder of an interrupted swap. The guards have followed any renaming of the table."""
        self._journal.reset_session()
        path = next(iter(self._journal.list_guards(TRIGGERS).values()), work.path)
        if path[1] not in list_relations(self._session, path[0]):
            self._journal.end_part()
            return
        with locking(self._session, _list_locks(path), self._show):
            self._replace_all(work, path)

    def _replace_all(self, work: TriggerSwap, path: TableName) -> None:
        try:
            for place, each in enumerate(work.triggers):
                self._replace(each, path, work.triggers[place + 1 :])
        except StatementRefused as error:
            problem = f"a trigger of {'.'.join(path)} cannot be created again ({error.answer}), and it rejects writes"
            raise OperationFailed(problem, remedy="correct that, and run this again") from None
        self._journal.end_part()
        self._journal.lift_guards(TRIGGERS)

    def _replace(self, wanted: ExactTrigger, path: TableName, later: Sequence[ExactTrigger]) -> None:
        present = {each.name: each for each in read_exact_triggers(self._session, path)}
        if found := present.get(wanted.name):
            if found == wanted or found.original != wanted.original:  # a user's new definition stays
                return
            run_briefly(self._session, f"drop trigger {quote_name(path[0], wanted.name)}", self._show)
        alike = (each.name for each in later if (each.timing, each.event) == (wanted.timing, wanted.event))
        self._create(wanted, path, next((name for name in alike if name in present), ""))
        if wanted not in read_exact_triggers(self._session, path):
            raise OperationFailed(f"the trigger {path[0]}.{wanted.name} that was read back differs from the wanted one")

    def _create(self, trigger: ExactTrigger, path: TableName, successor: str = "") -> None:
        """The default database stays that of the undo, so a replica's filter treats this as it treats the drop."""

        def attempt() -> bool:
            self._session.run(f"{trigger.render_settings()}, lock_wait_timeout = 1")
            try:
                self._session.run(trigger.render_creation(path, successor))
            except StatementRefused as error:
                if error.number not in BUSY:
                    raise
                return False
            finally:
                if not self._session.is_lost():
                    self._journal.reset_session()
            return True

        retry_while_blocked(attempt, LOCKS, self._show)


def _list_locks(path: TableName) -> list[str]:
    return [f"{quote_name(*path)} write", f"{REMAINDER} write"]
