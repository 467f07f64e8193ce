"""The server's TLS certificate, copied from its Secret into the data directory.

Invariant: the server gets a certificate only if the copy loads together with its key. A missing or broken one leaves
the last good one in force, or TLS off, and never keeps the database from starting.
"""

import logging
import os
import ssl
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

from borealis_engine.service.host.account import Account
from borealis_engine.service.host.errors import InstanceError
from borealis_engine.service.rest import sleep_or_rest
from borealis_engine.volume.transport.errors import TlsInvalid
from borealis_engine.volume.transport.tls_files import TlsFiles, read_tls_files

log = logging.getLogger(__name__)
CERTIFICATE: Final = "server.crt"  # file name in the data directory
KEY: Final = "server.key"
LOOK_S: Final = 2.0  # polling interval for the Secret; the kubelet takes a minute to update it


class ServerCertificate:
    """Keeps the certificate and key in a data directory in sync with the Secret that is mounted at `source`."""

    def __init__(self, source: Path | None, data: Path, account: Account | None = None) -> None:
        self.digest = ""  # of the files in force; empty while TLS is off
        self._source = source
        self._data = data
        self._account = account
        self._complaint = ""  # the last error logged, to avoid repeating it

    def install(self) -> bool:
        """Copy certificate and key for a server that has not started. Return whether it has a usable pair."""
        self.digest = self._copy_new() or self.digest
        return bool(self.digest)

    async def follow_secret(self, reload: Callable[[], Awaitable[None]]) -> None:
        """Install each renewed certificate until cancelled. `reload` makes the server load it; sessions stay open."""
        while self._source is not None:
            if digest := self._copy_new():
                try:
                    await reload()
                except InstanceError as error:
                    self._complain(str(error))
                else:
                    self.digest = digest
                    log.info("reloaded the server certificate from %s", self._source)
            await sleep_or_rest(LOOK_S)

    def _copy_new(self) -> str:
        """Copy the Secret's files and return their digest. Return "" if they are already in use, or are invalid."""
        if self._source is None:
            return ""
        try:
            files = read_tls_files(self._source)
            if files.digest == self.digest:
                return ""
            self._copy(files)
        except (OSError, TlsInvalid) as error:  # ssl.SSLError is an OSError
            self._complain(str(error))
            return ""
        return files.digest

    def _copy(self, files: TlsFiles) -> None:
        """Install the certificate and key in the data directory with mode 0600, provided that OpenSSL can load them."""
        certificate, key = (self._data / f"{name}.new" for name in (CERTIFICATE, KEY))
        try:
            for draft, content in ((certificate, files.certificate), (key, files.key)):
                draft.touch(mode=0o600)
                draft.write_bytes(content)
                if self._account is not None:
                    os.chown(draft, self._account.uid, self._account.gid)
            ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(certificate, key, password="")
            certificate.replace(self._data / CERTIFICATE)
            key.replace(self._data / KEY)
        finally:
            certificate.unlink(missing_ok=True)
            key.unlink(missing_ok=True)

    def _complain(self, reason: str) -> None:
        if reason != self._complaint:
            self._complaint = reason
            outcome = "clients get the earlier certificate" if self.digest else "clients cannot connect by TLS"
            log.warning("could not load the server certificate from %s, so %s: %s", self._source, outcome, reason)
