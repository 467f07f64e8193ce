"""Implements the create, update and patch verbs of local mode's Kubernetes API.

All three write through `_validate_and_store`, so they treat resource versions, generations, managedFields, validation
and the removal of the last finalizer alike. All calls are synchronous, so each write is atomic.
"""

import copy
import json
import secrets
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from borealis_local.errors import (
    ApiError,
    DocumentError,
    already_exists,
    bad_request,
    conflict,
    forbidden,
    not_found,
)
from borealis_local.machinery import apply as ssa
from borealis_local.machinery import crd, managed, patches
from borealis_local.machinery.documents import read_value
from borealis_local.machinery.managed import FieldManager
from borealis_local.machinery.policies import AdmissionRequest
from borealis_local.machinery.resources import Group, Resource
from borealis_local.server import admission
from borealis_local.server.store import Key, Store

Object = dict[str, Any]
NAMESPACES = Group("", "namespaces")
_CREATED_WITHOUT_STATUS = ("Pod", "PersistentVolumeClaim", "Namespace", "Service")
_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"
APPLY = "application/apply-patch+yaml"
JSON_PATCH = "application/json-patch+json"
MERGE = "application/merge-patch+json"
STRATEGIC = "application/strategic-merge-patch+json"


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteOptions:
    """The options of a write request: field manager, force, dry run, strict validation and subresource."""

    manager: str = "unknown"
    force: bool = False
    dry_run: bool = False
    strict: bool = False
    subresource: str = ""
    warnings: list[str] = field(default_factory=list)  # filled by the write: unknown fields, for the client


def timestamp() -> str:
    """Return the current time as Kubernetes writes it."""
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


class Writes:
    """Implements the API's create, update and patch verbs on a store."""

    def __init__(self, store: Store, *, service_address: Callable[[set[str]], str]) -> None:
        """Write to `store`; `service_address` returns a free cluster IP, given those in use."""
        self._store = store
        self._service_address = service_address

    # --- verbs ----------------------------------------------------------------------------------------------------

    def create(self, resource: Resource, namespace: str, obj: Object, options: WriteOptions) -> Object:
        """Store a new object and return it; ApiError 409 if its name is taken."""
        obj = self._with_name_and_namespace(resource, namespace, obj)
        name = obj["metadata"]["name"]
        if self._store.get(Key(resource.store, namespace, name)) is not None:
            raise already_exists(resource.group, resource.plural, name)
        if obj["metadata"].get("resourceVersion"):
            raise bad_request("resourceVersion should not be set on objects to be created")
        obj = self._with_creation_metadata(resource, namespace, obj)
        author = self._field_manager(resource, "Update", options)
        obj = self._prepared(resource, obj, options)
        obj = managed.after_update({}, obj, author, shape=resource.shape, now=timestamp())
        return self._validate_and_store(resource, None, obj, options)

    def update(self, resource: Resource, namespace: str, name: str, obj: Object, options: WriteOptions) -> Object:
        """Replace an existing object, or its status if `options.subresource` says so."""
        live = self.read(resource, namespace, name)
        _check_identity(resource, name, namespace, obj)
        return self._replace(resource, live, obj, options)

    def patch(
        self, resource: Resource, namespace: str, name: str, kind: str, body: bytes, options: WriteOptions
    ) -> Object:
        """Patch an object; `kind` is the content type of the patch."""
        if kind == APPLY:
            return self._apply(resource, namespace, name, body, options)
        live = self.read(resource, namespace, name)
        try:
            patch = json.loads(body)
        except (ValueError, RecursionError) as error:
            raise bad_request(f"error decoding patch: {error}") from error
        if kind == STRATEGIC and resource.custom:
            raise unsupported_media(kind, f"{JSON_PATCH}, {MERGE}, {APPLY}")
        if kind == JSON_PATCH:
            new = patches.json_patch(live, patch)
        elif kind == MERGE:
            new = patches.merge_patch(live, patch)
        elif kind == STRATEGIC:
            new = patches.strategic_patch(live, patch, resource.shape)
        else:
            raise unsupported_media(kind, f"{JSON_PATCH}, {MERGE}, {APPLY}")
        _check_identity(resource, name, namespace, new)
        return self._replace(resource, live, new, options)

    def read(self, resource: Resource, namespace: str, name: str) -> Object:
        """Return the stored object; ApiError 404 if there is none."""
        found = self._store.get(Key(resource.store, namespace, name))
        if found is None:
            raise not_found(resource.group, resource.plural, name)
        return found

    # --- the common path ------------------------------------------------------------------------------------------

    def _apply(self, resource: Resource, namespace: str, name: str, body: bytes, options: WriteOptions) -> Object:
        try:
            config = read_value(body, strict=options.strict)
        except DocumentError as error:
            raise bad_request(f"error decoding YAML: {error}") from error
        if not isinstance(config, dict) or not config.get("apiVersion") or not config.get("kind"):
            raise bad_request("apiVersion and kind must be set in an apply patch")
        metadata = config.setdefault("metadata", {}) or {}
        if metadata.get("managedFields"):
            raise bad_request("metadata.managedFields must be nil")
        config = {**config, "metadata": {"name": name, **metadata}}
        _check_identity(resource, name, namespace, config)
        live = self._store.get(Key(resource.store, namespace, name))
        if live is None and options.subresource:
            raise not_found(resource.group, resource.plural, name)
        _check_preconditions(resource, name, metadata, live)
        config = _writable_part(resource, config, options)
        config, unknown = admission.prune_configuration(resource, config)
        self._report_unknown(resource, unknown, options)
        author = self._field_manager(resource, "Apply", options)
        if live is None:
            config = self._with_name_and_namespace(resource, namespace, config)
        merged = ssa.apply(live, config, author, shape=resource.shape, force=options.force, now=timestamp())
        if merged is live:
            return live
        merged = (
            self._with_creation_metadata(resource, namespace, merged)
            if live is None
            else _with_system_metadata(live, merged)
        )
        return self._validate_and_store(resource, live, admission.prepare(resource, merged)[0], options)

    def _replace(self, resource: Resource, live: Object, new: Object, options: WriteOptions) -> Object:
        _check_preconditions(resource, live["metadata"]["name"], new.get("metadata") or {}, live)
        new = _with_system_metadata(live, new)
        new = self._prepared(resource, _overlay_writable_part(resource, live, new, options), options)
        author = self._field_manager(resource, "Update", options)
        new = managed.after_update(live, new, author, shape=resource.shape, now=timestamp())
        return self._validate_and_store(resource, live, new, options)

    def _validate_and_store(
        self, resource: Resource, live: Object | None, new: Object, options: WriteOptions
    ) -> Object:
        """Validate the object, update its generation and store it; return it as stored.

        If the object is being deleted and this write removes its last finalizer, the deletion is completed.
        """
        namespace = new["metadata"].get("namespace", "")
        name = new["metadata"]["name"]
        new = self._with_cluster_ip(resource, live, new)
        admission.check(resource, new, _with_resources(live, new) if live and options.subresource == "resize" else live)
        if live is not None and resource.kind == "PersistentVolumeClaim":
            admission.check_resize(self._store, new, live)
        admission.enforce_policies(self._store, _admission_request(resource, live, new, options))
        if live is not None and resource.generation and _desired_state(resource, live) != _desired_state(resource, new):
            new["metadata"]["generation"] = live["metadata"].get("generation", 1) + 1
        if resource.kind == "CustomResourceDefinition":
            new["status"] = crd.served_status(new, timestamp())
        if live is not None and _without_version(new) == _without_version(live):
            return live
        if options.dry_run:
            return new
        key = Key(resource.store, namespace, name)
        if live is not None and is_ready_to_remove(new) and resource.kind != "Namespace":
            return self._store.delete(key, new)
        return self._store.put(key, new)

    def _with_cluster_ip(self, resource: Resource, live: Object | None, new: Object) -> Object:
        if resource.kind != "Service" or new["spec"].get("clusterIP"):
            return new
        if live is not None:
            addresses = {k: live["spec"][k] for k in ("clusterIP", "clusterIPs") if k in live["spec"]}
        else:
            services = self._store.list(resource.store)
            address = self._service_address({s["spec"].get("clusterIP", "") for s in services})
            addresses = {"clusterIP": address, "clusterIPs": [address]}
        return {**new, "spec": {**new["spec"], **addresses}}

    def _prepared(self, resource: Resource, obj: Object, options: WriteOptions) -> Object:
        filled, unknown = admission.prepare(resource, obj)
        self._report_unknown(resource, unknown, options)
        return filled

    def _report_unknown(self, resource: Resource, unknown: list[str], options: WriteOptions) -> None:
        if options.strict:
            admission.refuse_unknown(resource, unknown)
        options.warnings.extend(f'unknown field "{u}"' for u in unknown)

    def _field_manager(self, resource: Resource, operation: str, options: WriteOptions) -> FieldManager:
        return FieldManager(
            manager=options.manager,
            operation=operation,
            api_version=resource.api_version,
            subresource=options.subresource,
        )

    # --- creation -------------------------------------------------------------------------------------------------

    def _with_name_and_namespace(self, resource: Resource, namespace: str, obj: Object) -> Object:
        """Return an object to be created with its name and namespace filled in. The namespace must exist."""
        metadata = dict(obj.get("metadata") or {})
        name = metadata.get("name")
        if not name and metadata.get("generateName"):
            name = metadata["generateName"][:58] + "".join(secrets.choice(_ALPHABET) for _ in range(5))
        metadata["name"] = name or ""
        if resource.namespaced:
            if metadata.get("namespace", namespace) != namespace:
                raise bad_request(
                    "the namespace of the provided object does not match the namespace sent on the request"
                )
            metadata["namespace"] = namespace
            self._check_namespace(resource, namespace, metadata["name"])
        base = {"apiVersion": resource.api_version, "kind": resource.kind}
        obj = {**base, **copy.deepcopy(obj), "metadata": metadata}
        if resource.status and (resource.custom or resource.kind in _CREATED_WITHOUT_STATUS):
            obj.pop("status", None)
        return obj

    def _check_namespace(self, resource: Resource, namespace: str, name: str) -> None:
        found = self._store.get(Key(NAMESPACES, "", namespace))
        if found is None:
            raise not_found("", "namespaces", namespace)
        if found["metadata"].get("deletionTimestamp"):
            why = f"unable to create new content in namespace {namespace} because it is being terminated"
            raise forbidden(resource.group, resource.plural, name, why)

    def _with_creation_metadata(self, resource: Resource, namespace: str, obj: Object) -> Object:
        metadata = {k: v for k, v in obj["metadata"].items() if k not in ("deletionTimestamp", "selfLink")}
        metadata |= {"uid": str(uuid.uuid4()), "creationTimestamp": timestamp()}
        if resource.namespaced:
            metadata["namespace"] = namespace
        if resource.generation:
            metadata["generation"] = 1
        return {**obj, "metadata": metadata}


def is_ready_to_remove(obj: Object) -> bool:
    """Return whether an object that is being deleted has neither finalizers nor grace period left."""
    metadata = obj["metadata"]
    if "deletionTimestamp" not in metadata or metadata.get("finalizers"):
        return False
    return not metadata.get("deletionGracePeriodSeconds")


def unsupported_media(kind: str, known: str) -> ApiError:
    """Return the 415 for a body of this content type."""
    text = f"the body of the request was in an unknown format ({kind}) - accepted media types include: {known}"
    return ApiError(415, "UnsupportedMediaType", text, {})


def _admission_request(resource: Resource, live: Object | None, new: Object, options: WriteOptions) -> AdmissionRequest:
    """Return a write in the form that admission policies check."""
    return AdmissionRequest(
        operation="CREATE" if live is None else "UPDATE",
        resource=resource,
        namespace=new["metadata"].get("namespace", ""),
        name=new["metadata"]["name"],
        object=new,
        old=live,
        subresource=options.subresource,
        dry_run=options.dry_run,
    )


def _check_identity(resource: Resource, name: str, namespace: str, obj: Object) -> None:
    metadata = obj.get("metadata") or {}
    if metadata.get("name", name) != name:
        raise bad_request(f"the name of the object ({metadata['name']}) does not match the name on the URL ({name})")
    if metadata.get("namespace", namespace) != namespace:
        raise bad_request("the namespace of the provided object does not match the namespace sent on the request")
    identity = (obj.get("apiVersion", resource.api_version), obj.get("kind", resource.kind))
    if identity != (resource.api_version, resource.kind):
        raise bad_request(f"invalid object type: {identity[0]}, Kind={identity[1]}")


def _check_preconditions(resource: Resource, name: str, metadata: Object, live: Object | None) -> None:
    if live is None:
        if metadata.get("uid") or metadata.get("resourceVersion"):
            raise conflict(resource.group, resource.plural, name, "uid mismatch: the object no longer exists")
        return
    uid = metadata.get("uid")
    version = metadata.get("resourceVersion")
    if uid and uid != live["metadata"]["uid"]:
        why = f"Precondition failed: UID in precondition: {uid}, UID in object meta: {live['metadata']['uid']}"
        raise conflict(resource.group, resource.plural, name, why)
    if version and version not in ("0", live["metadata"]["resourceVersion"]):
        raise conflict(resource.group, resource.plural, name)


_KEPT = ("uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "generation", "resourceVersion",
         "name", "namespace", "generateName")  # fmt: skip


def _with_system_metadata(live: Object, new: Object) -> Object:
    """Return `new` with the metadata that no client may change, taken from `live`."""
    metadata = {k: v for k, v in (new.get("metadata") or {}).items() if k not in _KEPT}
    metadata |= {k: live["metadata"][k] for k in _KEPT if k in live["metadata"]}
    return {**new, "apiVersion": live["apiVersion"], "kind": live["kind"], "metadata": metadata}


def _writable_part(resource: Resource, config: Object, options: WriteOptions) -> Object:
    """Return the part of an apply configuration that this endpoint writes: the status, or all but the status."""
    if options.subresource == "status":
        metadata = {k: v for k, v in config["metadata"].items() if k in ("name", "namespace")}
        kept = {k: v for k, v in config.items() if k in ("apiVersion", "kind", "status")}
        return {**kept, "metadata": metadata}
    return {k: v for k, v in config.items() if k != "status"} if resource.status else config


def _overlay_writable_part(resource: Resource, live: Object, new: Object, options: WriteOptions) -> Object:
    """Merge an update into `live`. The status subresource changes only the status; the main resource, the rest."""
    if not resource.status:
        return new
    if options.subresource == "status":
        return _with(live, "status", new)
    return _with(new, "status", live)


def _with_resources(pod: Object, resized: Object) -> Object:
    """Return a pod with the resources of `resized`, which is all that the subresource `resize` may change."""
    wanted = {each["name"]: each.get("resources", {}) for each in resized["spec"]["containers"]}
    containers = [{**each, "resources": wanted.get(each["name"], {})} for each in pod["spec"]["containers"]]
    return {**pod, "spec": {**pod["spec"], "containers": containers}}


def _with(obj: Object, key: str, source: Object) -> Object:
    kept = {k: v for k, v in obj.items() if k != key}
    return {**kept, key: source[key]} if key in source else kept


def _desired_state(resource: Resource, obj: Object) -> Object:
    dropped = ("metadata", "status") if resource.status else ("metadata",)
    return {k: v for k, v in obj.items() if k not in dropped}


def _without_version(obj: Object) -> Object:
    return {**obj, "metadata": {k: v for k, v in obj["metadata"].items() if k != "resourceVersion"}}
