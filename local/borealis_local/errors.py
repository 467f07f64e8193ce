"""The errors of local mode, grouped by cause.

LocalError
├── ApiError        the API request is wrong or in conflict; carries the Status that Kubernetes would answer
├── DocumentError   the input is not YAML or JSON that Kubernetes accepts, or exceeds a limit
└── PodError        a pod's own description cannot be run as a process

Failures of a user's command are raised as `borealis_manage`'s CommandError.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any


class LocalError(Exception):
    """Base class of all errors that local mode raises."""


class DocumentError(LocalError):
    """The input is not YAML or JSON that Kubernetes accepts, or exceeds a limit. The message quotes no value."""

    def __init__(self, line: int, cause: str) -> None:
        super().__init__(f"line {line}: {cause}")


class PodError(LocalError):
    """A container cannot be started from its spec. `reason` is the reason code for the container's status."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason


@dataclass(frozen=True, slots=True, kw_only=True)
class Cause:
    """One entry of `Status.details.causes`: a field of the request and what is wrong with it."""

    reason: str
    message: str
    field: str


class ApiError(LocalError):
    """A failed API request; `status()` is the body of the answer."""

    def __init__(self, code: int, reason: str, message: str, details: dict[str, Any] | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason
        self.message = message
        self.details = details

    @property
    def is_denial(self) -> bool:
        """Whether an admission policy refuses the request; a controller then tries again later."""
        return self.code in (401, 403, 413, 422)

    def status(self) -> dict[str, Any]:
        """Return the Status object, worded as Kubernetes words it."""
        body: dict[str, Any] = {
            "kind": "Status",
            "apiVersion": "v1",
            "metadata": {},
            "status": "Failure",
            "message": self.message,
            "reason": self.reason,
        }
        if self.details is not None:
            body["details"] = self.details
        return {**body, "code": self.code}


def _about(group: str, plural: str, name: str, **more: Any) -> dict[str, Any]:
    details = {"name": name, "group": group, "kind": plural, **more}
    return {k: v for k, v in details.items() if v not in ("", None)}


def _qualified(group: str, plural: str) -> str:
    return f"{plural}.{group}" if group else plural


def not_found(group: str, plural: str, name: str) -> ApiError:
    """Return the 404 for an object that does not exist."""
    text = f'{_qualified(group, plural)} "{name}" not found'
    return ApiError(404, "NotFound", text, _about(group, plural, name))


def no_such_path() -> ApiError:
    """Return the 404 for a path that belongs to no API."""
    return ApiError(404, "NotFound", "the server could not find the requested resource", {})


def already_exists(group: str, plural: str, name: str) -> ApiError:
    """Return the 409 for an object whose name is taken."""
    text = f'{_qualified(group, plural)} "{name}" already exists'
    return ApiError(409, "AlreadyExists", text, _about(group, plural, name))


MODIFIED = "the object has been modified; please apply your changes to the latest version and try again"


def conflict(group: str, plural: str, name: str, why: str = MODIFIED) -> ApiError:
    """Return the 409 for an outdated resourceVersion or a failed precondition."""
    text = f'Operation cannot be fulfilled on {_qualified(group, plural)} "{name}": {why}'
    return ApiError(409, "Conflict", text, _about(group, plural, name))


def invalid(group: str, kind: str, name: str, causes: Sequence[Cause]) -> ApiError:
    """Return the 422 that names each invalid field with its cause."""
    texts = [f"{c.field}: {c.message}" for c in causes]
    summary = texts[0] if len(texts) == 1 else "[" + ", ".join(texts) + "]"
    listed = [{"reason": c.reason, "message": c.message, "field": c.field} for c in causes]
    text = f'{kind}{"." + group if group else ""} "{name}" is invalid: {summary}'
    return ApiError(422, "Invalid", text, _about(group, kind, name, causes=listed))


def bad_request(message: str) -> ApiError:
    """Return the 400 for a request that cannot be read."""
    return ApiError(400, "BadRequest", message)


def forbidden(group: str, plural: str, name: str, why: str) -> ApiError:
    """Return the 403 for a write that the object's state forbids."""
    text = f'{_qualified(group, plural)} "{name}" is forbidden: {why}'
    return ApiError(403, "Forbidden", text, _about(group, plural, name))


def denied(group: str, plural: str, name: str, *, code: int, reason: str, why: str) -> ApiError:
    """Return the error for a write that an admission policy denies.

    The policy chooses status code and reason. `name` is empty when the request deletes a collection.
    """
    name = name or "Unknown"
    text = f'{_qualified(group, plural)} "{name}" is forbidden: {why}'
    return ApiError(code, reason, text, _about(group, plural, name, causes=[{"message": why}]))


def gone(asked: int, oldest: int) -> ApiError:
    """Return the 410 for a watch that asks for changes older than the kept history."""
    return ApiError(410, "Expired", f"too old resource version: {asked} ({oldest})")


def method_not_allowed() -> ApiError:
    """Return the 405 for a verb that the resource does not have."""
    text = "the server does not allow this method on the requested resource"
    return ApiError(405, "MethodNotAllowed", text, {})
