"""Builds the pod for a one-off job, such as a table restore, using one of the cluster's pods as a template.

That pod's container image and scheduling settings are known to work. Invariant: the job's pod has none of the labels by
which the operator, Services and PodDisruptionBudgets select the cluster's own pods.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from borealis_engine.contract import names
from borealis_engine.contract.jobs import ENV_JOB_LOGINS, ENV_JOB_REQUEST, LABEL_JOB, job_label

from borealis_manage.kube.client import Object
from borealis_manage.operations import pods

CONTAINER: Final = "job"
LOGINS_PATH: Final = "/etc/borealis/logins"
GRACE_S: Final = 30  # the time that an interrupted job has to clean up
OWN_PATHS: Final = ("/etc/borealis/", "/var/lib/borealis", "/run/borealis", "/tmp")  # admission adds its mounts again
_PLACEMENT: Final = ("nodeSelector", "tolerations", "imagePullSecrets", "securityContext", "serviceAccountName")
_ENGINE: Final = (names.ENV_ENGINE, names.ENV_ENGINE_VERSION)
_MESHES: Final = ("traffic.sidecar.istio.io/", "config.linkerd.io/")
_UNDISTURBED: Final = {"cluster-autoscaler.kubernetes.io/safe-to-evict": "false", "karpenter.sh/do-not-disrupt": "true"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Job:
    """A one-off task that runs in its own pod, with the cluster's engine image."""

    kind: str  # a word for the pod's name, such as `restore`
    module: str  # runs as `python3 -m`, and calls `service.job.serve_job`
    request: str  # JSON of less than 100 kB, which every reader of pods can see
    logins: Sequence[str] = ()  # names of the clusters to which it connects as the master user
    reads_volume: bool = False  # it gets the environment and the Secrets of the materializer, or else of an instance


def render_job(job: Job, name: str, cluster: Mapping[str, Any], model: Object, owner: Object) -> Object:
    """Return the pod manifest for a one-off job, using the cluster's pod `model` as a template.

    The pod has an ownerReference to the Service `owner`, so Kubernetes deletes it together with that Service.
    """
    original = next(each for each in model["spec"]["containers"] if each["name"] == pods.label(model, pods.COMPONENT))
    container = _render_container(job, original)
    if job.reads_volume:  # the model's volume configuration dates from its creation, and may be stale
        source = {"configMapKeyRef": {"name": f"{cluster['metadata']['name']}-volume", "key": "volume"}}
        container["env"] = [each for each in container["env"] if each["name"] != names.ENV_VOLUME]
        container["env"].append({"name": names.ENV_VOLUME, "valueFrom": source})
    mounted = {each["name"] for each in container["volumeMounts"]}
    volumes = [_without_disk(each) for each in model["spec"]["volumes"] if each["name"] in mounted]
    if job.logins:
        container["env"].append({"name": ENV_JOB_LOGINS, "value": LOGINS_PATH})
        container["volumeMounts"].append({"name": "logins", "mountPath": LOGINS_PATH, "readOnly": True})
        volumes.append(_render_logins(job.logins))
    spec = {
        **{field: model["spec"][field] for field in _PLACEMENT if field in model["spec"]},
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": GRACE_S,
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        "containers": [container],
        "volumes": volumes,
    }
    if nodes := (model["spec"].get("affinity") or {}).get("nodeAffinity"):
        spec["affinity"] = {"nodeAffinity": nodes}
    reference = {"apiVersion": "v1", "kind": "Service", **{key: owner["metadata"][key] for key in ("name", "uid")}}
    metadata = {"name": name, "ownerReferences": [reference], **_render_marks(job, cluster, model)}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def _render_container(job: Job, original: Object) -> Object:
    # The kubelet expands $(NAME), and local mode replaces paths
    request = job.request.replace("$", "\\u0024").replace("/", "\\u002f")
    variables = [each for each in original["env"] if each["name"].startswith("BOREALIS_")]
    mounts = [each for each in original["volumeMounts"] if each["mountPath"].startswith(OWN_PATHS)]
    if not job.reads_volume:
        variables = [each for each in variables if each["name"] in _ENGINE]
        mounts = [each for each in mounts if each["mountPath"] == "/tmp"]
    resources = original.get("resources") or {}
    return {
        "name": CONTAINER,
        **{field: original[field] for field in ("image", "imagePullPolicy", "securityContext") if field in original},
        "command": ["python3", "-m", job.module],
        "env": [*variables, {"name": "TMPDIR", "value": "/tmp"}, {"name": ENV_JOB_REQUEST, "value": request}],
        "volumeMounts": mounts,
        # A ResourceQuota may demand both. No instance has lower limits than these requests
        "resources": {"requests": {"cpu": "10m", "memory": "128Mi"}, "limits": resources.get("limits") or {}},
    }


def _without_disk(volume: Object) -> Object:
    return {"name": volume["name"], "emptyDir": {}} if "ephemeral" in volume else volume


def _render_logins(clusters: Sequence[str]) -> Object:
    files = (("master", "password", "password"), ("server-ca", "ca.crt", "crt"))
    sources = [
        {"secret": {"name": f"{cluster}-{secret}", "items": [{"key": key, "path": f"{cluster}.{suffix}"}]}}
        for cluster in clusters
        for secret, key, suffix in files
    ]
    return {"name": "logins", "projected": {"defaultMode": 0o440, "sources": sources}}


def _render_marks(job: Job, cluster: Mapping[str, Any], model: Object) -> Object:
    """Return the labels and annotations for a job's pod.

    They include those in `spec.instance`, which admission policies, a service mesh or cloud IAM may require. Those for
    a service mesh and for access to a clone's source are also copied from `model`, one of the cluster's pods.
    """
    placement = cluster["spec"].get("instance") or {}
    admitted = {job_label(name): "true" for name in (cluster["metadata"]["name"], *job.logins)}
    origins = {key: value for key, value in model["metadata"]["labels"].items() if key.startswith("origin.borealis.")}
    meshes = {key: value for key, value in model["metadata"].get("annotations", {}).items() if key.startswith(_MESHES)}
    return {
        "labels": {**placement.get("labels", {}), **origins, **admitted, LABEL_JOB: job.kind},
        "annotations": {**placement.get("annotations", {}), **meshes, **_UNDISTURBED},
    }
