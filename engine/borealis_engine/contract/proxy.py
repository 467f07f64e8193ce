"""The settings, requests and status exchanged between the operator and the proxy pods.

See docs/design/postgresql.md#the-proxy.
"""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from borealis_engine.contract.audit import LogEvent
from borealis_engine.contract.formats import JsonValue

PROXY_PROGRAM: Final = "borealis-proxy"
PROXY_ROLE: Final = "borealis_proxy"  # the database role as which the proxy looks up the verifiers of passwords
ENV_PROXY_DIR: Final = "BOREALIS_PROXY_DIR"  # holds SETTINGS_FILE, which a process reads at its start
ENV_PGBOUNCER_BIN: Final = "PGBOUNCER_BIN"  # directory of pgbouncer; overrides the search
SETTINGS_FILE: Final = "settings"  # ProxySettings as JSON
GRACE_S: Final = 60  # seconds from SIGTERM to SIGKILL
HOLD_S: Final = 2.0  # seconds after which a pause ends by itself

# Control paths of a proxy, beside `names.STATUS` and `names.EVENTS`. `PUT names.SETTINGS` takes ProxySettings.
PAUSE: Final = "/pause"  # POST PauseRequest -> 200 PauseResult; the pause lasts, whatever the result
RESUME: Final = "/resume"  # POST {} -> 200; idempotent
LOGINS: Final = "/proxy-logins"  # a control path of an instance. POST LoginBatch -> 200; idempotent


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxySettings(JsonValue):
    """The proxy settings that can change without a restart. The limits apply per pod."""

    password: str = field(repr=False)  # of PROXY_ROLE
    # The address of each instance's pod, and that of its Service or "". Only the latter outlasts a node's reboot
    instances: Mapping[str, str] = field(default_factory=dict)
    peers: tuple[str, ...] = ()  # the addresses of all proxy pods, which forward cancel requests to each other
    authorities: str = ""  # PEM; one of them has signed the certificate of the writer's server
    system_roots: bool = False  # also trust the public certificate authorities
    tls_required: bool = False  # of clients
    token_roles: tuple[str, ...] = ()  # these roles accept no password, so the proxy refuses them
    pool_size: int = 40  # connections to the writer, for each pair of role and database
    max_clients: int = 5000
    borrow_timeout_s: int = 120  # how long a client waits for a connection to the writer
    may_pause: bool = False  # the cluster pauses when it has no sessions, so the proxy closes idle connections

    @property
    def digest(self) -> str:
        """The digest that identifies these settings in a status. Operator and proxy both compute it from the JSON."""
        return digest_settings(self.to_json().encode())


def digest_settings(text: bytes) -> str:
    """Return the digest of the settings' JSON exactly as it was sent, so that different releases agree on it."""
    return hashlib.sha256(text).hexdigest()[:16]


@dataclass(frozen=True, slots=True, kw_only=True)
class PauseRequest(JsonValue):
    """Asks a proxy to queue new transactions until it has switched to the new writer, or HOLD_S seconds pass."""

    epoch: int  # of the writer that is about to resign
    patience_s: float  # how long the proxy waits for open transactions before it responds


@dataclass(frozen=True, slots=True, kw_only=True)
class PauseResult(JsonValue):
    """A proxy's response to the request to pause client transactions for a switchover (`PauseRequest`)."""

    open: tuple[str, ...] = ()  # `role in database` of the transactions that have not ended


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyStatus(JsonValue):
    """State of one pod of the proxy."""

    name: str  # pod name
    ready: bool = False  # it has logged in to a writer and has not received SIGTERM. A failover leaves it ready
    writer: str = ""  # the pod to which it routes connections
    epoch: int = 0  # of that writer
    held: str = ""  # why clients wait; empty if they do not
    fault: str = ""  # why it cannot log in at the writer; empty if it can, or has not tried yet
    clients: int = 0
    settings: str = ""  # digest of the ProxySettings in force
    certificates: tuple[str, ...] = ()  # `digest_certificates` of each Secret in force
    protocol: int = 0  # `names.PROTOCOL` of its release


@dataclass(frozen=True, slots=True, kw_only=True)
class LoginBatch(JsonValue):
    """Logins, failed logins and logouts at one pod of the proxy, for the writer's audit log."""

    proxy: str  # pod name
    uid: str  # the same when the batch is sent again
    events: tuple[LogEvent, ...]
