"""The in-process interface of local mode's Kubernetes API, used by the HTTP server, the kubelet and the controllers.

Calls are synchronous and atomic. They return stored objects, which callers must not change.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from borealis_local.errors import ApiError, Cause, invalid
from borealis_local.machinery import selectors
from borealis_local.machinery.resources import Resource, value_at, with_value_at
from borealis_local.server import deletion
from borealis_local.server.deletion import DeleteOptions
from borealis_local.server.registry import Registry
from borealis_local.server.store import Store
from borealis_local.server.writes import Object, WriteOptions, Writes

CONTROL = WriteOptions(manager="borealis-local")


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """Which objects of a kind a list or watch returns; empty fields select everything."""

    namespace: str = ""
    labels: str = ""
    fields: str = ""

    def predicate(self, resource: Resource) -> Callable[[Mapping[str, Any]], bool]:
        """Return a predicate that matches the selected objects. Raise ApiError 400 if a selector cannot be parsed."""
        by_label = selectors.labels(self.labels)
        by_field = selectors.fields(self.fields, resource.kind)
        space = self.namespace

        def chosen(obj: Mapping[str, Any]) -> bool:
            metadata = obj["metadata"]
            return (
                (not space or metadata.get("namespace") == space)
                and by_label(metadata.get("labels") or {})
                and by_field(obj)
            )

        return chosen


class Api:
    """Implements the Kubernetes API verbs, such as list and delete, on a store of API objects."""

    def __init__(self, store: Store, *, service_address: Callable[[set[str]], str]) -> None:
        """Create an API over the objects in `store`. `service_address` picks a free cluster IP, given those in use."""
        self.store = store
        self.registry = Registry(store)
        self.writes = Writes(store, service_address=service_address)

    def kind(self, api_version: str, kind: str) -> Resource:
        """Return the resource of an apiVersion and kind; ApiError 404 if it is not served."""
        found = self.registry.of_kind(api_version, kind)
        if found is None:
            text = f'no matches for kind "{kind}" in version "{api_version}"'
            raise ApiError(404, "NotFound", text, {})
        return found

    def list(self, resource: Resource, selection: Selection) -> list[Object]:
        """Return the selected objects, ordered by namespace and name."""
        chosen = selection.predicate(resource)
        return [o for o in self.store.list(resource.store, selection.namespace) if chosen(o)]

    def delete(self, resource: Resource, namespace: str, name: str, options: DeleteOptions) -> tuple[Object, bool]:
        """Request an object's deletion. Return the object, and whether it was removed rather than left terminating."""
        return deletion.delete(self.store, self.writes, resource, namespace, name, options)

    def patch_status(self, resource: Resource, obj: Object, status: Object) -> Object:
        """Write an object's status on behalf of a controller, without checking its resourceVersion.

        Returns the stored object, or `obj` unchanged if it no longer exists.
        """
        metadata = obj["metadata"]
        try:
            live = self.writes.read(resource, metadata.get("namespace", ""), metadata["name"])
        except ApiError:
            return obj
        if live["metadata"]["uid"] != metadata["uid"]:
            return obj
        options = WriteOptions(manager="borealis-local", subresource="status")
        new = {**live, "status": status}
        return self.writes.update(resource, metadata.get("namespace", ""), metadata["name"], new, options)

    # --- scale ----------------------------------------------------------------------------------------------------

    def scale(self, resource: Resource, obj: Object) -> Object:
        """Return the Scale of an object; ApiError 404 if its kind has none."""
        paths = resource.scale
        if paths is None:
            raise ApiError(404, "NotFound", "the server could not find the requested resource", {})
        status: Object = {"replicas": value_at(obj, paths.status) or 0}
        if paths.selector and value_at(obj, paths.selector):
            status["selector"] = value_at(obj, paths.selector)
        kept = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")
        metadata = {k: obj["metadata"][k] for k in kept if k in obj["metadata"]}
        return {
            "kind": "Scale",
            "apiVersion": "autoscaling/v1",
            "metadata": metadata,
            "spec": {"replicas": value_at(obj, paths.spec) or 0},
            "status": status,
        }

    def rescale(self, resource: Resource, obj: Object, scale: Object, options: WriteOptions) -> Object:
        """Write the replicas of a Scale into the object, and return the new Scale."""
        if resource.scale is None:
            raise ApiError(404, "NotFound", "the server could not find the requested resource", {})
        wanted = (scale.get("spec") or {}).get("replicas", 0)
        if not isinstance(wanted, int) or wanted < 0:
            text = f"Invalid value: {wanted}: must be greater than or equal to 0"
            cause = Cause(reason="FieldValueInvalid", message=text, field="spec.replicas")
            raise invalid("autoscaling", "Scale", obj["metadata"]["name"], [cause])
        sent = scale.get("metadata") or {}
        versions = {k: sent[k] for k in ("uid", "resourceVersion") if k in sent}
        new = with_value_at(obj, resource.scale.spec, wanted)
        kept = {k: v for k, v in obj["metadata"].items() if k not in ("uid", "resourceVersion")}
        new["metadata"] = {**kept, **versions}
        namespace = obj["metadata"].get("namespace", "")
        name = obj["metadata"]["name"]
        return self.scale(resource, self.writes.update(resource, namespace, name, new, options))
