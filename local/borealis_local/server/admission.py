"""Checks and defaults for written objects: names, schema, rules, policies, and fields that may not change."""

import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from borealis_local.errors import Cause, bad_request, forbidden, invalid
from borealis_local.machinery import cel, crd, defaults, policies, schema
from borealis_local.machinery.claims import resize_fault
from borealis_local.machinery.pod_requests import pod_requests
from borealis_local.machinery.resources import Group, Resource, value_at
from borealis_local.server.store import Key, Store

Object = dict[str, Any]
_NAMESPACES = Group("", "namespaces")
_CLASSES = Group("storage.k8s.io", "storageclasses")
_POLICIES = Group(policies.GROUP, "validatingadmissionpolicies")
_BINDINGS = Group(policies.GROUP, "validatingadmissionpolicybindings")
_BLOCKING = (
    "FieldValueNotSupported",
    "FieldValueRequired",
    "FieldValueTooLong",
    "FieldValueTooMany",
    "FieldValueTypeInvalid",
)
_NOT_CHECKED = (
    "some validation rules were not checked because the object was invalid; "
    "correct the existing errors to complete validation"
)
_SUBDOMAIN = re.compile(r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$")
_LABEL = re.compile(r"^[a-z]([-a-z0-9]*[a-z0-9])?$")
_LABEL_VALUE = re.compile(r"^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$")
_SUBDOMAIN_RULE = (
    "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and "
    "end with an alphanumeric character (e.g. 'example.com', regex used for validation is "
    "'[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
)
_LABEL_RULE = (
    "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, "
    "and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is "
    "'[a-z]([-a-z0-9]*[a-z0-9])?')"
)
_VALUE_RULE = (
    "a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and must start and "
    "end with an alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex used for validation is "
    "'(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')"
)


_OMITTED_EMPTY = ("labels", "annotations", "finalizers", "ownerReferences")


def prepare(resource: Resource, obj: Object) -> tuple[Object, list[str]]:
    """Return the object pruned and with defaults, and the paths of the unknown fields that were dropped."""
    obj = {**obj, "metadata": {k: v for k, v in obj["metadata"].items() if v or k not in _OMITTED_EMPTY}}
    if resource.schema is None:
        return defaults.with_defaults(resource.kind, obj), []
    pruned, unknown = schema.prune(obj, resource.schema, root=True)
    filled = schema.default(pruned, resource.schema)
    return _without_nulls(filled, resource.schema), unknown


def prune_configuration(resource: Resource, obj: Object) -> tuple[Object, list[str]]:
    """Return the body of a server-side apply without unknown fields, and the paths of the removed fields."""
    if resource.schema is None:
        return obj, []
    known, unknown = schema.prune(obj, resource.schema, root=True)
    return known, unknown


def _without_nulls(obj: Object, node: Mapping[str, Any]) -> Object:
    """Drop nulls from fields with a default that are not nullable, as Kubernetes' defaulting does."""
    known = node.get("properties", {})
    result = {}
    for key, value in obj.items():
        child = known.get(key, {})
        if value is None and not child.get("nullable") and "default" in child:
            continue
        result[key] = _without_nulls(value, child) if isinstance(value, dict) else value
    return result


def refuse_unknown(resource: Resource, unknown: list[str]) -> None:
    """Raise an ApiError 400 that names the unknown fields, for `fieldValidation=Strict`."""
    if unknown:
        listed = ", ".join(f'unknown field "{u}"' for u in unknown)
        raise bad_request(
            f'{resource.kind} in version "{resource.version}" cannot be handled as a {resource.kind}: '
            f"strict decoding error: {listed}"
        )


def check(resource: Resource, obj: Object, old: Object | None) -> None:
    """Raise an ApiError 422 with everything that is wrong with the object, if anything is."""
    found = _metadata(resource, obj, old)
    if resource.schema is not None:
        found += schema.validate(obj, resource.schema, root=True) + _scale(resource, obj)
        found += _rules(resource.schema, obj, old, blocked=any(c.reason in _BLOCKING for c in found))
    elif resource.kind == "CustomResourceDefinition":
        found += crd.check(obj)
    elif resource.kind == "ValidatingAdmissionPolicy":
        found += policies.check(obj)
    elif resource.kind == "Pod" and old is None:
        _check_quantities(obj)
    elif old is not None:
        found += defaults.forbidden_changes(resource.kind, old, obj)
    if found:
        raise invalid(resource.group, resource.kind, obj["metadata"].get("name", ""), found)


def _check_quantities(pod: Object) -> None:
    try:
        pod_requests(pod)
    except ValueError as error:
        text = f'Pod in version "v1" cannot be handled as a Pod: {error}'
        raise bad_request(text) from error


def _scale(resource: Resource, obj: Object) -> list[Cause]:
    """Return a validation error if the replica count of the scale subresource is negative, as Kubernetes does."""
    if resource.scale is None:
        return []
    wanted = value_at(obj, resource.scale.spec)
    if not isinstance(wanted, int) or wanted >= 0:
        return []
    text = f"Invalid value: {wanted}: should be a non-negative integer"
    return [Cause(reason="FieldValueInvalid", message=text, field=resource.scale.spec)]


def enforce_policies(store: Store, request: policies.AdmissionRequest) -> None:
    """Raise the ApiError of the first admission policy that denies the request, if one does."""
    there = store.list(_POLICIES)
    if there:
        space = store.get(Key(_NAMESPACES, "", request.namespace)) if request.namespace else None
        policies.enforce(replace(request, space=space), there, store.list(_BINDINGS))


def check_resize(store: Store, claim: Object, old: Object) -> None:
    """Raise an ApiError 403 if a claim is enlarged whose StorageClass does not let it grow."""
    storage_class = store.get(Key(_CLASSES, "", claim["spec"].get("storageClassName") or ""))
    if fault := resize_fault(old, claim, storage_class):
        raise forbidden("", "persistentvolumeclaims", claim["metadata"]["name"], fault)


def _rules(node: schema.Schema, obj: Object, old: Object | None, *, blocked: bool) -> list[Cause]:
    """Return the CEL rules of the schema `node` that `obj` violates.

    As in Kubernetes, the rules are not evaluated if the object has structural errors (`blocked`).
    """
    if not cel.has_rules(node):
        return []
    if blocked:
        return [Cause(reason="FieldValueInvalid", message=f"Invalid value: null: {_NOT_CHECKED}", field="<nil>")]
    return list(cel.violations(obj, node, old if old is not None else cel.ABSENT))


def _metadata(resource: Resource, obj: Object, old: Object | None) -> list[Cause]:
    metadata = obj["metadata"]
    found = []
    if old is None:
        rule, pattern = (_LABEL_RULE, _LABEL) if resource.kind == "Service" else (_SUBDOMAIN_RULE, _SUBDOMAIN)
        name = str(metadata.get("name", ""))
        longest = 63 if resource.kind == "Service" else 253
        if not pattern.match(name):
            found.append(_invalid("metadata.name", name, rule))
        if len(name) > longest:
            found.append(_invalid("metadata.name", name, f"must be no more than {longest} characters"))
    for value in (metadata.get("labels") or {}).values():
        if not isinstance(value, str) or not _LABEL_VALUE.match(value):
            found.append(_invalid("metadata.labels", str(value), _VALUE_RULE))
        elif len(value) > 63:
            found.append(_invalid("metadata.labels", value, "must be no more than 63 bytes"))
    return found + _finalizers(metadata, old)


def _finalizers(metadata: Object, old: Object | None) -> list[Cause]:
    if old is None or "deletionTimestamp" not in old["metadata"]:
        return []
    fresh = [f for f in metadata.get("finalizers") or [] if f not in (old["metadata"].get("finalizers") or [])]
    if not fresh:
        return []
    listed = ", ".join(f'"{f}"' for f in fresh)
    text = (
        "Forbidden: no new finalizers can be added if the object is being deleted, "
        f"found new finalizers []string{{{listed}}}"
    )
    return [Cause(reason="FieldValueForbidden", message=text, field="metadata.finalizers")]


def _invalid(field: str, value: str, rule: str) -> Cause:
    return Cause(reason="FieldValueInvalid", message=f'Invalid value: "{value}": {rule}', field=field)
