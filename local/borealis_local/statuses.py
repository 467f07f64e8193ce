"""Reads the statuses of a local cluster's storage nodes and instances directly from their pods."""

import base64
import http.client
import ssl
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from borealis_engine.contract import names
from borealis_engine.contract.status import InstanceStatus, StorageStatus
from borealis_manage.kube.client import ApiClient

CORE: Final = "/api/v1/namespaces/default"
TIMEOUT_S: Final = 5.0
FILES: Final = ("ca.crt", "tls.crt", "tls.key")


@dataclass(frozen=True, slots=True, kw_only=True)
class StatusReader:
    """Reads the statuses of one DBCluster of namespace `default`."""

    client: ApiClient
    cluster: str
    context: ssl.SSLContext

    @classmethod
    def of(cls, client: ApiClient, cluster: str, role: str = names.ROLE_INSTANCE) -> StatusReader:
        """Return a StatusReader for `cluster`. It authenticates to the pods with the client certificate of `role`."""
        secret = client.request("GET", f"{CORE}/secrets/{cluster}-tls-{role}")["data"]
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False  # pods have addresses only
        with tempfile.TemporaryDirectory() as folder:  # ssl reads keys only from files
            for name in FILES:
                Path(folder, name).write_bytes(base64.b64decode(secret[name]))
            authority, certificate, key = (Path(folder, name) for name in FILES)
            context.load_verify_locations(cafile=authority)
            context.load_cert_chain(certificate, key)
        return cls(client=client, cluster=cluster, context=context)

    def storage(self) -> list[StorageStatus]:
        """Return the statuses of the storage nodes that answer."""
        return self._ask("storage", StorageStatus)

    def instances(self) -> list[InstanceStatus]:
        """Return the statuses of the instances that answer."""
        return self._ask("instance", InstanceStatus)

    def materializers(self) -> list[InstanceStatus]:
        """Return the statuses of the materializers that answer."""
        return self._ask("materializer", InstanceStatus)

    def is_backed_up(self, until: float) -> bool:
        """Return whether the backup has all commits up to a time, in seconds since 1970."""
        return any(each.backup and each.backup.latest > until for each in self.materializers())

    def _ask[S: (StorageStatus, InstanceStatus)](self, component: str, kind: type[S]) -> list[S]:
        labels = f"borealis.dev%2Fcluster%3D{self.cluster}%2Cborealis.dev%2Fcomponent%3D{component}"
        pods = self.client.items(f"{CORE}/pods?labelSelector={labels}")
        found = (self._get((pod.get("status") or {}).get("podIP", "")) for pod in pods)
        return [kind.from_json(text) for text in found if text]

    def _get(self, address: str) -> bytes:
        """Return the status that a pod reports; empty if it does not answer."""
        connection = http.client.HTTPSConnection(address, names.CONTROL_PORT, timeout=TIMEOUT_S, context=self.context)
        try:
            connection.request("GET", "/status")
            reply = connection.getresponse()
            return reply.read() if reply.status == http.HTTPStatus.OK else b""
        except OSError, http.client.HTTPException:
            return b""
        finally:
            connection.close()
