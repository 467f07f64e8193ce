"""The transaction search on the time travel page. A form starts a search pod, whose name is kept in the page's URL."""

import re
import time
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final
from urllib.parse import urlencode

from borealis_engine.contract.text import escape_line
from borealis_engine.contract.transactions import ChangeKind, TableChange, TransactionQuery, parse_incident
from borealis_engine.contract.volume import Lsn, format_lsn

from borealis_manage.console.rendering import word
from borealis_manage.console.visit import Redirect, Visit
from borealis_manage.errors import CommandError, InvalidArgument, RequestFailed, Unreachable
from borealis_manage.operations.jobs.running import delete_job, job_progress, read_result
from borealis_manage.operations.past import transactions
from borealis_manage.operations.past.findings import PastTransaction, TransactionHistory, name_partitions, name_table
from borealis_manage.operations.waiting import Pending
from borealis_manage.restoring.names import spell_path

PERIODS: Final = {"1 hour": 3600, "24 hours": 86400, "7 days": 7 * 86400, "35 days": 35 * 86400}
DEFAULT_PERIOD: Final = "24 hours"
FIELDS: Final = ("span", "period", "table", "min-rows")  # the form fields that are kept in the URL


@dataclass(frozen=True, slots=True, kw_only=True)
class ShownSearch:
    """The state of a transaction search: running, failed or complete. At most one field is set."""

    step: str = ""
    failure: str = ""
    found: TransactionHistory | None = None


def start_search(visit: Visit) -> Redirect:
    """Start the transaction search submitted in the form, and delete the page's previous search."""
    given = {name: visit.given.get(name, "").strip()[:200] for name in FIELDS}
    if not re.fullmatch("([1-9][0-9]{0,11})?", given["min-rows"]):
        raise InvalidArgument("the number of rows is not a positive whole number")
    query = TransactionQuery(
        since=time.time() - PERIODS.get(given["period"], PERIODS[DEFAULT_PERIOD]),
        table=given["table"],
        min_rows=int(given["min-rows"]) if given["min-rows"] else None,
    )
    if earlier := transactions.find_search(visit.client, visit.cluster, visit.given.get("search", "")):
        delete_job(visit.client, earlier)
    pod = transactions.begin_search(visit.client, visit.cluster, query, lambda _: None)
    return Redirect(f"{visit.locate()}/time-travel?{urlencode({**given, 'search': pod['metadata']['name']})}")


def list_search_values(visit: Visit) -> dict[str, object]:
    """Return the template variables for the transaction search: its form values, and functions to format results."""
    return {
        "asked": {name: visit.given[name] for name in (*FIELDS, "search") if visit.given.get(name)},
        "periods": PERIODS,
        "period": visit.given.get("period") or DEFAULT_PERIOD,
        "grade": grade_change,
        "link_repair": link_repair,
        "link_undo": link_undo,
        "name_table": lambda change: escape_line(name_table(change)),
        "name_partitions": name_partitions,
    }


def show_search(visit: Visit) -> ShownSearch:
    """Return the state of the transaction search named in the URL."""
    if not visit.given.get("search"):
        return ShownSearch()
    if (pod := transactions.find_search(visit.client, visit.cluster, visit.given["search"])) is None:
        return ShownSearch(failure="The result of this search has expired.")
    if isinstance(verdict := job_progress(visit.client, pod), Pending):
        return ShownSearch(step=word(verdict.message))
    try:
        answer = read_result(visit.client, pod)
    except RequestFailed, Unreachable:
        raise
    except CommandError as error:
        return ShownSearch(failure=word(error))
    return ShownSearch(found=transactions.read_search(visit.client, visit.cluster, answer))


def grade_change(transaction: PastTransaction, change: TableChange) -> str:
    """Return the CSS class that shows how destructive a transaction's change to a table was."""
    if transaction.undone or change.kind is ChangeKind.REWRITE:
        return "harmless"
    return "warning" if change.rows else "failed"


def link_repair(transaction: PastTransaction, change: TableChange) -> str:
    """Return a link to the prefilled form that restores the table or database as it was before the whole incident."""
    first = parse_incident(transaction.found.incident) or transaction.found.position
    values = {"to": format_lsn(Lsn(first)), "database": change.database}
    if not change.kind.is_of_table or change.schema == "pg_catalog":  # large objects
        return f"database-restore?{urlencode(values)}"
    path = tuple(filter(None, (change.schema, change.table)))
    return f"table-restore?{urlencode({**values, 'table': spell_path(path)})}"


def link_undo(transaction: PastTransaction, asked: Mapping[str, str]) -> str:
    """Return a link to the prefilled form that plans the undo of the whole incident. `asked` is the search's form."""
    values = {"id": transaction.found.incident or transaction.position, "min-rows": asked.get("min-rows", "")}
    return f"undo-plan?{urlencode(values)}"
