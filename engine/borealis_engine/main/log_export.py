"""Sets up the audit log and the log export of an instance pod from its environment."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext

from borealis_engine.contract import names
from borealis_engine.contract.audit import LogExport
from borealis_engine.contract.proxy import LOGINS
from borealis_engine.instance.sql_engine.log_sink import LogSink
from borealis_engine.main.environment import Environment
from borealis_engine.main.logs import print_lines
from borealis_engine.offsite.audit.exporter import LogExporter
from borealis_engine.offsite.audit.proxy_logins import ProxyLogins
from borealis_engine.offsite.audit.trail import LogTrail
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.transport.control_server import Command, Reply


def read_trail(environment: Environment, instance: str) -> LogTrail | None:
    """Return the sink for the instance's log events; None if none is configured. Raise ConfigInvalid."""
    remedy = "give a LogExport as JSON, or leave it out"
    export = environment.optional(names.ENV_LOG_EXPORT, LogExport.from_json, remedy)
    if export is None:
        return None
    cluster = environment.text(names.ENV_CLUSTER, "give the name of the DBCluster")
    return LogTrail(export, cluster=cluster, instance=instance, print_lines=print_lines)


def export_logs(
    trail: LogSink | None, members: Members, on_change: Callable[[], None]
) -> AbstractAsyncContextManager[None]:
    """Return a context manager that exports the events of `trail` while it is open."""
    if not isinstance(trail, LogTrail):
        return nullcontext()
    secret = Environment().optional_folder(names.ENV_LOG_SECRET_DIR)
    return LogExporter(trail, secret, config=lambda: members.config, keys=members.keys, on_change=on_change).running()


def list_reports(trail: LogSink | None) -> dict[tuple[str, str], Command]:
    """Return the HTTP route through which the connection proxy reports logins for the audit log.

    The result is empty if no audit log is configured.
    """
    if trail is None or trail.export.audit is None:
        return {}
    logins = ProxyLogins(trail)

    async def record(body: bytes) -> Reply:
        try:
            await logins.record(body)
        except (TypeError, ValueError) as error:
            return Reply(status=400, body={"error": str(error)})
        return Reply(status=200)

    return {("POST", LOGINS): record}
