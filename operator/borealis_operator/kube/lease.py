"""Leader election among operator replicas: only the Lease's holder reconciles, and it exits if it may have lost it.

The holder renews every second and gives up after two thirds of the lease duration, so it stops before another operator
can take over. A standby measures expiry on its own clock, from when it first saw the record, so clocks need not agree.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

from borealis_operator.api.errors import Conflict, KubeDown, KubeError, NotFound
from borealis_operator.api.fields import Object
from borealis_operator.kube.port import Kube

log = logging.getLogger(__name__)

DURATION_S: Final = 6.0
# Under a third of the lease, since a holder whose renewal fails late keeps working this much longer
RETRY_S: Final = 1.0
OVERDUE_S: Final = 1.5  # a standby has seen the same record three times


class LeaseLost(KubeError):
    """Another operator may hold the Lease now, so this one must exit immediately."""


@dataclass(kw_only=True)
class Lease:
    """Acquires, renews and releases the Lease `namespace/name` on behalf of `holder`."""

    kube: Kube
    namespace: str
    name: str
    holder: str
    _record: Object | None = None  # as written last; None until this operator has held the Lease
    _seen: tuple[str, float] = ("", 0.0)  # resourceVersion of another holder's record, and when it was first seen

    async def acquire(self, on_refusal: Callable[[bool], Awaitable[None]] | None = None) -> None:
        """Wait until this operator holds the Lease.

        After each attempt that finds another holder, call `on_refusal` with whether that holder's renewal is overdue.
        """
        while True:
            now = asyncio.get_running_loop().time()
            try:
                if await self._try(now):
                    return
                version, seen_at = self._seen
                if on_refusal and version:
                    await on_refusal(now - seen_at > OVERDUE_S)
            except KubeDown as error:
                log.warning("cannot reach the Kubernetes API to acquire the leader Lease, will retry: %s", error)
            await asyncio.sleep(RETRY_S)

    async def keep(self) -> None:
        """Renew the Lease until renewal fails, then raise LeaseLost."""
        clock = asyncio.get_running_loop().time
        renewed = clock()
        while True:
            await asyncio.sleep(RETRY_S)
            try:
                async with asyncio.timeout(max(0.1, renewed + DURATION_S * 2 / 3 - clock())):
                    started = clock()
                    held = await self._renew(started)
            except (KubeError, TimeoutError) as error:
                if clock() - renewed >= DURATION_S * 2 / 3:
                    raise LeaseLost(f"could not renew: {str(error) or 'no answer'}") from error
                continue
            if not held or started - renewed > DURATION_S:
                raise LeaseLost("another operator took over" if not held else "this operator was stalled")
            renewed = started

    async def release(self) -> None:
        """Release the Lease, so that another operator need not wait until it expires."""
        if self._record is None:
            return
        spec = {**self._record["spec"], "holderIdentity": "", "leaseDurationSeconds": 1}
        await self.kube.replace({**self._record, "spec": spec})

    async def _renew(self, now: float) -> bool:
        """Replace the last record, which takes one request. Read the Lease only if it has changed since."""
        return await self._write(self._record) or await self._try(now)

    async def _try(self, now: float) -> bool:
        try:
            live = await self.kube.get("Lease", self.namespace, self.name)
        except NotFound:
            return await self._write(None)
        spec = live.get("spec", {})
        if spec.get("holderIdentity") not in ("", None, self.holder) and not self._expired(live, now):
            return False
        return await self._write(live)

    def _expired(self, live: Object, now: float) -> bool:
        version = str(live["metadata"]["resourceVersion"])
        if version != self._seen[0]:
            self._seen = (version, now)
        return now - self._seen[1] > float(live["spec"].get("leaseDurationSeconds", DURATION_S))

    async def _write(self, live: Object | None) -> bool:
        spec = _spec(self.holder, (live or {}).get("spec", {}))
        try:
            if live is None:
                metadata = {"name": self.name, "namespace": self.namespace}
                manifest = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata}
                self._record = await self.kube.create({**manifest, "spec": spec})
            else:
                head = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease"}
                self._record = await self.kube.replace({**head, "metadata": live["metadata"], "spec": spec})
        except Conflict, NotFound:
            return False
        return True


def _spec(holder: str, before: Mapping[str, Any]) -> Object:
    now = datetime.now(tz=UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    same = before.get("holderIdentity") == holder
    transitions = int(before.get("leaseTransitions") or 0)
    return {
        "holderIdentity": holder,
        "leaseDurationSeconds": int(DURATION_S),
        "acquireTime": before.get("acquireTime", now) if same else now,
        "renewTime": now,
        "leaseTransitions": transitions if same else transitions + 1,
    }
