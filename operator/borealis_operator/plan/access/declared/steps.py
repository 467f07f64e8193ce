"""Maintain the Secrets, the finalizers and the statuses of Databases and DatabaseRoles."""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.declared import DeclaredRole
from borealis_engine.contract.extensions import extension_place
from borealis_engine.contract.status import InstanceStatus

from borealis_operator.api.declared import DROPS, ROLE, Declaration
from borealis_operator.api.fields import section
from borealis_operator.api.live import read_secret
from borealis_operator.plan.access.assessment import AccessAssessment
from borealis_operator.plan.access.declared.assessment import Judged, list_role_secrets
from borealis_operator.plan.access.declared.vanished import VANISHED, announce_vanished, explain_problem
from borealis_operator.plan.access.instance_endpoints import find_published
from borealis_operator.plan.actions import Action, Delete, InOrder, Patch
from borealis_operator.plan.conditions import NO_EVIDENCE, Condition, condition, stamp_conditions, with_stall
from borealis_operator.plan.ensure import ensure_object
from borealis_operator.plan.facts import Facts
from borealis_operator.render.objects import rfc3339
from borealis_operator.render.secrets import PROXY_URI, render_role_secret

READY: Final = "Ready"
BY_THE_WRITER: Final = ("Applied", "Refused", *VANISHED)  # reasons of `READY`
GIVE_UP: Final = "to delete the object without dropping anything, set spec.deletionPolicy to Retain"


def role_secret_steps(a: AccessAssessment) -> Iterator[Action]:
    """Keep a Secret for each DatabaseRole, and delete those of roles that are gone."""
    facts = a.facts
    instances = list(find_published(facts, a.named).values()) if a.declared else []
    for each in a.declared:
        declaration = each.declaration
        role = each.declaration.wanted
        if each.password and isinstance(role, DeclaredRole):
            wanted = render_role_secret(
                facts.cluster,
                declaration,
                role,
                each.password,
                ca=a.tls.published,
                instances=instances,
                proxy=a.proxy.host,
            )
            yield from ensure_object(facts, wanted)
            if not a.proxy.host and PROXY_URI in section(facts.live("Secret", declaration.secret_name) or {}, "data"):
                yield Patch(kind="Secret", name=declaration.secret_name, body={"data": {PROXY_URI: None}})
    yield from _delete_unused_secrets(a)


def _delete_unused_secrets(a: AccessAssessment) -> Iterator[Delete]:
    """Delete the Secrets of deleted DatabaseRoles, once any replacement object has copied the password."""
    secrets = list_role_secrets(a.facts)
    kept = {each.secret_name for each in a.facts.declarations if each.kind == ROLE}
    unstored = {
        each.declaration.sql_name
        for each in a.declared
        if each.password and each.declaration.secret_name not in secrets
    }
    for name, live in secrets.items():
        if name not in kept and read_secret(live, "username") not in unstored:
            yield Delete(kind="Secret", name=name, uid=live["metadata"]["uid"])


def declaration_steps(a: AccessAssessment) -> Iterator[Action]:
    """Update the status and the finalizer of each Database and DatabaseRole.

    An object keeps its finalizer for as long as its SQL database or role still has to be dropped on deletion.
    """
    for each in a.declared:
        declaration = each.declaration
        ready = _judge_readiness(a.facts, each)
        is_dropped = declaration.deleting and ready["reason"] == "Applied"
        holds = each.is_held and not is_dropped
        if holds != (DROPS in declaration.finalizers):
            yield _set_finalizer(declaration, present=holds)
        elif not declaration.deleting:
            for patch in _write(declaration, ready, now=a.facts.now):
                yield InOrder(parts=(patch, *announce_vanished(declaration, ready)))
        elif holds:
            yield from _write(declaration, {**ready, "message": f"{ready['message']}; {GIVE_UP}"}, now=a.facts.now)


def is_unreported(judged: Judged) -> bool:
    """Return whether a Database's or DatabaseRole's status or finalizer needs an update.

    The check does not need the writer's results, so it also works while a serverless cluster is paused.
    """
    declaration = judged.declaration
    if judged.is_held != (DROPS in declaration.finalizers):
        return True
    if declaration.deleting:
        return judged.is_held and judged.entry is None  # its drop is yet to be sent
    written = next((each["reason"] for each in declaration.status.get("conditions") or ()), "")
    is_current = written == judged.problem[0] if judged.problem else written in BY_THE_WRITER
    return not is_current or declaration.status.get("observedGeneration") != declaration.generation


def orphan_declaration_steps(declaration: Declaration, *, now: float) -> Iterator[Patch]:
    """Report that an object's DBCluster does not exist, or remove its finalizer if it is being deleted."""
    if not declaration.deleting:
        message = f"spec.clusterName: there is no DBCluster {declaration.cluster!r} in this namespace; create it"
        yield from _write(declaration, condition(READY, False, "ClusterNotFound", message), now=now)
    elif DROPS in declaration.finalizers:
        yield _set_finalizer(declaration, present=False)


def _judge_readiness(facts: Facts, judged: Judged) -> Condition:
    writer = facts.writer.instance_status if facts.writer else None
    if judged.problem:
        return condition(READY, False, *judged.problem)
    if facts.is_secondary:
        return condition(READY, True, "Secondary", "a secondary region has the databases and roles of its primary")
    if writer is None and facts.cluster.spec.stopped:
        return condition(READY, None, "Stopped", f"DBCluster {facts.cluster.name} is stopped")
    if writer is None:
        return condition(READY, None, NO_EVIDENCE, f"DBCluster {facts.cluster.name} has no writer")
    return _read_report(facts, writer, judged)


def _read_report(facts: Facts, writer: InstanceStatus, judged: Judged) -> Condition:
    entry = judged.entry
    places = (
        [extension_place(name, entry.name) for name in judged.declaration.extensions]
        if entry and not entry.drop
        else []
    )
    if entry and (problem := writer.declared.get(entry.digest)):
        return condition(READY, False, *explain_problem(facts, entry.name, problem))
    if entry is None or entry.digest not in writer.declared or not writer.extensions.keys() >= set(places):
        return condition(READY, False, "Pending", f"{writer.name} applies it, unless it is of an older release")
    if errors := [f"{place}: {writer.extensions[place]}" for place in places if writer.extensions[place]]:
        return condition(READY, False, "Refused", f"spec.extensions: {'; '.join(errors)}"[:2000])
    return condition(READY, True, "Applied", f"{entry.name} is as specified")


def _set_finalizer(declaration: Declaration, *, present: bool) -> Patch:
    finalizers = [each for each in declaration.finalizers if each != DROPS] + [DROPS] * present
    body = {"metadata": {"resourceVersion": declaration.version, "finalizers": finalizers}}
    return Patch(kind=declaration.kind, name=declaration.name, body=body, optional=True)


def _write(declaration: Declaration, ready: Condition, *, now: float) -> Iterator[Patch]:
    before = declaration.status.get("conditions") or ()
    generation = declaration.generation
    status = {
        "observedGeneration": generation,
        "clusterName": declaration.cluster,
        "conditions": with_stall(stamp_conditions([ready], before, generation=generation, now=rfc3339(now))),
        **({"name": declaration.wanted.name} if declaration.wanted else {}),
        **({"secretName": declaration.secret_name} if declaration.kind == ROLE else {}),
    }
    if {key: declaration.status.get(key) for key in status} != status:
        body = {"metadata": {"resourceVersion": declaration.version}, "status": status}
        yield Patch(kind=declaration.kind, name=declaration.name, body=body, status=True, optional=True)
