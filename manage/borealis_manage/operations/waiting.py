"""The wait for the operator. It polls, so it needs no right to watch."""

import time
from collections.abc import Mapping
from typing import Any, Final

from borealis_manage.errors import CommandError, NotInstalled, RequestFailed, TimedOut, Unreachable
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.progress import Progress

POLL_S: Final = 0.2  # between two looks, at most
SHORTEST_S: Final = 0.04
POLL_SHARE: Final = 1 / 100  # of the time waited so far: the pause until the next look
UNNOTICED_S: Final = 45.0  # longer than a new operator needs to take the Lease over
AWAY_S: Final = 60.0  # longer than an API server needs to restart
BUSY: Final = (429, 500, 502, 503, 504)  # HTTP statuses that pass
FOR_THE_OPERATOR: Final = "waiting for the operator"


class Wait:
    """Paces a loop that looks at an object, reports its progress, and ends it in time."""

    def __init__(self, progress: Progress, seconds: float, overdue: str) -> None:
        """Begin a wait. `overdue` begins the message of TimedOut, as in "shop is not ready"."""
        self._progress, self._seconds, self._overdue = progress, seconds, overdue
        self._began = time.monotonic()
        self._uid = ""  # of the object that the first look has found
        self._client: ApiClient | None = None  # that of the first look, with its connection

    def find(self, client: ApiClient, path: str) -> Object | None:
        """Return the object at `path`, or None. It outlasts an API server that is away for a short time."""
        began = time.monotonic()
        kept = self._client = self._client or client.keep_connection()
        while True:
            try:
                return kept.find(path)
            except (Unreachable, RequestFailed) as error:
                if isinstance(error, RequestFailed) and error.code not in BUSY:
                    raise
                if time.monotonic() - began >= AWAY_S:
                    raise Unreachable(f"{error}\nThe request stands, and the operator goes on with it") from error
                self.pause(str(error))

    def read(self, client: ApiClient, path: str) -> Object:
        """Return the object at `path`; CommandError if somebody deletes it, even if a new one has taken its name."""
        found = self.find(client, path)
        if (
            found is None
            or found["metadata"].get("deletionTimestamp")
            or self._uid not in ("", found["metadata"]["uid"])
        ):
            raise CommandError(f"{self._overdue}: somebody has deleted it, or its namespace")
        self._uid = found["metadata"]["uid"]
        return found

    def pause(self, message: str, *, noticed: bool = True) -> None:
        """Report `message` and sleep. NotInstalled if the operator has not `noticed` the request for long."""
        waited = time.monotonic() - self._began
        if not noticed and waited > UNNOTICED_S:
            raise NotInstalled(
                f"no operator has acted for {waited:.0f} s, and the request waits for one: install Borealis's chart, "
                "or see why its pod does not run with `kubectl get pods -A -l app.kubernetes.io/part-of=borealis`"
            )
        if waited > self._seconds:
            raise TimedOut(f"{self._overdue} after {self._seconds:.0f} s, and goes on trying: {message}")
        self._progress(message)
        time.sleep(min(POLL_S, max(SHORTEST_S, POLL_SHARE * waited)))


def conditions_of(obj: Mapping[str, Any]) -> dict[str, dict[str, str]]:
    """Return the conditions of an object by their types."""
    return {each["type"]: each for each in (obj.get("status") or {}).get("conditions") or ()}
