"""Test doubles for everything but the API server: nodes, an instant kubelet, storage nodes and agents.

They keep the guarantees that the operator relies on: an epoch has one leader, a new writer fences the old one, readers
follow the new writer, and a deleted or disconnected pod does not respond.
"""

import itertools
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from borealis_engine.contract import names
from borealis_engine.contract.extensions import extension_place
from borealis_engine.contract.serverless import PauseOrder
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import (
    BacktrackRequest,
    BacktrackStage,
    BacktrackStatus,
    Claim,
    DatabaseSpec,
    InstanceStatus,
    PasswordCheck,
    PromotionTimes,
    ResyncRequest,
    ResyncStatus,
    Role,
    StorageState,
    StorageStatus,
    Turn,
)
from borealis_engine.contract.topology import Topology
from borealis_engine.contract.upgrade import CutoverRequest, DepartureRequest
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.cluster import ClusterKey
from borealis_operator.api.errors import AgentDown, AgentOutdated, AgentRefused
from borealis_operator.api.fields import Object
from borealis_operator.api.names import (
    ANNOTATION_NODE,
    GATEWAY,
    LABEL_COMPONENT,
    LABEL_HOSTNAME,
    LABEL_ZONE,
    MATERIALIZER,
    PROXY,
    SERVER,
    STORAGE,
    UPGRADER,
)
from borealis_operator.api.pods.containers import own_container
from borealis_operator.api.tls.leaf import Leaf, read_leaf
from borealis_operator.kube.testing import FakeKube
from borealis_operator.observe.port import Credentials, PodAddress
from borealis_operator.observe.testing_gateways import FakeGateway
from borealis_operator.observe.testing_proxies import FakeProxies
from borealis_operator.observe.testing_serverless import obey_pause, start_serverless
from borealis_operator.observe.testing_upgrades import FakeUpgrades
from borealis_operator.plan.facts import Agent

PROMOTION = PromotionTimes(election_s=0.1, replay_s=0.02, promotion_s=0.2)
SERVERLESS = {MATERIALIZER: Role.MATERIALIZER, GATEWAY: Role.GATEWAY, UPGRADER: Role.UPGRADER}  # roles by component


@dataclass(slots=True, kw_only=True)
class FakeWorld:
    """A test double that simulates the Kubernetes nodes, and the agents in a cluster's pods. Implements `Agents`."""

    kube: FakeKube
    statuses: dict[str, InstanceStatus | StorageStatus] = field(default_factory=dict)  # by pod uid
    unplugged: dict[str, float] = field(default_factory=dict)  # pod uid to seconds of silence
    proxies: FakeProxies = field(default_factory=FakeProxies)
    gateway: FakeGateway = field(default_factory=FakeGateway)
    upgrades: FakeUpgrades = field(default_factory=FakeUpgrades)
    role_for: float = 0.0  # seconds for which each pod has had its role
    epoch: int = 1
    lsn: int = 0x1000000
    asked: list[str] = field(default_factory=list)  # pods that were asked to promote
    backtracks: list[BacktrackRequest] = field(default_factory=list)  # that writers were asked for
    deaf: set[str] = field(default_factory=set)  # pods on which all commands fail
    outdated: set[str] = field(default_factory=set)  # pods whose release does not support settings
    unknown: dict[str, str] = field(default_factory=dict)  # parameters that PostgreSQL refuses, and why
    restart_only: set[str] = field(default_factory=set)  # parameters that require a restart
    stuck: set[str] = field(default_factory=set)  # parameters with which it does not become ready
    disks: dict[str, str] = field(default_factory=dict)  # claim uid to the member that its disk was formatted as
    configs: dict[str, VolumeConfig] = field(default_factory=dict)  # by pod uid
    master_password: str = ""  # in the database; a test copies it to a secondary, as the log would
    images_snapshots: bool = True  # the materializer answers `snapshot_due`
    no_access: str = ""  # the error with which applying a database specification fails
    refused_extensions: dict[str, str] = field(default_factory=dict)  # by place, as statuses name it
    refused_names: dict[str, str] = field(default_factory=dict)  # of declared databases and roles, with the reasons
    database: DatabaseSpec | None = None  # that a writer has applied last
    slow: set[str] = field(default_factory=set)  # names of storage pods that do not catch up, or do not hand over blobs
    rigid: dict[str, str] = field(default_factory=dict)  # Kubernetes' error for each PVC that cannot be expanded
    unreloading: set[str] = field(default_factory=set)  # pods of a release that reads certificates only at its start
    unmounting: set[str] = field(default_factory=set)  # pods whose kubelet updates no mounted Secret
    mounts: dict[str, dict[str, Leaf]] = field(default_factory=dict)  # by pod uid: its Secrets with certificates
    mounted_with: dict[str, Object] = field(default_factory=dict)  # by pod uid: its annotations at the last update
    _successors: set[str] = field(default_factory=set)  # pods that campaign while the writer has its lease
    _compared: dict[str, str] = field(default_factory=dict)  # inherited passwords by the digest of their specification
    _refusing: set[str] = field(default_factory=set)  # outdated ones that were asked
    _started: dict[str, Settings] = field(default_factory=dict)  # by pod uid: the settings that its server started with
    _addresses: Any = field(default_factory=lambda: itertools.count(1))
    _followed: dict[str, PodAddress] = field(default_factory=dict)

    def add_nodes(self, zones: Mapping[str, int]) -> None:
        """Add ready nodes: how many in each zone."""
        for zone, count in zones.items():
            for number in range(count):
                name = f"node-{zone}{number}"
                labels = {LABEL_HOSTNAME: f"{name}.local"} | ({LABEL_ZONE: zone} if zone else {})
                metadata = {"name": name, "labels": labels, "namespace": ""}
                status = {"conditions": [{"type": "Ready", "status": "True"}]}
                self.kube.put({"kind": "Node", "metadata": metadata, "spec": {}, "status": status})

    def run(self) -> None:
        """Start any new pods, and advance every agent by one step."""
        pods = [o for (kind, _, _), o in self.kube.objects.items() if kind == "Pod"]
        for pod in pods:
            if own_container(pod).get("name") == PROXY:
                _run_proxy(self, pod, _place(self, pod), self._addresses)
            elif not (pod.get("status") or {}).get("podIP"):
                _start(self, pod)
            _load_certificates(self, pod)
        for uid in set(self.statuses) - {p["metadata"]["uid"] for p in pods}:
            self.statuses.pop(uid)
        self.epoch = self.upgrades.run(pods, self.statuses, epoch=self.epoch, lsn=self.lsn)
        _provision(self)
        _compare_passwords(self, self._compared)
        _step(self)

    def unplug(self, uid: str, *, silent_for: float) -> None:
        """Simulate a network partition between a pod and the operator. A writer stays the writer."""
        self.unplugged[uid] = silent_for

    def die(self, uid: str) -> None:
        """Kill the process in a pod. Its container restarts as a new reader at the next `run`."""
        status = self.statuses[uid]
        assert isinstance(status, InstanceStatus)
        fresh = replace(status, role=Role.ATTACHING, ready=False, epoch=0, database="", access="")
        self.statuses[uid] = _configured(self, fresh, self._started[uid], self._started[uid])

    def writers(self) -> list[str]:
        """Return the names of the pods that claim to be the writer."""
        return [s.name for s in self.statuses.values() if isinstance(s, InstanceStatus) and s.role is Role.WRITER]

    async def listen(
        self, key: ClusterKey, credentials: Credentials, addresses: Mapping[str, PodAddress], *, max_lag_s: float = 0.0
    ) -> None:
        """Start reporting the statuses of the simulated pods in `addresses`, keyed by pod uid, and of no others."""
        self._followed = dict(addresses)

    def latest(self, uid: str) -> Agent:
        """Return the latest status of a pod."""
        if uid not in self._followed:
            return Agent()
        status = self.statuses.get(uid)
        silent = self.unplugged.get(uid)
        proxy = self.proxies.statuses.get(uid)
        if silent is None and (status or proxy):
            return Agent(status=status, proxy=proxy, outdated=uid in self._refusing, role_for=self.role_for)
        return Agent(status=status, proxy=proxy, suspect=True, silent_for=silent or 0.0)

    async def await_agent(self, uid: str, wanted: Callable[[Agent], bool], *, seconds: float) -> Agent:
        """Return a pod's status, first advancing the simulation by one step unless `wanted` already accepts it."""
        if not wanted(self.latest(uid)):
            _step(self)
        return self.latest(uid)

    async def read_status(self, uid: str) -> InstanceStatus | StorageStatus:
        """Ask a pod for its status now."""
        return _require_reachable(self, uid)

    async def read_volume(self, uid: str) -> VolumeConfig:
        """Ask a storage node for the volume configuration that it holds."""
        _require_reachable(self, uid)
        if uid not in self.configs:
            raise AgentDown(uid)
        return self.configs[uid]

    async def push_volume(self, uid: str, config: VolumeConfig) -> None:
        """Send the volume configuration to a pod."""
        status = _require_reachable(self, uid)
        if self.configs.get(uid, config).rebuilds != config.rebuilds:
            return
        self.configs[uid] = max(config, self.configs.get(uid, config), key=lambda c: c.version)
        status = replace(status, generation=config.generation, revision=config.revision)
        if isinstance(status, StorageStatus):
            emptied = any(node.id == status.member and not node.weight for node in config.page_nodes)
            leaving = 1 if emptied and status.page_bytes else status.pages_leaving
            status = replace(status, pages_revision=config.revision, pages_leaving=leaving, key_ring=config.key_ring)
        self.statuses[uid] = status

    async def set_claim(self, uid: str, claim: Claim) -> None:
        """Tell a storage node or an instance how many bytes it may use."""
        status = _require_reachable(self, uid)
        if isinstance(status, InstanceStatus) and status.cache:
            self.statuses[uid] = replace(status, cache=replace(status.cache, claim=claim.size))
        else:
            assert isinstance(status, StorageStatus)
            orphaned = 0 if claim.frees_orphans else status.orphaned_bytes
            self.statuses[uid] = replace(status, claim=claim.size, orphaned_bytes=orphaned)

    async def promote(self, uid: str, *, succeeds: int = 0, predecessor: str = "") -> None:
        """Simulate the election of an instance, which becomes the writer at the next `run`.

        In a switchover, `succeeds` is the old writer's epoch, and the instance waits for that writer to resign.
        `predecessor`, the old writer's address, is ignored.
        """
        status = _require_reachable(self, uid)
        assert isinstance(status, InstanceStatus)
        self.asked.append(status.name)
        if uid in self.configs and self.configs[uid].is_secondary:
            raise AgentRefused("no instance of a secondary writes")
        if succeeds:
            self._successors.add(uid)
        else:
            self.epoch += 1
        self.statuses[uid] = replace(status, role=Role.PROMOTING, ready=False, epoch=0 if succeeds else self.epoch)

    async def prepare_switchover(self, uid: str) -> bool:
        """Return whether the writer finds no long transaction."""
        _require_reachable(self, uid)
        return not self.proxies.open

    async def resign(self, uid: str, successor: str) -> None:
        """Make the writer resign, so that it attaches again as a reader."""
        status = _require_reachable(self, uid)
        assert isinstance(status, InstanceStatus)
        self.statuses[uid] = replace(status, role=Role.ATTACHING, ready=False, database="", access="")

    async def backtrack(self, uid: str, request: BacktrackRequest) -> None:
        """Ask the writer for a backtrack. The result appears in its status."""
        status = _require_reachable(self, uid)
        assert isinstance(status, InstanceStatus)
        self.backtracks.append(request)
        begun = BacktrackStatus(uid=request.uid, stage=BacktrackStage.RESTORING, message="replaying")
        self.statuses[uid] = replace(status, backtrack=begun)

    async def resync(self, uid: str, request: ResyncRequest) -> None:
        """Ask the writer to resynchronize the replicas. The result appears in its status."""
        status = _require_reachable(self, uid)
        assert isinstance(status, InstanceStatus)
        self.statuses[uid] = replace(status, resync=ResyncStatus(running=False, message="it is about to begin"))

    async def change_version(self, uid: str, request: DepartureRequest | CutoverRequest) -> None:
        """Ask the writer to resign for a major upgrade, or the upgrader pod to switch the volume's major version.

        The result appears in that pod's status.
        """
        status = _require_reachable(self, uid)
        assert isinstance(status, InstanceStatus)
        self.statuses[uid] = self.upgrades.take_request(status, request)

    async def finish_backup(self, uid: str) -> None:
        """Mark the materializer's backup as finishing. The test decides when it completes."""
        status = _require_reachable(self, uid)
        assert isinstance(status, InstanceStatus)
        assert status.backup
        self.statuses[uid] = replace(status, backup=replace(status.backup, finishing=True))

    async def set_database(self, uid: str, database: DatabaseSpec) -> None:
        """Simulate applying the master password, roles, databases and extensions on an instance.

        The writer raises AgentRefused if the test has put an error message in `self.no_access`.
        """
        status = _require_reachable(self, uid)
        assert isinstance(status, InstanceStatus)
        self._compared[database.digest] = database.master_password
        if status.password:
            check = PasswordCheck(digest=database.digest if database.inherited else "")
            status = self.statuses[uid] = replace(status, password=check)
        if status.role is Role.READER:
            return
        if self.no_access:
            self.statuses[uid] = replace(status, access=self.no_access)
            raise AgentRefused(self.no_access)
        if not (database.inherited and status.password):
            self.master_password = database.master_password
        places = [extension_place(name, at) for at, names in database.extensions.items() for name in names]
        extensions = {place: self.refused_extensions.get(place, "") for place in places}
        named = {it.digest: it.name for it in database.databases} | {it.digest: it.name for it in database.roles}
        declared = {digest: self.refused_names.get(name, "") for digest, name in named.items()}
        self.database = database
        self.statuses[uid] = replace(
            status, database=database.digest, access="", extensions=extensions, declared=declared
        )

    async def set_settings(self, uid: str, settings: Settings) -> None:
        """Apply the parameters that need no restart, and report the others as pending."""
        status = _require_reachable(self, uid)
        if uid in self.outdated:
            self._refusing.add(uid)
            raise AgentOutdated(uid)
        assert isinstance(status, InstanceStatus)
        if not status.ready:
            self._started[uid] = settings
        self.statuses[uid] = _configured(self, status, settings, self._started[uid])

    async def set_topology(self, uid: str, topology: Topology) -> None:
        """Send an instance the list of the cluster's serving instances."""
        status = _require_reachable(self, uid)
        assert isinstance(status, InstanceStatus)
        assert status.topology is not None
        self.statuses[uid] = replace(status, topology=topology)

    async def pause(self, uid: str, order: PauseOrder) -> None:
        """Pause or resume an instance. A resuming writer stays in that state until the test promotes it."""
        status = _require_reachable(self, uid)
        assert isinstance(status, InstanceStatus)
        self.statuses[uid] = obey_pause(status, order)

    async def set_turn(self, uid: str, turn: Turn) -> None:
        """Tell an instance whether and when it may start a failover election without the operator."""
        status = _require_reachable(self, uid)
        assert isinstance(status, InstanceStatus)
        assert status.turn is not None
        self.statuses[uid] = replace(status, turn=turn)

    async def forget(self, key: ClusterKey) -> None:
        """Stop reporting the statuses of all pods."""
        self._followed = {}


def _require_reachable(world: FakeWorld, uid: str) -> InstanceStatus | StorageStatus:
    if uid in world.unplugged or uid in world.deaf or uid not in world.statuses:
        raise AgentDown(uid)
    return world.statuses[uid]


def _step(world: FakeWorld) -> None:
    """Advance the simulated pods: the one with the highest epoch becomes the writer, and the rest replicate from it."""
    _end_campaigns(world, world._successors)
    _run_gateways(world)
    epoch = max((s.epoch for s in world.statuses.values() if isinstance(s, InstanceStatus)), default=0)
    for uid, status in world.statuses.items():
        if isinstance(status, StorageStatus) and status.pages_leaving and status.name not in world.slow:
            world.statuses[uid] = replace(status, pages_leaving=0, page_bytes=0)
        if isinstance(status, StorageStatus) and epoch and status.state is StorageState.EMPTY:
            if status.name in world.slow:
                continue
            world.statuses[uid] = replace(status, state=StorageState.CURRENT)
        if not isinstance(status, InstanceStatus) or uid in world.unplugged:
            continue
        if status.role is Role.MATERIALIZER and not (status.replay_error or status.replay_stalled):
            written = (each.durable_lsn for each in world.statuses.values())
            due = world.configs[uid].snapshot_due if world.images_snapshots and uid in world.configs else None
            made = {due.name: f"image-at-{due.lsn:x}"} if due else {}
            world.statuses[uid] = replace(status, replay_lsn=max(world.lsn, *written), snapshot_images=made)
        elif status.role is Role.PROMOTING and status.epoch == epoch:
            world.statuses[uid] = replace(
                status, role=Role.WRITER, ready=True, durable_lsn=world.lsn, promoted=PROMOTION
            )
        elif status.role is Role.WRITER and status.epoch < epoch:
            world.statuses[uid] = replace(status, role=Role.ATTACHING, ready=False, database="", access="")
        elif world.stuck & set(world._started[uid].parameters):
            continue
        elif status.role is Role.ATTACHING or (status.role is Role.STARTING and epoch):
            followed = replace(status, epoch=epoch, replay_lsn=world.lsn, lag_seconds=0.0)
            world.statuses[uid] = replace(followed, role=Role.READER, ready=True)


def _start(world: FakeWorld, pod: Object) -> None:
    uid = pod["metadata"]["uid"]
    name = pod["metadata"]["name"]
    env = {e["name"]: e.get("value", "") for e in pod["spec"]["containers"][0]["env"]}
    config = world.configs[uid] = VolumeConfig.from_json(env[names.ENV_VOLUME])
    generation = int(config.generation)
    revision = config.revision
    storage = pod["metadata"]["labels"][LABEL_COMPONENT] == STORAGE
    place = _place(world, pod)
    if (storage and _claim(world, pod) is None) or not place:
        pod["status"] = {"phase": "Pending"}
        return
    pod["status"] = {"phase": "Running", "podIP": f"10.0.0.{next(world._addresses)}"}
    pod["spec"]["nodeName"] = place
    if not storage:
        role = SERVERLESS.get(pod["metadata"]["labels"][LABEL_COMPONENT])
        fresh = InstanceStatus(
            name=name,
            role=role or Role.STARTING,
            ready=role is not None,
            turn=None if role else Turn(),
            topology=None if role else Topology(),
            password=None if role else PasswordCheck(),
            serverless=start_serverless(env),
            generation=generation,
            revision=revision,
            protocol=names.PROTOCOL,
        )
        settings = Settings.from_json(env.get(names.ENV_SETTINGS, "{}"))
        world._started[uid] = settings
        world.statuses[uid] = _configured(world, fresh, settings, settings)
        return
    member = env[names.ENV_MEMBER_ID]
    state = _mount(world, pod, member, may_format=env[names.ENV_FORMAT] == "true")
    disk_id = f"disk-of-{member}"
    world.statuses[uid] = StorageStatus(
        name=name,
        member=member,
        state=state,
        disk_id=disk_id,
        generation=generation,
        revision=revision,
        pages_revision=revision,
        protocol=names.PROTOCOL,
    )


def _place(world: FakeWorld, pod: Object) -> str:
    """Schedule a pod on its existing disk's node, or else on its zone's emptiest node; empty if there is none."""
    claim = _claim(world, pod)
    chosen = (claim["metadata"].get("annotations") or {}).get(ANNOTATION_NODE, "") if claim else ""
    zones = {
        name: (o["metadata"].get("labels") or {}).get(LABEL_ZONE, "")
        for (kind, _, name), o in sorted(world.kube.objects.items())
        if kind == "Node"
    }
    nodes = list(zones)
    if chosen:
        return chosen if chosen in nodes else ""
    terms = pod["spec"]["affinity"].get("nodeAffinity", {})
    for term in terms.get("requiredDuringSchedulingIgnoredDuringExecution", {}).get("nodeSelectorTerms", ()):
        for match in term["matchExpressions"]:
            if match["key"] == LABEL_ZONE:
                own = [n for n, zone in zones.items() if zone in match["values"]]
                return min(own, key=lambda n: (_count_pods(world.kube, pod, n), n), default="")
    return min(nodes, key=lambda n: (_count_pods(world.kube, pod, n), n), default="")


def _run_proxy(world: FakeWorld, pod: Object, place: str, addresses: Iterator[int]) -> None:
    """Start a proxy pod on the node `place`, or advance it if it is already running."""
    if not (pod.get("status") or {}).get("podIP"):
        pod["status"] = {"phase": "Running", "podIP": f"10.0.0.{next(addresses)}"} if place else {"phase": "Pending"}
        pod["spec"]["nodeName"] = place
    if pod["status"]["phase"] == "Running":
        world.proxies.run_pod(world.kube, pod, remount=pod["metadata"]["uid"] not in world.unmounting)


def _compare_passwords(world: FakeWorld, passwords: Mapping[str, str]) -> None:
    """Simulate the instances that compare the Secret's master password with the database's, and report the result."""
    for uid, status in world.statuses.items():
        if isinstance(status, InstanceStatus) and (check := status.password) and check.digest:
            matches = passwords[check.digest] == world.master_password
            world.statuses[uid] = replace(status, password=replace(check, matches=matches))


def _run_gateways(world: FakeWorld) -> None:
    """Advance each simulated gateway by one step. If one is elected as the volume's leader, the writer is fenced."""
    for uid, status in world.statuses.items():
        if isinstance(status, InstanceStatus) and status.role is Role.GATEWAY and uid in world.configs:
            world.statuses[uid] = after = world.gateway.step(status, world.configs[uid], epoch=world.epoch + 1)
            world.epoch = max(world.epoch, after.epoch)


def _mount(world: FakeWorld, pod: Object, member: str, *, may_format: bool) -> StorageState:
    """Bind a simulated storage pod's PVC, and return the node's initial state. `may_format` permits an empty disk."""
    claim = _claim(world, pod)
    assert claim
    metadata = claim["metadata"]
    metadata.setdefault("annotations", {})[ANNOTATION_NODE] = pod["spec"]["nodeName"]
    claim["status"] = {"phase": "Bound"}
    if metadata["uid"] in world.disks:
        return StorageState.CURRENT if world.disks[metadata["uid"]] == member else StorageState.FAILED
    if not may_format:
        return StorageState.DISK_LOST
    world.disks[metadata["uid"]] = member
    return StorageState.EMPTY


def _provision(world: FakeWorld) -> None:
    """Set each bound PVC's capacity to its requested size. The PVCs named in `world.rigid` fail to expand."""
    for (kind, _, name), claim in world.kube.objects.items():
        status = claim.get("status") or {}
        if kind != "PersistentVolumeClaim" or status.get("phase") != "Bound":
            continue
        if "capacity" in status and name in world.rigid:
            failed = {"type": "ControllerResizeError", "status": "True", "message": world.rigid[name]}
            status["conditions"] = [failed] if world.rigid[name] else []
        else:
            claim["status"] = {"phase": "Bound", "capacity": dict(claim["spec"]["resources"]["requests"])}


def _claim(world: FakeWorld, pod: Object) -> Object | None:
    metadata = pod["metadata"]
    found = world.kube.objects.get(("PersistentVolumeClaim", metadata["namespace"], metadata["name"]))
    return None if found is None or found["metadata"].get("deletionTimestamp") else found


def _end_campaigns(world: FakeWorld, successors: set[str]) -> None:
    """Finish the simulated elections of a switchover: a candidate wins if the old writer has resigned.

    Otherwise the candidate becomes a reader again.
    """
    while successors:
        status = world.statuses.get(uid := successors.pop())
        if not isinstance(status, InstanceStatus) or status.role is not Role.PROMOTING:
            continue
        if world.writers():
            world.statuses[uid] = replace(status, role=Role.READER, ready=True, epoch=world.epoch)
        else:
            world.epoch += 1
            world.statuses[uid] = replace(status, epoch=world.epoch)


def _load_certificates(world: FakeWorld, pod: Object) -> None:
    """Simulate the slowest kubelet: refresh a pod's certificates only at its start or after an annotation changes."""
    metadata = pod["metadata"]
    uid = metadata["uid"]
    notes = dict(metadata.get("annotations") or {})
    if uid not in world.statuses:
        return
    if uid not in world.mounts or (world.mounted_with[uid] != notes and uid not in world.unmounting):
        wanted = (volume["secret"]["secretName"] for volume in pod["spec"]["volumes"] if "secret" in volume)
        found = {name: world.kube.objects.get(("Secret", metadata["namespace"], name)) for name in wanted}
        fresh = {name: leaf for name, live in found.items() if (leaf := read_leaf(live or {}))}
        world.mounts[uid] = world.mounts.get(uid, {}) | fresh
        world.mounted_with[uid] = notes
    digests = () if uid in world.unreloading else tuple(leaf.digest for leaf in world.mounts[uid].values())
    if (status := world.statuses[uid]).certificates != digests:
        if isinstance(status, InstanceStatus):
            status = replace(status, tls=any(name.endswith(f"-tls-{SERVER}") for name in world.mounts[uid]))
        world.statuses[uid] = replace(status, certificates=digests)


def _count_pods(kube: FakeKube, pod: Object, node: str) -> int:
    """Count the pods on a Kubernetes node that have the same component label as `pod`."""
    part = pod["metadata"]["labels"][LABEL_COMPONENT]
    pods = [o for (kind, _, _), o in kube.objects.items() if kind == "Pod" and o["spec"].get("nodeName") == node]
    return sum(1 for p in pods if p["metadata"]["labels"][LABEL_COMPONENT] == part)


def _configured(world: FakeWorld, status: InstanceStatus, settings: Settings, started: Settings) -> InstanceStatus:
    """Return a simulated instance's status after it has received `settings`.

    The status lists the rejected parameters, and the parameters that need a restart because they differ from `started`,
    the settings with which the server was started.
    """
    differs = {n for n in world.restart_only if settings.parameters.get(n) != started.parameters.get(n)}
    refused = {n: why for n, why in world.unknown.items() if n in settings.parameters}
    return replace(status, settings=settings.digest, refused=refused, pending_restart=tuple(sorted(differs)))
