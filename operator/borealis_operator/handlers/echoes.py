"""Detect watch events caused only by the operator's own status messages, which need no further pass.

While a cluster starts, nearly every pass changes a condition's message. Planning never reads these messages.
"""

import json
from collections.abc import Mapping, MutableMapping
from typing import Any, Final

from borealis_operator.api.fields import Raw, section

_SEEN: Final = "seen"  # key in an object's memo


def is_echo(event: Mapping[str, Any], memo: MutableMapping[Any, Any], raw: Raw) -> bool:
    """Return whether a watch event changes only message texts in the status, and so needs no reconciliation.

    The texts are the messages of conditions and of waiting operations. `memo` is kopf's per-object storage, in which a
    hash of the object is kept for comparison with the next event.
    """
    metadata = dict(section(raw, "metadata"))
    status = dict(section(raw, "status"))
    metadata |= {"resourceVersion": None, "managedFields": None}
    status["conditions"] = [{**each, "message": None} for each in status.get("conditions") or ()]
    operation = section(status, "operation")
    status["operation"] = {**operation, "waiting": [{**it, "message": None} for it in operation.get("waiting") or ()]}
    before = memo.get(_SEEN)
    memo[_SEEN] = hash(json.dumps([metadata, dict(section(raw, "spec")), status]))
    return bool(event["type"] == "MODIFIED" and before == memo[_SEEN])
