"""The test double of the proxy's pods. `observe.testing.FakeWorld` starts them, and decides which ones answer."""

from dataclasses import dataclass, field, replace

from borealis_engine.contract.names import PROTOCOL
from borealis_engine.contract.proxy import PauseRequest, PauseResult, ProxySettings, ProxyStatus

from borealis_operator.api.errors import AgentDown
from borealis_operator.api.fields import Object
from borealis_operator.api.pods.proxy import read_proxy_settings
from borealis_operator.api.tls.leaf import read_leaf
from borealis_operator.kube.testing import FakeKube


@dataclass(slots=True, kw_only=True)
class FakeProxies:
    """A test double for proxy pods, which implements `Proxies`. Its state is keyed by pod uid."""

    statuses: dict[str, ProxyStatus] = field(default_factory=dict)
    open: dict[str, tuple[str, ...]] = field(default_factory=dict)  # transactions that outlast any pause
    deaf: set[str] = field(default_factory=set)  # pods on which all commands fail
    paused: set[str] = field(default_factory=set)
    pauses: int = 0  # how many were asked for
    fault: str = ""  # why new pods cannot log in at the writer

    def run_pod(self, kube: FakeKube, pod: Object, *, remount: bool) -> None:
        """Start a proxy pod's process if needed, and update its readiness. `remount` reloads its certificates."""
        metadata = pod["metadata"]
        uid = metadata["uid"]
        names = (v["secret"]["secretName"] for v in pod["spec"]["volumes"] if "secret" in v)
        secrets = [kube.objects.get(("Secret", metadata["namespace"], name), {}) for name in names]
        if uid not in self.statuses:
            digest = next((found.digest for each in secrets if (found := read_proxy_settings(each))), "")
            status = ProxyStatus(
                name=metadata["name"], ready=not self.fault, fault=self.fault, settings=digest, protocol=PROTOCOL
            )
            self.statuses[uid] = status
            remount = True
        if remount:
            digests = tuple(leaf.digest for each in secrets if (leaf := read_leaf(each)))
            self.statuses[uid] = replace(self.statuses[uid], certificates=digests)
        pod["status"]["conditions"] = [{"type": "Ready", "status": str(self.statuses[uid].ready)}]

    async def set_settings(self, uid: str, settings: ProxySettings) -> None:
        """Send a proxy its settings. The result appears in its status."""
        self.statuses[uid] = replace(self._require_reachable(uid), settings=settings.digest)

    async def pause(self, uid: str, request: PauseRequest) -> PauseResult:
        """Pause a proxy so that it starts no new transactions, and return the transactions that are still open."""
        self._require_reachable(uid)
        self.paused.add(uid)
        self.pauses += 1
        return PauseResult(open=self.open.get(uid, ()))

    async def resume(self, uid: str) -> None:
        """Resume a paused proxy."""
        self._require_reachable(uid)
        self.paused.discard(uid)

    def _require_reachable(self, uid: str) -> ProxyStatus:
        if uid in self.deaf or uid not in self.statuses:
            raise AgentDown(uid)
        return self.statuses[uid]
