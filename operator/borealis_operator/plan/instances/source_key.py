"""Replace a new cluster's instance pods after `spec.source.kmsKeyId` is corrected, so that its restore can continue."""

from collections.abc import Iterator

from borealis_engine.contract.status import Role

from borealis_operator.api.fields import section
from borealis_operator.plan.actions import Action, Announce, Delete
from borealis_operator.plan.facts import Facts
from borealis_operator.render.keys import ANNOTATION_SOURCE_KEY, describe_source_key


def source_key_steps(facts: Facts) -> Iterator[Action]:
    """Delete a restoring cluster's instance pods that were created with an outdated `spec.source.kmsKeyId`.

    Nothing is deleted once the cluster has a writer, because the source's KMS key is then no longer needed.
    """
    origin = facts.cluster.spec.origin
    if origin is None or any(pod.plays(Role.WRITER) for pod in facts.instance_pods):
        return
    for pod in facts.instance_pods:
        has = section(facts.live("Pod", pod.name) or {}, "metadata", "annotations").get(ANNOTATION_SOURCE_KEY, "")
        if has != describe_source_key(origin.kms_key) and not pod.terminating:
            yield Announce(reason="InstanceReplaced", message=f"{pod.name} is deleted: the source's key has changed")
            yield Delete(kind="Pod", name=pod.name, uid=pod.uid)
