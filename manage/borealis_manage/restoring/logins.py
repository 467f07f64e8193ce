"""How a job's pod logs in to clusters as the master user, and passes the errors of its work to the command."""

import os
import ssl
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from borealis_engine.contract.jobs import ENV_JOB_LOGINS, JobFailed
from borealis_engine.contract.trust_anchors import mark_anchors

from borealis_manage.errors import CommandError, Unavailable
from borealis_manage.phrases import render_phrase
from borealis_manage.restoring.values import WriterAddress

RETRY_S: Final = 0.5


class _Connectable(Protocol):
    def session(self) -> AbstractContextManager[object]: ...


@dataclass(frozen=True, slots=True)
class JobLogins:
    """The passwords and certificates that are mounted into the pod."""

    folder: Path  # for files of certificates
    patience_s: float
    show: Callable[[str], None]

    def reach[S: _Connectable](
        self, describe: Callable[[str, WriterAddress, str, Path], S], label: str, writer: WriterAddress
    ) -> S:
        """Wait until `writer`, of a temporary clone or of the live cluster, accepts connections.

        Return the connection parameters that `describe` builds. `label` names the server in messages.

        A clone may still be starting, and a NetworkPolicy takes a moment to admit this new pod.
        """
        deadline = time.monotonic() + self.patience_s
        while True:
            server = describe(label, writer, *self._read_login(writer))
            try:
                with server.session():
                    return server
            except CommandError as error:
                if time.monotonic() > deadline:
                    raise Unavailable(error.problem, remedy="see `borealis status`") from error
                self.show(f"waiting for {writer.cluster}: {error.problem}")
                time.sleep(RETRY_S)

    def _read_login(self, writer: WriterAddress) -> tuple[str, Path]:
        """Return the master user's password, and a file with the CA certificates for verifying the server."""
        mounted = Path(os.environ[ENV_JOB_LOGINS])
        authorities = mark_anchors((mounted / f"{writer.cluster}.crt").read_text(errors="replace")).encode()
        if writer.has_public_root and (roots := ssl.get_default_verify_paths().cafile):
            authorities += Path(roots).read_bytes()
        file = self.folder / f"{writer.cluster}.crt"
        file.write_bytes(authorities)
        return (mounted / f"{writer.cluster}.password").read_bytes().decode(), file


@contextmanager
def open_logins(patience_s: float, show: Callable[[str], None]) -> Iterator[JobLogins]:
    """Yield the pod's logins. A CommandError in the block becomes JobFailed."""
    try:
        with tempfile.TemporaryDirectory() as folder:
            yield JobLogins(Path(folder), patience_s, show)
    except CommandError as error:
        problem, remedy = (render_phrase(each, str) for each in (error.problem, error.remedy))
        raise JobFailed(problem, code=error.code, remedy=remedy, reason=error.reason) from error
