"""The restore job's entry point. It connects to the clone and the cluster, and runs the engine-specific restore."""

import os
import ssl
import tempfile
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Final, Protocol, TypeVar

from borealis_engine.contract.engines import MYSQL
from borealis_engine.contract.jobs import ENV_JOB_LOGINS, JobFailed
from borealis_engine.contract.trust_anchors import mark_anchors
from borealis_engine.service.job import serve_job

from borealis_manage.errors import CommandError, Unavailable
from borealis_manage.phrases import render_phrase
from borealis_manage.restoring.values import RestoreOrder, RestoreResult, WriterAddress

RETRY_S: Final = 0.5


class _Connectable(Protocol):
    def session(self) -> AbstractContextManager[object]: ...


S = TypeVar("S", bound=_Connectable)


def work(request: str, show: Callable[[str], None]) -> str:
    """Run the table or database restore that the JSON `request` describes, and return its result as JSON.

    `show` receives progress messages.
    """
    try:
        with tempfile.TemporaryDirectory() as folder:
            return _restore(RestoreOrder.from_json(request), Path(folder), show).to_json()
    except CommandError as error:
        problem, remedy = (render_phrase(each, str) for each in (error.problem, error.remedy))
        raise JobFailed(problem, code=error.code, remedy=remedy, reason=error.reason) from error


def _restore(order: RestoreOrder, folder: Path, show: Callable[[str], None]) -> RestoreResult:
    def reach(describe: Callable[[str, WriterAddress, str, Path], S], label: str, writer: WriterAddress) -> S:
        """Wait until `writer`, of the temporary clone or of the live cluster, accepts connections.

        Return the connection parameters that `describe` builds. `label` names the server in messages.

        The clone may still be starting, and a NetworkPolicy takes a moment to admit this new pod.
        """
        deadline = time.monotonic() + order.patience_s
        while True:
            server = describe(label, writer, *_read_login(writer, folder))
            try:
                with server.session():
                    return server
            except CommandError as error:
                if time.monotonic() > deadline:
                    raise Unavailable(error.problem, remedy="see `borealis status`") from error
                show(f"waiting for {writer.cluster}: {error.problem}")
                time.sleep(RETRY_S)

    if order.engine == MYSQL.name:  # the import of a driver is slow
        from borealis_manage.restoring.mysql import restore as mysql

        past = reach(mysql.describe_server, "clone", order.clone)
        return mysql.restore(past, reach(mysql.describe_server, "cluster", order.cluster), order.request, show)
    from borealis_manage.restoring.postgres import restore as postgres

    clone = reach(postgres.describe_server, "clone", order.clone)
    return postgres.restore(clone, reach(postgres.describe_server, "cluster", order.cluster), order.request, show)


def _read_login(writer: WriterAddress, folder: Path) -> tuple[str, Path]:
    """Return the master user's password, and a file with the CA certificates for verifying the server."""
    mounted = Path(os.environ[ENV_JOB_LOGINS])
    authorities = mark_anchors((mounted / f"{writer.cluster}.crt").read_text(errors="replace")).encode()
    if writer.has_public_root and (roots := ssl.get_default_verify_paths().cafile):
        authorities += Path(roots).read_bytes()
    file = folder / f"{writer.cluster}.crt"
    file.write_bytes(authorities)
    return (mounted / f"{writer.cluster}.password").read_bytes().decode(), file


if __name__ == "__main__":
    serve_job(work)
