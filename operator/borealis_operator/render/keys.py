"""Mount what a pod needs to use a KMS key. Only instances and materializers get it, never a storage node."""

from typing import Final

from borealis_engine.contract import names
from borealis_engine.contract.encryption import TOKEN_FILE, VAULT_SCHEME

from borealis_operator.api.encryption import KeyReference
from borealis_operator.api.fields import Object
from borealis_operator.api.names import GROUP
from borealis_operator.api.pods.containers import own_container

# The audience keeps this token from being valid at the API server
VAULT_TOKEN: Final = {"audience": "vault", "expirationSeconds": 3600, "path": TOKEN_FILE}
ANNOTATION_SOURCE_KEY: Final = f"{GROUP}/source-key"  # on a pod: `describe_source_key` of the key that it was given


def mount_key(pod: Object, key: KeyReference, *, name: str, variable: str) -> None:
    """Mount a KMS key's Secret as the volume `name`, and set the environment variable `variable` to its path.

    The mount is optional. So if the Secret is deleted, the kubelet empties the directory, and the agent can report that
    the key is gone.
    """
    if not key.secret:
        return
    container = own_container(pod)
    path = f"/etc/borealis/{name}"
    sources: list[Object] = [{"secret": {"name": key.secret, "optional": True}}]
    if key.id.startswith(VAULT_SCHEME):
        sources.append({"serviceAccountToken": dict(VAULT_TOKEN)})
    container["env"].append({"name": variable, "value": path})
    container["volumeMounts"].append({"name": name, "mountPath": path, "readOnly": True})
    pod["spec"]["volumes"].append({"name": name, "projected": {"defaultMode": 0o440, "sources": sources}})


def describe_source_key(key: KeyReference | None) -> str:
    """Return a string that identifies a KMS key and its Secret, for comparisons; empty without a key."""
    return f"{key.id} {key.secret}".rstrip() if key else ""


def mount_source_key(pod: Object, key: KeyReference | None) -> None:
    """Mount the KMS key of a clone's or restore's source in a pod. The pod still starts if the Secret is deleted."""
    if key is not None:
        own_container(pod)["env"].append({"name": names.ENV_SOURCE_KMS_KEY_ID, "value": key.id})
        mount_key(pod, key, name="source-kms", variable=names.ENV_SOURCE_KMS_SECRET_DIR)
        pod["metadata"]["annotations"][ANNOTATION_SOURCE_KEY] = describe_source_key(key)
