"""Renders PgBouncer's configuration files. Paths are relative to its working directory, so none needs quoting."""

import re
import zlib
from typing import Final

from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.logins import ROLE_NAME
from borealis_engine.contract.proxy import PROXY_ROLE, ProxySettings
from borealis_engine.contract.trust_anchors import mark_anchors
from borealis_engine.engines.postgres.sql.proxy_role import DATABASE, LOOKUP
from borealis_engine.instance.sql_engine.server_certificate import CERTIFICATE, KEY
from borealis_engine.instance.sql_engine.setup import listen_addresses

INI: Final = "pgbouncer.ini"
USERS: Final = "users.txt"
HBA: Final = "hba.conf"
AUTHORITIES: Final = "authorities.crt"
NOWHERE: Final = "/nonexistent"  # placeholder for the writer's address until one is known
ADDRESS: Final = r"[0-9a-f.:]+"
PEER_IDS: Final = 16383  # the highest peer_id
IDLE_S: Final = 0.5  # a server connection that was unused for so long discards its prepared statements
UNUSED_S: Final = 5  # server_idle_timeout in a serverless cluster, so that idle connections do not prevent a pause
FIXED: Final = {
    "listen_port": POSTGRESQL.port,
    "listen_backlog": 4096,
    "unix_socket_dir": ".",
    "pool_mode": "transaction",
    "max_prepared_statements": 500,  # on each connection to the writer
    "server_check_query": "DEALLOCATE ALL",  # PgBouncer notices that, and prepares its clients' statements again
    "server_check_delay": IDLE_S,
    "ignore_startup_parameters": "extra_float_digits",  # JDBC sends it; the server's default is as exact
    "auth_type": "hba",
    "auth_hba_file": HBA,
    "auth_query": f"select * from {LOOKUP}($1)",
    "auth_file": USERS,
    "auth_user": PROXY_ROLE,
    "auth_dbname": DATABASE,
    "admin_users": PROXY_ROLE,
    "client_tls_cert_file": CERTIFICATE,
    "client_tls_key_file": KEY,
    "client_tls_ca_file": CERTIFICATE,  # lets nobody in. Without it, each change of the writer reads all public roots
    "server_tls_sslmode": "verify-ca",  # the certificate has no addresses; the writer's came over mutual TLS
    "server_tls_ca_file": AUTHORITIES,
    "server_login_retry": 0.1,  # for so long after a failed login, PgBouncer refuses that pool's clients
    "server_connect_timeout": 5,
    "tcp_keepidle": 30,  # a client whose node is gone holds its transaction for a minute
    "tcp_keepintvl": 10,
    "tcp_keepcnt": 3,
    "log_stats": 0,
}


def parse_proxy_settings(text: bytes) -> ProxySettings:
    """Parse settings. Raise ValueError if they are malformed, or could break PgBouncer's files."""
    try:
        settings = ProxySettings.from_json(text)
        limits = (settings.pool_size, settings.max_clients, settings.borrow_timeout_s)
        addresses = (*settings.instances, *filter(None, settings.instances.values()))
        checks = {
            "password": re.fullmatch(r"[\w-]+", settings.password),
            "instances": all(re.fullmatch(ADDRESS, each) for each in addresses),
            "peers": all(re.fullmatch(ADDRESS, each) for each in settings.peers),
            "authorities": settings.authorities.strip(),
            "token_roles": all(re.fullmatch(ROLE_NAME, each) for each in settings.token_roles),
            "a limit": all(isinstance(each, int) and each > 0 for each in limits),
        }
    except (AttributeError, TypeError) as error:
        raise ValueError(f"not an object with the fields of ProxySettings: {error}") from error
    if wrong := [name for name, good in checks.items() if not good]:
        raise ValueError(f"malformed: {', '.join(wrong)}")
    return settings


def render_files(
    settings: ProxySettings, *, listen: str, writer: str, system_roots: str, audited: bool = False
) -> dict[str, str]:
    """Return the contents of PgBouncer's configuration files, by file name.

    `listen` and `writer` are the addresses of this pod and of the writer. `system_roots` holds the system's CA
    certificates as PEM. With `audited`, PgBouncer logs logins and logouts for the audit log.
    """
    options = {
        **FIXED,
        "listen_addr": ",".join(listen_addresses(listen)),
        "peer_id": _number_peer(listen),
        "client_tls_sslmode": "require" if settings.tls_required else "allow",
        "default_pool_size": settings.pool_size,
        "max_client_conn": settings.max_clients + 1,  # the console counts
        "query_wait_timeout": settings.borrow_timeout_s,
        "server_idle_timeout": UNUSED_S if settings.may_pause else 600,
        **dict.fromkeys(("log_connections", "log_disconnections", "verbose"), int(audited)),  # see logins.py
    }
    lines = ["[databases]", f"* = host={writer or NOWHERE} port={POSTGRESQL.port}", "[peers]"]
    lines += (f"{_number_peer(peer)} = host={peer} port={POSTGRESQL.port}" for peer in settings.peers)
    return {
        USERS: f'"{PROXY_ROLE}" "{settings.password}"\n',
        HBA: _render_rules(settings),
        AUTHORITIES: f"{mark_anchors(settings.authorities)}\n{system_roots if settings.system_roots else ''}",
        INI: "\n".join((*lines, "[pgbouncer]", *(f"{name} = {value}" for name, value in options.items()), "")),
    }


def _number_peer(address: str) -> int:
    """Return a proxy pod's `peer_id`, which PgBouncer embeds in its clients' cancel keys.

    It is a hash of the address, so it needs no coordination. Two pods with the same ID lose each other's cancel
    requests.
    """
    return zlib.crc32(address.encode()) % PEER_IDS + 1


def _render_rules(settings: ProxySettings) -> str:
    """Render PgBouncer's HBA file. Only `borealis-proxy` itself may use the admin console or the proxy's own role."""
    barred = (f'host all "{role}" all reject' for role in (PROXY_ROLE, *settings.token_roles))
    return "\n".join((f"local pgbouncer {PROXY_ROLE} scram-sha-256", *barred, "host all all all scram-sha-256", ""))
