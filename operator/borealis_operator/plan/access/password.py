"""Validate the master user's password, and decide which Secret provides the effective one.

Users may write anything into a Secret at any time. A bad password is reported in a condition and stops nothing: the
last good one stays in force, in SQL and in the connection Secret.
"""

import base64
import binascii
from dataclasses import dataclass
from typing import Final

from borealis_operator.api.fields import Manifest
from borealis_operator.api.names import master_name
from borealis_operator.plan.conditions import NO_EVIDENCE, Condition, condition
from borealis_operator.plan.facts import Facts

SECRET_READY: Final = "MasterUserSecretReady"
DIFFERS: Final = "PasswordDiffers"
SHORTEST: Final = 8
LONGEST: Final = 128
KEY: Final = "password"
FIELD: Final = "spec.masterUserSecret.name"


@dataclass(frozen=True, slots=True, kw_only=True)
class Flaw:
    """Why a Secret's password cannot be used."""

    reason: str  # of the condition, for programs
    problem: str  # words that follow the Secret's name
    remedy: str


def read_password(secret: Manifest) -> str | Flaw:
    """Return the password that a Secret holds, or what is wrong with it."""
    value = (secret.get("data") or {}).get(KEY)
    if value is None:
        return Flaw(reason="KeyMissing", problem=f"has no key {KEY!r}", remedy=f"put the password under {KEY!r}")
    try:
        password = base64.b64decode(value, validate=True).decode()
    except binascii.Error, UnicodeDecodeError, TypeError, ValueError:
        return Flaw(reason="PasswordNotText", problem="holds a password that is not UTF-8 text", remedy="use text")
    return find_flaw(password) or password


def find_flaw(password: str) -> Flaw | None:
    """Return what is wrong with a password, without quoting it; None if it can be used."""
    if any(character in password for character in "\0\r\n"):
        problem = "holds a password with a line break or a NUL in it"
        return Flaw(reason="PasswordUnfit", problem=problem, remedy="write it without one: printf, not echo")
    if len(password) < SHORTEST:
        problem = f"holds a password of {len(password)} characters"
        return Flaw(reason="PasswordTooShort", problem=problem, remedy=f"use {SHORTEST} at least")
    if len(password) > LONGEST:
        problem = f"holds a password of {len(password)} characters"
        return Flaw(reason="PasswordTooLong", problem=problem, remedy=f"use {LONGEST} at most")
    return None


def master_password(facts: Facts) -> str:
    """Return the effective master password; empty if there is none yet.

    It comes from the user's Secret if that is set and valid. Otherwise it comes from the connection Secret, whose
    password was valid when it was written.
    """
    live = facts.live("Secret", master_name(facts.cluster.name))
    known = read_password(live) if live else ""
    named = facts.cluster.spec.master_secret
    if not named:
        return "" if isinstance(known, Flaw) else known
    theirs = read_password(facts.user_secrets[named]) if named in facts.user_secrets else None
    if isinstance(theirs, str):
        return theirs
    return _last_good(live) if live else ""


def password_condition(facts: Facts, *, matches: bool | None) -> Condition:
    """Return the MasterUserSecretReady condition. `matches` is whether the database has the Secret's password."""
    named = facts.cluster.spec.master_secret
    own = master_name(facts.cluster.name)
    source = facts.user_secrets.get(named) if named else facts.live("Secret", own)
    if source is None and not named:
        return condition(SECRET_READY, False, "Making", f"Secret {own!r} is being created")
    if source is None:
        remedy = f"create it in the namespace of the DBCluster, with the password under the key {KEY!r}"
        return _bad(facts, "SecretMissing", f"{FIELD}: there is no Secret {named!r}; {remedy}")
    found = read_password(source)
    if isinstance(found, str):
        return _judge_login(facts, matches=matches)
    where = f"{FIELD}: Secret {named!r}" if named else f"Secret {own!r}"
    remedy = found.remedy if named else f"{found.remedy}, or delete the Secret to have a new password generated"
    return _bad(facts, found.reason, f"{where} {found.problem}; {remedy}")


def _judge_login(facts: Facts, *, matches: bool | None) -> Condition:
    """Return the MasterUserSecretReady condition for a well-formed password, based on whether logins work."""
    own = master_name(facts.cluster.name)
    writer = facts.writer.instance_status if facts.writer else None
    if matches is False:
        source = facts.cluster.spec.master_secret or own
        remedy = "run `borealis global add` for this region again" if facts.is_secondary else "a new one to replace it"
        message = (
            f"Secret {source!r} does not have the master password that another region has set, so logins with it "
            f"fail; write the current password there, or {remedy}"
        )
        return condition(SECRET_READY, False, DIFFERS, message)
    if writer and writer.access:
        return condition(SECRET_READY, False, "NoAccess", f"logins with Secret {own!r} fail: {writer.access}")
    if matches is None:
        return condition(SECRET_READY, None, NO_EVIDENCE, f"no instance has confirmed the password of Secret {own!r}")
    return condition(SECRET_READY, True, "Ready", f"Secret {own!r} has what is needed to connect")


def _bad(facts: Facts, reason: str, message: str) -> Condition:
    there = facts.live("Secret", master_name(facts.cluster.name)) is not None
    until = "the last valid password stays in effect" if there else "the master user is created once it can be used"
    return condition(SECRET_READY, False, reason, f"{message}; {until}")


def _last_good(live: Manifest) -> str:
    """Return the master password that is stored in the connection Secret.

    It is not validated like a new password, because an earlier release with laxer rules may have accepted it.
    """
    try:
        kept = base64.b64decode((live.get("data") or {}).get(KEY, "")).decode()
    except ValueError:
        return ""
    return "" if "\0" in kept else kept
