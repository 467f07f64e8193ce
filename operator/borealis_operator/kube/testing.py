"""An API server in memory, for tests: versions, conflicts and owner references, but no finalizers.

It records writes and can crash at any of them. So tests can show that a second pass writes nothing, and that a crash
after each action converges.
"""

import itertools
import json
import marshal
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, cast

from borealis_operator.api.errors import AlreadyExists, Conflict, KubeError, NotFound
from borealis_operator.api.fields import Manifest, Object
from borealis_operator.kube.kinds import KINDS

Key = tuple[str, str, str]  # kind, namespace, name


def copied[T](value: T) -> T:
    """Return a deep copy of plain data, several times as fast as copy.deepcopy."""
    return cast(T, marshal.loads(marshal.dumps(cast(Any, value))))


class Crash(BaseException):
    """Simulates a crash of the operator."""


@dataclass(slots=True, kw_only=True)
class FakeKube:
    """`Kube` in memory."""

    objects: dict[Key, Object] = field(default_factory=dict)
    documents: dict[str, Object] = field(default_factory=dict)  # responses for non-resource URLs, by path
    terminating: set[str] = field(default_factory=set)  # namespaces that are being deleted
    writes: list[tuple[str, str, str]] = field(default_factory=list)  # verb, kind, name
    crash_after: int | None = None  # writes until one raises Crash instead of being done
    on_write: Callable[[str, str, str], None] = lambda verb, kind, name: None
    _versions: Any = field(default_factory=lambda: itertools.count(1))

    async def get(self, kind: str, namespace: str, name: str) -> Object:
        """Return one object."""
        return copied(self._live(kind, namespace, name))

    async def list(self, kind: str, namespace: str, *, selector: str = "") -> list[Object]:
        """Return all objects of a namespace (empty: of all) whose labels match."""
        wanted = dict(part.split("=", 1) for part in selector.split(",") if part)
        keys = sorted([key for key in self.objects if key[0] == kind and namespace in ("", key[1])])
        found = (self.objects[key] for key in keys)
        return [copied(each) for each in found if wanted.items() <= (each["metadata"].get("labels") or {}).items()]

    async def read_path(self, path: str) -> Object:
        """Return the response that the test has stored in `self.documents` for an API path, or raise NotFound."""
        if path not in self.documents:
            raise NotFound(f"GET {path}: 404")
        return copied(self.documents[path])

    async def create(self, manifest: Manifest) -> Object:
        """Create an object; AlreadyExists if there is one of that name."""
        key = _key(manifest)
        self._write("create", key)
        await self.check_creation(manifest)
        return self.put(manifest)

    async def check_creation(self, manifest: Manifest) -> None:
        """Create the object as a dry run, raising the same errors as `create`."""
        key = _key(manifest)
        if key[1] in self.terminating:
            raise KubeError(f"403 namespace {key[1]} is being terminated")
        if key in self.objects:
            raise AlreadyExists(f"{key} exists")

    async def apply(self, manifest: Manifest) -> Object:
        """Imitate server-side apply: merge `manifest` into the stored object, or create the object."""
        key = _key(manifest)
        self._write("apply", key)
        return self.put(merge(self.objects.get(key, {}), manifest))

    async def replace(self, manifest: Manifest) -> Object:
        """Replace a stored object with `manifest`. Raise Conflict if their resourceVersions differ."""
        key = _key(manifest)
        self._write("replace", key)
        live = self._live(*key)
        if manifest["metadata"].get("resourceVersion") != live["metadata"]["resourceVersion"]:
            raise Conflict(f"{key} was written by somebody else")
        kept = {k: live["metadata"][k] for k in ("uid", "creationTimestamp")}
        return self.put({**manifest, "metadata": {**manifest["metadata"], **kept}})

    async def patch(self, kind: str, namespace: str, name: str, body: Manifest, *, status: bool = False) -> Object:
        """Merge `body` into an object or its status."""
        self._write("status" if status else "patch", (kind, namespace, name))
        live = self._live(kind, namespace, name)
        sent = json.loads(json.dumps(body))  # as in a request, an enum becomes its text
        return self.put(merge(live, {"status": sent.get("status", {})} if status else sent))

    async def resize(self, namespace: str, pod: str, container: str, requests: Mapping[str, str]) -> None:
        """Change the requests of a container."""
        self._write("resize", ("Pod", namespace, pod))
        live = copied(self._live("Pod", namespace, pod))
        (own,) = (each for each in live["spec"]["containers"] if each["name"] == container)
        own["resources"]["requests"] |= requests
        self.put(live)

    async def delete(self, kind: str, namespace: str, name: str, *, uid: str) -> None:
        """Delete the object with this uid immediately."""
        self._write("delete", (kind, namespace, name))
        if self._live(kind, namespace, name)["metadata"]["uid"] != uid:
            raise Conflict(f"{kind} {name} is another one now")
        self.remove(kind, namespace, name)

    def put(self, manifest: Manifest) -> Object:
        """Store an object without counting a write."""
        version = str(next(self._versions))
        stored = copied(dict(manifest))
        metadata = stored["metadata"]
        if "spec" in stored and self.objects.get(_key(stored), {}).get("spec") != stored["spec"]:
            metadata["generation"] = int(metadata.get("generation", 0)) + 1
        metadata.setdefault("uid", f"uid-{version}")
        metadata.setdefault("namespace", "")
        metadata.setdefault("creationTimestamp", "2026-01-01T00:00:00Z")
        metadata["resourceVersion"] = version
        self.objects[_key(stored)] = stored
        return copied(stored)

    def remove(self, kind: str, namespace: str, name: str) -> None:
        """Remove an object and its dependents on behalf of a test, without recording a write by the operator."""
        gone = self.objects.pop((kind, namespace, name), None)
        uid = gone["metadata"]["uid"] if gone else ""
        for key, child in list(self.objects.items()):
            if any(owner["uid"] == uid for owner in child["metadata"].get("ownerReferences", ())):
                self.remove(*key)

    def _live(self, kind: str, namespace: str, name: str) -> Object:
        space = namespace if KINDS[kind].namespaced else ""
        if (kind, space, name) not in self.objects:
            raise NotFound(f"{kind} {space}/{name}")
        return self.objects[kind, space, name]

    def _write(self, verb: str, key: Key) -> None:
        if self.crash_after is not None:
            if self.crash_after == 0:
                raise Crash
            self.crash_after -= 1
        self.writes.append((verb, key[0], key[2]))
        self.on_write(verb, key[0], key[2])


def merge(live: Any, change: Any) -> Any:
    """Return `live` with `change` merged into it (RFC 7386)."""
    if not isinstance(change, dict):
        return copied(change)
    result = dict(live) if isinstance(live, dict) else {}
    for key, value in change.items():
        if value is None:
            result.pop(key, None)
        else:
            result[key] = merge(result.get(key), value)
    return result


def _key(manifest: Manifest) -> Key:
    metadata = manifest["metadata"]
    return manifest["kind"], metadata.get("namespace", ""), metadata["name"]
