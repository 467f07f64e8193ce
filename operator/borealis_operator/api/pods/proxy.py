"""Parse `spec.proxy`, and name the objects of the proxy.

See docs/design/postgresql.md#the-proxy.
"""

import re
from dataclasses import dataclass, field
from typing import Final

from borealis_engine.contract.engines import POSTGRESQL, EngineProfile
from borealis_engine.contract.proxy import SETTINGS_FILE, ProxySettings

from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Raw, duration, flag, number, subsection
from borealis_operator.api.live import read_secret
from borealis_operator.api.names import GROUP, PROXY
from borealis_operator.api.pods.resources import Resources, parse_resources, read_resources

FIELD: Final = "spec.proxy"
PROXY_PODS: Final = 2
# Role labels of proxy pods. The Service selects only SERVING.
SERVING = "serving"
DRAINING = "draining"
UNREACHABLE = "unreachable"
ANNOTATION_DRAINING: Final = f"{GROUP}/draining-since"  # on a pod: when it left the Service, in seconds since 1970
MAX_POOL: Final = 5000
MAX_CLIENTS: Final = 100_000
DEFAULTS: Final = ProxySettings(password="")


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxySpec:
    """The parsed `spec.proxy` section. The limits apply per pod."""

    enabled: bool = False
    pool_size: int = DEFAULTS.pool_size
    max_clients: int = DEFAULTS.max_clients
    borrow_timeout_s: int = DEFAULTS.borrow_timeout_s
    resources: Resources = field(default_factory=Resources)


def parse_proxy(spec: Raw, engine: EngineProfile) -> ProxySpec:
    """Parse `spec.proxy`; ConfigInvalid names a wrong field."""
    given = subsection(spec, PROXY)
    enabled = flag(given, "enabled", f"{FIELD}.enabled")
    if enabled and engine is not POSTGRESQL:
        remedy = "leave it out, and have the application's pool connect to the writer endpoint and retry"
        raise ConfigInvalid(f"{FIELD}.enabled", f"there is no proxy for {engine.title}", remedy)
    timeout = f"{DEFAULTS.borrow_timeout_s}s"
    return ProxySpec(
        enabled=enabled,
        pool_size=number(given, "poolSize", f"{FIELD}.poolSize", default=DEFAULTS.pool_size, low=1, high=MAX_POOL),
        max_clients=number(
            given, "maxClients", f"{FIELD}.maxClients", default=DEFAULTS.max_clients, low=1, high=MAX_CLIENTS
        ),
        borrow_timeout_s=int(
            duration(given, "connectionBorrowTimeout", f"{FIELD}.connectionBorrowTimeout", default=timeout)
        ),
        resources=parse_resources(spec, PROXY),
    )


def read_proxy_settings(secret: Raw) -> ProxySettings | None:
    """Return the proxy settings in a live Secret; None if they are malformed or the password is invalid."""
    try:
        settings = ProxySettings.from_json(read_secret(secret, SETTINGS_FILE))
        return settings if re.fullmatch(r"[\w-]+", settings.password) else None
    except AttributeError, KeyError, TypeError, ValueError:
        return None


def read_proxy(secret: Raw, pod: Raw) -> ProxySpec:
    """Reconstruct the ProxySpec from the live settings Secret and a proxy pod. Pass {} for a missing object."""
    settings = read_proxy_settings(secret) or DEFAULTS
    return ProxySpec(
        enabled=bool(secret or pod),
        pool_size=settings.pool_size,
        max_clients=settings.max_clients,
        borrow_timeout_s=settings.borrow_timeout_s,
        resources=read_resources(pod),
    )
