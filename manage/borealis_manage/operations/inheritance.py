"""Determines which spec fields a clone or a restored cluster inherits from its source cluster.

This module lists only the fields that are not inherited, so a newly introduced field is inherited by default.
"""

from collections.abc import Mapping
from typing import Any, Final

from borealis_engine.contract.engines import DEFAULT_ENGINE, ENGINES

FROM_THE_DATA: Final = ("engineVersion", "source")  # determined by the point that is cloned or restored
REQUESTS: Final = ("failover",)  # one-time requests to the source, not settings
OF_THE_ENGINE: Final = ("parameters", "extensions", "proxy", "imageVariant", "binlogRetention")
NOT_INHERITED: Final = (
    *("backup", "backupRetentionPeriod", "backtrackWindow"),  # a copy for a test would fill the store and its disks
    *("readers", "readerAutoscaling"),  # it has no clients yet
    "materializer",  # nor the source's writes
    "customEndpoints",  # their members are the source's instances
    "masterUserSecret",  # the users of the copy must not learn the source's password
    "services",  # their annotations claim the source's addresses and names in the DNS
    *("enableIAMDatabaseAuthentication", "iam"),  # a token for the source's audience or names would open the copy
    "global",  # a copy is another database, and no region of this one
    "runScheduledJobs",  # they might send mail, or write to other systems
    "deletionProtection",
    "stopped",
    "ttl",
    "temporaryCloneOf",
)


def inherit(spec: Mapping[str, Any], *, engine: str = "") -> dict[str, Any]:
    """Return the fields of a source cluster's spec that a clone or a restored cluster inherits.

    `engine` is the SQL engine of the restored data. It can differ from the spec's, if the backup is of an earlier
    cluster with the same name. Engine-specific fields are then left out.
    """
    foreign = engine and ENGINES.get(engine) is not ENGINES.get(spec.get("engine") or DEFAULT_ENGINE.name)
    dropped = (*FROM_THE_DATA, *REQUESTS, *NOT_INHERITED, *(OF_THE_ENGINE if foreign else ()))
    kept = {field: value for field, value in spec.items() if field not in dropped}
    if tls := kept.get("tls"):  # the certificate has the source's names, so a copy could pass for the source
        kept["tls"] = {field: value for field, value in tls.items() if field != "serverSecret"}
    if storage := kept.get("storage"):  # a copy has six storage nodes unless its user asks for one
        kept["storage"] = {field: value for field, value in storage.items() if field != "profile"}
    return kept


def list_left_out(spec: Mapping[str, Any], *, readers: int = 0) -> tuple[str, ...]:
    """Return the fields of a source cluster's spec that a clone or a restored cluster does not inherit.

    `readers` is the new cluster's number of readers.
    """
    idle = [] if spec.get("backup") else ["backupRetentionPeriod"]  # every spec has it, by its default
    idle += ["readers"] if spec.get("readers") == readers else []
    fields = [field for field in NOT_INHERITED if spec.get(field) and field not in idle]
    fields += ["tls.serverSecret"] if (spec.get("tls") or {}).get("serverSecret") else []
    fields += ["storage.profile"] if (spec.get("storage") or {}).get("profile") == "development" else []
    return tuple(f"spec.{field}" for field in fields)
