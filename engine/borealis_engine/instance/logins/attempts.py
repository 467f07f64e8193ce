"""The outcome of a login by token, and the checks that all kinds of tokens share.

Invariant: no token and no part of one is kept, and an identity is named only after its signature was verified.
"""

from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from borealis_engine.contract.logins import AUDIENCE_PREFIX, LIFETIME_S, IdentityKind

CLOCK_SKEW_S: Final = 60  # how far the clock of a token's issuer may be ahead


class Refusal(StrEnum):
    """Why a login is refused. The values are labels of the metric borealis_instance_logins_refused_total."""

    MALFORMED = "malformed"  # the password is no token
    EXPIRED = "expired"  # or not valid yet
    LONG_LIVED = "long_lived"
    WRONG_AUDIENCE = "wrong_audience"
    WRONG_CLUSTER = "wrong_cluster"
    WRONG_ROLE = "wrong_role"  # signed for another role, or no mapping gives this one to the identity
    WRONG_ISSUER = "wrong_issuer"
    WRONG_SIGNATURE = "wrong_signature"
    NO_TLS = "no_tls"
    UNAVAILABLE = "unavailable"  # the issuer or STS does not answer, or too many checks wait


@dataclass(frozen=True, slots=True, kw_only=True)
class Identity:
    """The subject of a token whose signature was verified."""

    kind: IdentityKind
    name: str  # for an AWS identity the whole ARN, with the name of the session
    groups: tuple[str, ...] = ()  # of an OIDC user

    def __str__(self) -> str:
        return f"{self.kind}:{self.name}"


class LoginRefused(Exception):
    """A token was rejected. The message is for the server log, and quotes nothing of the token."""

    def __init__(self, reason: Refusal, message: str, identity: Identity | None = None) -> None:
        super().__init__(message)
        self.reason = reason
        self.identity = identity


@dataclass(frozen=True, slots=True, kw_only=True)
class LoginAttempt:
    """The result of checking one token."""

    role: str
    identity: Identity | None = None  # None if the token proves none
    refusal: Refusal | None = None  # None: it is accepted
    message: str = ""  # explains the refusal


# Takes a ticket, the role and the token. The ticket is the unique name by which the server logs this login
type CheckToken = Callable[[str, str, str], Awaitable[LoginAttempt]]


class LoginCounters:
    """Counts the logins of a process. Each counter is incremented by only one thread, so none needs a lock."""

    def __init__(self) -> None:
        self.accepted: Counter[IdentityKind] = Counter()
        self.refused: Counter[Refusal] = Counter()

    def count(self, attempt: LoginAttempt) -> None:
        """Count the check of a token."""
        if attempt.refusal:
            self.refused[attempt.refusal] += 1
        elif attempt.identity:
            self.accepted[attempt.identity.kind] += 1

    def count_plaintext(self, connections: int) -> None:
        """Count connections that the server has refused for lack of TLS, before it asked for a password."""
        self.refused[Refusal.NO_TLS] += connections


def require_current(issued: float, expires: float, *, now: float, identity: Identity | None = None) -> None:
    """Raise LoginRefused if a token is not valid at `now`, or its lifetime is too long. Times are Unix seconds."""
    if not expires - issued <= LIFETIME_S:  # so that NaN is refused too
        message = f"the token lasts longer than {LIFETIME_S} s: ask for a shorter one"
        raise LoginRefused(Refusal.LONG_LIVED, message, identity)
    if now >= expires:
        raise LoginRefused(Refusal.EXPIRED, "the token has expired: get a new one for each connection", identity)
    if issued > now + CLOCK_SKEW_S:
        raise LoginRefused(Refusal.EXPIRED, "the token is not valid yet: check the clock of its maker", identity)


def require_audience(named: list[str], wanted: str, identity: Identity | None = None) -> None:
    """Raise LoginRefused unless the `wanted` audience is among those that a token names."""
    if wanted not in named:
        other_cluster = any(each.startswith(AUDIENCE_PREFIX) for each in named)
        reason = Refusal.WRONG_CLUSTER if other_cluster else Refusal.WRONG_AUDIENCE
        raise LoginRefused(reason, f"the token is not for the audience {wanted}", identity)
