"""The PostgreSQL parameters that are required for audit logging or for exporting the server log. No I/O.

They are passed on the server's command line, which overrides all configuration files. PostgreSQL lets only a superuser
change any of them for a session, a function, a role or a database.
"""

from collections.abc import Mapping
from typing import Final

from borealis_engine.contract.audit import LogExport

LIBRARY: Final = "$libdir/pgaudit"
TEXT_FILE: Final = "server.log"
JSON_FILE: Final = "server.json"  # PostgreSQL derives this name from TEXT_FILE
_COLLECTOR: Final[Mapping[str, str]] = {
    "logging_collector": "on",
    "log_destination": "jsonlog",
    "log_filename": TEXT_FILE,
    "log_rotation_age": "0",
    "log_rotation_size": "0",
    "log_timezone": "UTC",
}
_LOGINS: Final[Mapping[str, str]] = {
    "log_connections": "on",
    "log_disconnections": "on",
    "log_hostname": "off",  # the client controls its own reverse DNS name
    "update_process_title": "on",  # the title distinguishes a failed login from a later FATAL error
}


def choose_parameters(export: LogExport) -> dict[str, str]:
    """Return the logging and pgaudit parameters that `export` requires. Other pgaudit settings keep their defaults."""
    if export.audit is None:
        return dict(_COLLECTOR)
    classes = ",".join(export.audit.classes) or "none"
    # The class then follows from what is done to each table. Else MERGE is `misc`, and a DELETE within WITH is `read`
    return {**_COLLECTOR, **_LOGINS, "pgaudit.log": classes, "pgaudit.log_relation": "on"}


def explain_reserved(name: str, export: LogExport) -> str:
    """Return why the user cannot set a parameter on this cluster, or an empty string."""
    if name in choose_parameters(export) or (export.audit is not None and name.startswith("pgaudit.")):
        return f"it is Borealis's own while {'spec.audit' if export.audit else 'spec.serverLogExport'} is set"
    return ""
