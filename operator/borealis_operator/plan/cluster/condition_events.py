"""Post an Event when a condition becomes unhealthy, changes its reason while unhealthy, or recovers."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from borealis_engine.contract.dangers import DANGER_CONDITIONS

from borealis_operator.plan.access.custom_endpoints import CUSTOM_PENDING, CUSTOM_READY
from borealis_operator.plan.access.proxy.report import LOGIN_FAILED, NO_POD_READY, PROXY_READY
from borealis_operator.plan.access.reader_lag import READERS_CURRENT
from borealis_operator.plan.access.tls.report import CERTIFICATES_READY
from borealis_operator.plan.actions import Announce
from borealis_operator.plan.cluster.encryption import KEY_AVAILABLE, KEY_CREDENTIALS, KEY_PENDING
from borealis_operator.plan.cluster.tasks import TASKS_RUNNING
from borealis_operator.plan.compatibility import COMPATIBLE
from borealis_operator.plan.conditions import NO_EVIDENCE, Condition
from borealis_operator.plan.instances.back_pressure import WRITES_UNTHROTTLED
from borealis_operator.plan.instances.backup import PENDING, READY, UNVERIFIED, VERIFIED
from borealis_operator.plan.instances.cache import CACHE_SUFFICIENT
from borealis_operator.plan.instances.copies import COPIES_EQUAL, NOT_COMPARED, REPLAY_RUNNING
from borealis_operator.plan.instances.log_export import AUDIT_READY, EXPORT_PENDING, LOGS_EXPORTED
from borealis_operator.plan.instances.report import PAGES_AVAILABLE
from borealis_operator.plan.instances.slots import SLOTS_HEALTHY
from borealis_operator.plan.instances.writer_losses import WRITER_STABLE
from borealis_operator.plan.lifecycle.deletion import HOLDS
from borealis_operator.plan.restarts import UPGRADE_HEALTHY
from borealis_operator.plan.retention.report import DELETION_SCHEDULED

GOOD: Final[Mapping[str, str]] = {
    "PodsRunning": "True",
    COMPATIBLE: "True",
    UPGRADE_HEALTHY: "True",
    WRITER_STABLE: "True",
    TASKS_RUNNING: "True",
    CACHE_SUFFICIENT: "True",
    WRITES_UNTHROTTLED: "True",
    KEY_AVAILABLE: "True",
    KEY_CREDENTIALS: "True",
    PAGES_AVAILABLE: "True",
    REPLAY_RUNNING: "True",
    COPIES_EQUAL: "True",
    SLOTS_HEALTHY: "True",
    READERS_CURRENT: "True",
    CUSTOM_READY: "True",
    PROXY_READY: "True",
    "StorageSpace": "True",
    "LogTrimmed": "True",
    READY: "True",
    VERIFIED: "True",
    AUDIT_READY: "True",
    LOGS_EXPORTED: "True",
    CERTIFICATES_READY: "True",
    "CertificateAuthority": "True",
    **dict.fromkeys(DANGER_CONDITIONS, "True"),
    **dict.fromkeys(HOLDS, "False"),
}  # type of condition to its good status; other conditions have events of their own, or none
WELL_AGAIN: Final[Mapping[str, str]] = {
    "PodsRunning": "PodsRunning",
    COMPATIBLE: COMPATIBLE,
    TASKS_RUNNING: TASKS_RUNNING,
    CACHE_SUFFICIENT: CACHE_SUFFICIENT,
    WRITES_UNTHROTTLED: WRITES_UNTHROTTLED,
    KEY_AVAILABLE: KEY_AVAILABLE,
    PAGES_AVAILABLE: PAGES_AVAILABLE,
    REPLAY_RUNNING: REPLAY_RUNNING,
    COPIES_EQUAL: COPIES_EQUAL,
    SLOTS_HEALTHY: SLOTS_HEALTHY,
    READERS_CURRENT: READERS_CURRENT,
    CUSTOM_READY: CUSTOM_READY,
    PROXY_READY: PROXY_READY,
    "StorageSpace": "StorageSpaceEnough",
    "LogTrimmed": "LogTrimmed",
    READY: READY,
    VERIFIED: VERIFIED,
    AUDIT_READY: AUDIT_READY,
    LOGS_EXPORTED: LOGS_EXPORTED,
    CERTIFICATES_READY: CERTIFICATES_READY,
}
# A condition that is not good yet for these reasons is not announced
NO_NEWS: Final = (PENDING, UNVERIFIED, KEY_PENDING, EXPORT_PENDING, NOT_COMPARED, CUSTOM_PENDING, NO_EVIDENCE)


def condition_events(before: Sequence[Mapping[str, Any]], after: Sequence[Condition]) -> Iterator[Announce]:
    """Yield an Event for each relevant change from the stored conditions to the new ones."""
    old = {c["type"]: (c["status"], c["reason"]) for c in before}
    for new in after:
        kind = new["type"]
        if kind == DELETION_SCHEDULED and not any(each.get("message") == new["message"] for each in before):
            yield Announce(reason="DeletionScheduled", message=new["message"], warning=True)
        was, why = old.get(kind, (GOOD.get(kind, ""), ""))
        was = "True" if why == NO_EVIDENCE else was  # the outage behind it has events of its own
        if (
            kind not in GOOD
            or new["reason"] in NO_NEWS
            or (kind == PROXY_READY and _is_proxy_starting(new, served=kind in old and was == "True"))
            or (was == new["status"] and (was == GOOD[kind] or why == new["reason"]))
        ):
            continue
        good = new["status"] == GOOD[kind]
        reason = WELL_AGAIN.get(kind, "DeletionGoesOn") if good else _event_reason(kind, str(new["reason"]))
        yield Announce(reason=reason, message=new["message"], warning=not good)


def _is_proxy_starting(new: Condition, *, served: bool) -> bool:
    """Return whether the proxy is not ready only because it is being created, or there is no writer.

    `new` is the new ProxyReady condition, and `served` says whether the previous one was True.
    """
    return new["status"] == "False" and new["reason"] != LOGIN_FAILED and not (served and new["reason"] == NO_POD_READY)


def _event_reason(kind: str, reason: str) -> str:
    """Return the Event reason for an unhealthy condition of type `kind` with the given `reason`."""
    if kind == CERTIFICATES_READY:
        return "CertificatesNotReady"
    if kind == PROXY_READY:
        return "ProxyNotReady"
    if kind == "CertificateAuthority":
        return f"{kind}{reason}"
    if kind == "StorageSpace":
        return f"Storage{reason}"
    return "DeletionWaits" if kind in HOLDS else reason
