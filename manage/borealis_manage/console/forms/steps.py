"""The pages of a console action: its form, its plan, the confirmation, and its progress.

Invariant: only the confirmation changes anything, and only for the DBCluster whose uid the form was made for.
"""

from collections.abc import Sequence
from dataclasses import replace
from http import HTTPStatus
from typing import Final
from urllib.parse import urlencode

import yaml

from borealis_manage.console.forms import changes, creating, restores, sessions, time_travel, undo
from borealis_manage.console.forms.form import ConsoleAction, Field, Plan, Values
from borealis_manage.console.rendering import word
from borealis_manage.console.visit import Answer, Page, Redirect, Visit
from borealis_manage.errors import CommandError, InvalidArgument, NotFound, RequestFailed, Superseded, Unreachable
from borealis_manage.kube.field_managers import list_sync_warnings
from borealis_manage.operations.waiting import Pending
from borealis_manage.phrases import Argument

OF_CLUSTERS: Final = {
    each.name: each
    for each in (
        *changes.ACTIONS,
        *time_travel.ACTIONS,
        *restores.ACTIONS,
        *undo.ACTIONS,
        *creating.DECLARATIONS,
        *sessions.ACTIONS,
    )
}
OF_NAMESPACES: Final = {creating.CREATE.name: creating.CREATE}
CONFIRMATION: Final = "confirmation"  # the field in which the user types the cluster's name


def list_actions(visit: Visit) -> Page:
    """Show the actions that are available in the cluster's current state."""
    return Page("manage.html", {"actions": [each for each in changes.ACTIONS if each.is_offered(visit.cluster)]})


def take_step(visit: Visit) -> Answer:
    """Serve the next page of a console action: the form for a GET, and a preview of the change for a POST.

    If the POST confirms the preview, carry out the change.
    """
    action = _find_action(visit)
    given = visit.given
    fields = action.fields(visit)
    uid = visit.cluster["metadata"]["uid"] if visit.name else ""
    values = {each.name: given.get(each.name, "" if visit.is_post else each.value).strip() for each in fields}
    shown = {"action": action, "fields": fields, "entered": values, "uid": uid, "plan": None, "faults": {}}
    if given.get("step") == "edit" or (fields and not visit.is_post and not action.page):
        return Page("action.html", shown)
    try:
        if visit.is_post and given.get("uid", "") != uid:
            raise Superseded(f"{visit.name} was deleted and recreated since this form was opened", remedy="review it")
        plan = _with_sync_warnings(visit, action.plan(visit, values))
        shown |= {"plan": plan, "entered": {**values, **plan.fixed}, "manifest": _render_manifest(plan)}
        if not visit.is_post or given.get("step") != "confirm":
            return Page("action.html", shown)
        if plan.loses_data and given.get(CONFIRMATION, "").strip() != visit.name:
            raise InvalidArgument(f"type {visit.name} to confirm", field=Argument(CONFIRMATION))
        ticket = {"uid": uid, **plan.carry_out()}
    except CommandError as error:
        if isinstance(error, RequestFailed) and error.status == HTTPStatus.UNAUTHORIZED:
            raise
        faults = _place_fault(error, fields)
        back = {} if CONFIRMATION in faults else {"plan": None}
        return Page("action.html", {**shown, **back, "faults": faults}, HTTPStatus.UNPROCESSABLE_ENTITY)
    place = visit.locate() if visit.name else f"{visit.base}/namespaces/{visit.client.namespace}"
    if action.page:
        return Redirect(f"{place}{action.page}?{urlencode(ticket)}")
    return Redirect(f"{place}/actions/{action.name}/progress?{urlencode(ticket)}")


def show_progress(visit: Visit) -> Page:
    """Show the progress of a submitted action. The page refreshes itself, so no HTTP request has to wait."""
    action = _find_action(visit)
    report = None
    try:
        ticket = _Ticket({key: value for key, value in visit.given.items() if value})
        verdict = action.judge(visit, ticket)
        if isinstance(verdict, Pending):
            state = "running"
            message = word(verdict.message)
        else:
            state = "done"
            message = action.conclude(visit, ticket)
            report = action.report(visit, ticket)
    except NotFound, RequestFailed, Unreachable:
        raise
    except CommandError as error:
        state = "failed"
        message = word(error)
    result = "" if action.name == "delete" and state == "done" else visit.given.get("cluster") or visit.name
    return Page(
        "progress.html", {"action": action, "state": state, "message": message, "result": result, "report": report}
    )


class _Ticket(dict[str, str]):
    """The query parameters of a progress page. A missing one raises NotFound, because the URL may be truncated."""

    def __missing__(self, key: str) -> str:
        raise NotFound("this link is incomplete", remedy="the cluster's overview shows what is under way")


def _find_action(visit: Visit) -> ConsoleAction:
    actions = OF_CLUSTERS if visit.name else OF_NAMESPACES
    if (action := actions.get(visit.action)) is None:
        raise NotFound(f'there is no action "{visit.action}"')
    return action


def _with_sync_warnings(visit: Visit, plan: Plan) -> Plan:
    if plan.manifest is None or "kind" in plan.manifest:  # it does not patch the DBCluster
        return plan
    warnings = list_sync_warnings(visit.cluster, plan.manifest.get("spec", {}))
    return replace(plan, effects=[*plan.effects, *(f"Warning: {each}." for each in warnings)])


def _render_manifest(plan: Plan) -> str:
    return yaml.safe_dump(plan.manifest, sort_keys=False, allow_unicode=True).rstrip() if plan.manifest else ""


def _place_fault(error: CommandError, fields: Sequence[Field]) -> Values:
    """Return the error's message, keyed by the form field that it concerns, or by "" if there is none."""
    labels = {each.name: each.label for each in fields if each.kind != "hidden"}
    if isinstance(error.field, Argument) and error.field.name in (*labels, CONFIRMATION):
        name = error.field.name
        error.field = ""
    else:
        path = f"{error.field}."
        name = next(
            (each.name for each in fields if each.path and path.replace("[", ".").startswith(f"{each.path}.")), ""
        )
    return {name: word(error, labels)}
