"""Decide whether the master password comes from this region's Secret or from another region.

Invariant: a new writer never applies a password that the Secret already held while this region was a secondary, unless
the database has that password anyway. The primary region may have changed the password since, and applying the stale
Secret would undo that change. To recognize such a password, the master Secret stores its fingerprint.

See docs/design/regions.md#the-master-password.
"""

import hashlib

from borealis_engine.contract.regions import RelayState
from borealis_engine.contract.status import Role

from borealis_operator.api.live import read_secret
from borealis_operator.api.names import master_name
from borealis_operator.plan.access.password import DIFFERS, SECRET_READY
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.render.secrets import INHERITED


def decide_fingerprint(facts: Facts, password: str) -> str:
    """Return the hash of the master password that must not be applied because it may be stale; empty if there is none.

    `password` is the one in this region's master Secret, where the hash is stored too. In a secondary region, the
    database gets its password by replication, so the Secret may be outdated. The hash is not updated while replication
    is down: a password that the user changes then is newer than the database's, so a failover applies it.
    """
    live = facts.live("Secret", master_name(facts.cluster.name))
    kept = read_secret(live or {}, INHERITED)
    present = hashlib.sha256(f"{facts.cluster.volume_id}/{password}".encode()).hexdigest()
    if facts.follows:
        arrives = facts.gateway_status and facts.gateway_status.state in (RelayState.SEEDING, RelayState.FOLLOWING)
        return present if arrives or not kept else kept
    lost = live is None and facts.cluster.status.condition(SECRET_READY).reason == DIFFERS
    return present if kept == present or lost else ""


def choose_recipient(facts: Facts) -> Pod | None:
    """Return the instance to which the operator sends the master password.

    This is the writer, which applies it. In a secondary region it is a reader, which only checks it against the
    replicated database.
    """
    if not facts.follows:
        return facts.writer if facts.writer and facts.writer.serves(Role.WRITER) else None
    readers = (p for p in facts.instance_pods if p.serves(Role.READER) and not p.terminating and not p.replay_error)
    able = (p for p in readers if p.instance_status and p.instance_status.password)
    return min(able, key=lambda pod: (pod.created, pod.name), default=None)
