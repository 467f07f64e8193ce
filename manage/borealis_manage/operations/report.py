"""Writes a diagnostic archive of a cluster. It reads no Secrets, and passes all content through `redaction`."""

import io
import json
import platform
import re
import tarfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from importlib.metadata import version
from typing import IO, Final

import yaml
from borealis_engine.contract.dbcluster.status import read_status

from borealis_manage.errors import CommandError
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, logs, pods
from borealis_manage.operations.redaction import redact, redact_log, redact_text
from borealis_manage.operations.status.assembly import assemble
from borealis_manage.operations.status.observation import list_dependents, observe
from borealis_manage.operations.status.overview import Overview
from borealis_manage.progress import Progress

LABELLED: Final = {  # what the operator makes for a cluster, but for Secrets: API paths by plural
    **dict.fromkeys(("pods", "persistentvolumeclaims", "services", "configmaps"), "/api/v1"),
    "endpointslices": "/apis/discovery.k8s.io/v1",
    "networkpolicies": "/apis/networking.k8s.io/v1",
    "poddisruptionbudgets": "/apis/policy/v1",
    "horizontalpodautoscalers": "/apis/autoscaling/v2",
}
DEPENDENTS: Final = ("dbinstances", "snapshots", "backtracks")
WITH_SQL: Final = "borealis_instance_load_by_statement"
MISSING: Final = "not-collected.txt"


class Report:
    """Collects the files of a diagnostic archive. Anything unreadable is listed in `missing` and skipped."""

    def __init__(self, client: ApiClient, cluster: Object, archive: tarfile.TarFile, progress: Progress) -> None:
        self.missing: list[str] = []
        self._client = client
        self._cluster = cluster
        self._archive = archive
        self._progress = progress
        self._name = cluster["metadata"]["name"]
        self._namespace = cluster["metadata"]["namespace"]
        self._objects: dict[str, Sequence[Object]] = {}  # by the name of their file, as far as collected

    def add(self, name: str, read: Callable[[], Iterable[str]]) -> None:
        """Add a file with the lines that `read` yields to the archive. If `read` fails, keep the lines so far."""
        lines = []
        try:
            for line in read():
                lines.append(f"{line}\n")
        except CommandError as error:
            self.miss(f"{name}: {error}")
            if not lines:
                return
        content = "".join(lines).encode(errors="backslashreplace")
        entry = tarfile.TarInfo(f"{self._name}-report/{name}")
        entry.size = len(content)
        entry.mtime = int(time.time())
        self._archive.addfile(entry, io.BytesIO(content))

    def miss(self, text: str) -> None:
        """Record an item that could not be collected."""
        self.missing.append(redact_text(text))

    def add_status(self, draw: Callable[[Overview], str]) -> None:
        """Add the cluster's status to the archive, as JSON and as text.

        Secrets are redacted before the text is laid out, because one that is wrapped across lines would not be
        detected.
        """
        self._progress("reading the status")

        def read() -> Iterator[str]:
            seen = observe(self._client, self._cluster)
            overview = assemble(
                replace(
                    seen,
                    cluster=redact(seen.cluster),
                    instances=redact(seen.instances),
                    notes=tuple(map(redact_text, seen.notes)),
                )
            )
            self.add("status.json", lambda: [json.dumps(overview.to_object(), indent=2)])
            yield draw(overview)

        self.add("status.txt", read)

    def add_objects(self) -> None:
        """Add the cluster's Kubernetes objects, their events, and the related nodes and StorageClasses."""
        self._progress("reading objects and events")
        client = self._client
        query = pods.select_own(self._cluster)
        self._add_list("dbclusters", lambda: [self._cluster])
        for plural in DEPENDENTS:
            self._add_list(plural, partial(list_dependents, client, self._cluster, plural))
        for plural, group in LABELLED.items():
            self._add_list(plural, partial(client.items, f"{group}/namespaces/{self._namespace}/{plural}?{query}"))
        self._add_list("events", self._list_events)
        self._add_list("nodes", self._list_nodes)
        self._add_list("storageclasses", self._list_classes)
        if not client.local:
            self._add_list("operator-pods", partial(pods.list_operator_pods, client))

    def _add_list(self, name: str, list_objects: Callable[[], Sequence[Object]]) -> None:
        def read() -> Iterator[str]:
            self._objects[name] = list_objects()
            yield yaml.safe_dump({"items": redact(list(self._objects[name]))}, sort_keys=False).rstrip()

        self.add(f"objects/{name}.yaml", read)

    def _list_events(self) -> list[Object]:
        """Return the events of the objects collected so far, and of the cluster's pods that are gone, oldest first."""
        names = {each["metadata"]["name"] for found in self._objects.values() for each in found}
        gone = re.compile(
            rf"{re.escape(self._name)}-(storage-\d+|instance-\d+(-\w{{5}})?|(materializer|proxy|gateway)-\w+)"
        )
        events = self._client.items(f"/api/v1/namespaces/{self._namespace}/events")
        own = [
            each for each in events if (name := each["involvedObject"].get("name", "")) in names or gone.fullmatch(name)
        ]
        return sorted(own, key=lambda each: each.get("lastTimestamp") or each["metadata"]["creationTimestamp"])

    def _list_nodes(self) -> list[Object]:
        """Return the Kubernetes nodes that run the cluster's pods, without their lists of container images."""
        used = {pod["spec"].get("nodeName") for pod in self._objects.get("pods", ())}
        nodes = [each for each in self._client.items("/api/v1/nodes") if each["metadata"]["name"] in used]
        return [{**node, "status": {**node.get("status", {}), "images": None}} for node in nodes]

    def _list_classes(self) -> list[Object]:
        """Return the StorageClasses without their parameters and mount options, which may contain credentials."""
        classes = self._client.items("/apis/storage.k8s.io/v1/storageclasses")
        return [{**each, "parameters": None, "mountOptions": None} for each in classes]

    def add_versions(self) -> None:
        """Add the versions of the command, Kubernetes and the SQL engine, and the images of the collected pods."""

        def read() -> Iterator[str]:
            yield f"command: borealis {version('borealis')}, Python {platform.python_version()}, {platform.platform()}"
            yield f"engine version: {read_status(self._cluster).engine_version or 'unknown'}"
            for pod in (*self._objects.get("operator-pods", ()), *self._objects.get("pods", ())):
                images = ", ".join(each.get("image", "") for each in pod["spec"]["containers"])
                yield f"pod {pod['metadata']['name']}: {images}"
            yield f"Kubernetes: {self._client.request('GET', '/version')['gitVersion']}"

        self.add("versions.txt", read)

    def add_metrics(self) -> None:
        """Add the pods' metrics and the gateway's status to the archive. Omit metrics that contain SQL text."""

        def read(pod: Object) -> list[str]:
            return [line for line in pods.read_metrics(self._client, pod) if not line.startswith(WITH_SQL)]

        def read_regions(pod: Object) -> Iterator[str]:
            return map(redact_text, pods.read_probe(self._client, pod, "/global"))

        self._progress("reading metrics")
        for pod in self._objects.get("pods", ()):
            self.add(f"metrics/{pod['metadata']['name']}.txt", partial(read, pod))
            if pods.label(pod, pods.COMPONENT) == "gateway":
                self.add(f"metrics/{pod['metadata']['name']}.json", partial(read_regions, pod))

    def add_logs(self, wanted: logs.LogRange) -> None:
        """Add the logs of the cluster's pods and of the operator, also those from before a restart."""
        sources = [logs.describe_source(pod) for pod in self._objects.get("pods", ())]
        try:
            sources += logs.find_sources(self._client, self._cluster, "operator", self.miss)
        except CommandError as error:
            self.miss(f"the operator's log: {error}")
        for source in sources:
            self._progress(f"reading the log of {source.name}")
            self.add(f"logs/{source.name}.log", partial(self._read_log, source, wanted))
            if source.restarted:
                before = replace(wanted, previous=True)
                self.add(f"logs/{source.name}.previous.log", partial(self._read_log, source, before))

    def _read_log(self, source: logs.LogSource, wanted: logs.LogRange) -> Iterator[str]:
        lines = logs.read_log(self._client, source, wanted)
        with_server = source.container in ("instance", "materializer", "gateway")
        return redact_log(lines, with_server=with_server, engine=clusters.engine_of(self._cluster))


def write_report(
    client: ApiClient,
    cluster: Object,
    file: IO[bytes],
    *,
    wanted: logs.LogRange,
    draw: Callable[[Overview], str],
    progress: Progress,
) -> list[str]:
    """Write a DBCluster's diagnostic archive to `file` as a gzipped tar. Return what could not be collected, and why.

    `wanted` selects the log lines to include, and `draw` formats the cluster's status as text.
    """
    with tarfile.open(fileobj=file, mode="w|gz") as archive:
        report = Report(client, cluster, archive, progress)
        report.add_status(draw)
        report.add_objects()
        report.add_versions()
        report.add_metrics()
        report.add_logs(wanted)
        report.add(MISSING, lambda: report.missing or ["Everything was collected. Secrets never are."])
    return report.missing
