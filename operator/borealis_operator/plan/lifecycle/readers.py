"""Check whether a reader could be promoted, in a switchover within its region or between regions."""

from borealis_engine.contract.encryption import KeyState
from borealis_engine.contract.status import Role

from borealis_operator.plan.facts import Pod


def is_sound_reader(pod: Pod) -> bool:
    """Return whether a pod is a ready reader that has not diverged and has no known problem that fails a promotion."""
    return pod.serves(Role.READER) and is_sound_candidate(pod)


def is_sound_candidate(pod: Pod) -> bool:
    """Return whether a pod is a sound reader, or would be one if it did not refuse clients as a former writer."""
    status = pod.instance_status
    if status is None or status.role is not Role.READER or pod.terminating:
        return False
    is_current = status.ready or (status.former_epoch > 0 and not status.replay_stalled)
    return is_current and not (pod.cannot_write or has_diverged(pod) or describe_missing_key(pod))


def describe_missing_key(pod: Pod) -> str:
    """Return why an instance of an encrypted volume cannot use its data keys; empty if it can, or needs none."""
    key = pod.instance_status.key if pod.instance_status else None
    if key is None or (key.unwrapped and key.state is not KeyState.REFUSED):
        return ""
    return key.message or "no instance has unwrapped the key ring yet"


def has_diverged(pod: Pod) -> bool:
    """Whether a consistency check has found that this replica's rows differ from the writer's."""
    return pod.instance_status is not None and bool(pod.instance_status.differing)
