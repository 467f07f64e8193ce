"""Decide for each Database and DatabaseRole what the writer should apply, or why the object is skipped.

Invariant: a generated password reaches the writer only after it is in the role's Secret.
"""

import base64
import hashlib
import hmac
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Final

from borealis_engine.contract.declared import DeclaredDatabase, DeclaredRole

from borealis_operator.api.declared import DROPS, LABEL_CONSENT, Declaration
from borealis_operator.api.fields import Manifest, section
from borealis_operator.api.live import read_secret
from borealis_operator.plan.access.declared.drops import find_drop_time
from borealis_operator.plan.access.password import Flaw, read_password
from borealis_operator.plan.facts import Facts
from borealis_operator.render.objects import rfc3339
from borealis_operator.render.secrets import ANNOTATION_REVISION

INVALID: Final = "ConfigInvalid"


@dataclass(frozen=True, slots=True, kw_only=True)
class Judged:
    """The result of assessing one Database or DatabaseRole in a pass."""

    declaration: Declaration
    entry: DeclaredDatabase | DeclaredRole | None = None  # for the writer; None: it leaves the database or role alone
    password: str = field(default="", repr=False)  # for the role's Secret; empty: the Secret is not written
    problem: tuple[str, str] | None = None  # reason and message of a problem that the operator itself detected
    is_held: bool = False  # it needs the finalizer, because its deletion is to drop the database or role


def judge_declarations(facts: Facts) -> Iterator[Judged]:
    """Assess all Databases and DatabaseRoles.

    If two have the same SQL name, one that is not being deleted wins, and then the older one.
    """
    managers: dict[tuple[str, str], str] = {}
    for each in sorted(facts.declarations, key=lambda it: (it.deleting, it.created, it.name)):
        if each.wanted is None:
            yield _judge_invalid(facts, each)
        elif (manager := managers.setdefault((each.kind, each.sql_name), each.name)) != each.name:
            message = f"spec.name: {each.kind} {manager} manages {each.sql_name} already; delete one of them"
            yield Judged(declaration=each, problem=("NameTaken", message))
        elif conflict := _find_conflict(facts, each, each.wanted):
            yield Judged(declaration=each, problem=(INVALID, conflict))
        elif each.deleting:
            yield _judge_deleted(facts, each, each.wanted)
        elif isinstance(each.wanted, DeclaredRole):
            yield replace(_judge_role(facts, each, each.wanted), is_held=each.drops)
        else:
            yield Judged(declaration=each, entry=_seal(facts, each, each.wanted), is_held=each.drops)


def _judge_invalid(facts: Facts, declaration: Declaration) -> Judged:
    """Assess a Database or DatabaseRole whose spec is invalid.

    The object keeps its finalizer, so that deleting it while the spec is invalid does not skip a requested SQL DROP.
    """
    if declaration.deleting:
        is_held = "name" in declaration.status and find_drop_time(facts, declaration) is not None
    else:
        is_held = declaration.drops and DROPS in declaration.finalizers
    return Judged(declaration=declaration, problem=(INVALID, declaration.fault), is_held=is_held)


def _judge_deleted(facts: Facts, declaration: Declaration, wanted: DeclaredDatabase | DeclaredRole) -> Judged:
    due = find_drop_time(facts, declaration)
    if due is None:
        return Judged(declaration=declaration)
    if facts.now < due:
        message = f"{wanted.name} is dropped after {rfc3339(due)}, unless another {declaration.kind} declares it"
        return Judged(declaration=declaration, problem=("DropScheduled", message), is_held=True)
    return Judged(declaration=declaration, entry=_seal(facts, declaration, replace(wanted, drop=True)), is_held=True)


def _find_conflict(facts: Facts, declaration: Declaration, wanted: DeclaredDatabase | DeclaredRole) -> str:
    """Return an error message if a Database or DatabaseRole conflicts with its DBCluster's spec; otherwise empty."""
    spec = facts.cluster.spec
    if isinstance(wanted, DeclaredDatabase):
        is_needed = declaration.drops and wanted.name == spec.database_name
        return "spec.deletionPolicy: the master user's Secret names this database; use Retain" if is_needed else ""
    if wanted.name == spec.master_username:
        return "spec.name: is the master user; choose another name"
    if spec.master_username in wanted.member_of:
        return "spec.memberOf: names the master user; use spec.grants"
    if spec.iam and any(mapping.role == wanted.name for mapping in spec.iam.mappings):
        return "spec.name: logs in by a token, see spec.iam.roleMappings of the DBCluster; choose another name"
    return ""


def _judge_role(facts: Facts, declaration: Declaration, role: DeclaredRole) -> Judged:
    """Assess a DatabaseRole and choose its password.

    While the password Secret that the DatabaseRole names is unusable, the last valid password stays in effect.
    """
    name = declaration.secret_name
    live = facts.live("Secret", declaration.secret_name)
    if live is None and name in facts.user_secrets:
        message = f"metadata.name: Secret {name!r} exists already and is not this cluster's; rename one of them"
        return Judged(declaration=declaration, problem=("NameTaken", message))
    found = read_password(live) if live else ""
    stored = found if isinstance(found, str) else ""
    problem = ""
    if declaration.password_secret:
        password, problem = _read_own_password(facts, declaration.password_secret)
        password = password or stored
    elif live is None and (inherited := _inherit_password(facts, role.name)):
        password = inherited
    elif section(live or {}, "metadata", "annotations").get(ANNOTATION_REVISION) != str(declaration.password_revision):
        random = hmac.digest(facts.entropy.encode(), f"password of {declaration.name}".encode(), "sha256")
        password = base64.urlsafe_b64encode(random[:24]).decode()
    else:
        password = stored
        problem = f"Secret {name!r} {found.problem}; {found.remedy}" if isinstance(found, Flaw) else ""
    entry = _seal(facts, declaration, replace(role, password=password)) if password and password == stored else None
    return Judged(
        declaration=declaration,
        entry=entry,
        password=password,
        problem=("PasswordUnusable", problem) if problem else None,
    )


def list_role_secrets(facts: Facts) -> dict[str, Manifest]:
    """Return the Secrets that the operator has written for DatabaseRoles, by name."""
    return {
        name: live
        for (kind, name), live in facts.objects.items()
        if kind == "Secret" and ANNOTATION_REVISION in section(live, "metadata", "annotations")
    }


def _inherit_password(facts: Facts, role: str) -> str:
    """Return the SQL role's password from the Secret of an earlier DatabaseRole object; empty if there is none.

    The password is reused because applications may still connect with it.
    """
    for live in list_role_secrets(facts).values():
        if read_secret(live, "username") == role and isinstance(password := read_password(live), str):
            return password
    return ""


def _read_own_password(facts: Facts, name: str) -> tuple[str, str]:
    """Return (password, "") from a user's Secret, or ("", error message) if the Secret is unusable."""
    secret = facts.user_secrets.get(name)
    where = f"spec.passwordSecret.name: Secret {name!r}"
    if secret is None:
        return "", f"{where} does not exist; create it, with the key 'password'"
    if section(secret, "metadata", "labels").get(LABEL_CONSENT) != "true":
        return "", f"{where} is not meant for roles; allow it with: kubectl label secret {name} {LABEL_CONSENT}=true"
    found = read_password(secret)
    return (found, "") if isinstance(found, str) else ("", f"{where} {found.problem}; {found.remedy}")


def _seal(
    facts: Facts, declaration: Declaration, entry: DeclaredDatabase | DeclaredRole
) -> DeclaredDatabase | DeclaredRole:
    """Return the desired database or role (`entry`) with its `digest` set to a hash of its content.

    The writer includes the hash when it reports the result, which shows which version of the entry it has applied.
    """
    content = "\0".join((facts.cluster.volume_id, declaration.kind, entry.to_json()))
    return replace(entry, digest=hashlib.sha256(content.encode()).hexdigest()[:16])
