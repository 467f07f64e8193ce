"""`Reconciler.once(key)` runs one level-triggered pass over a DBCluster, and returns the delay until the next.

A pass observes the cluster, assesses it once, chooses a mode such as serving or paused, plans and executes actions, and
writes the statuses. Only two inputs come from earlier passes: the operator's in-memory records (`plan.facts.Memory`)
and, in a large Kubernetes cluster, the cached list of nodes.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final
from weakref import WeakValueDictionary

from borealis_engine.contract.status import Role
from borealis_engine.service.backoff import Backoff

from borealis_operator.api.catalogue import Catalogue
from borealis_operator.api.cluster import Cluster, ClusterKey, parse_cluster, read_reference
from borealis_operator.api.errors import ConfigInvalid, Conflict, KubeError, NotFound, OperatorError, SourceMissing
from borealis_operator.api.fields import Object, section
from borealis_operator.api.forgiving import Faults, parse_running
from borealis_operator.execute.executor import Executor
from borealis_operator.kube.port import Kube
from borealis_operator.kube.turns import keep_place
from borealis_operator.observe.cluster import observe_cluster
from borealis_operator.observe.port import Agents
from borealis_operator.observe.source import with_origin
from borealis_operator.observe.surroundings import SurroundingsCache
from borealis_operator.plan.actions import Action, AskPromotion
from borealis_operator.plan.adoption.restored_disks import (
    explain_comparison,
)
from borealis_operator.plan.assessment import Assessment, assess
from borealis_operator.plan.cluster.failure import failure_steps
from borealis_operator.plan.cluster.measures import first_expiry, measure_cluster
from borealis_operator.plan.cluster.mode_choice import decide_mode
from borealis_operator.plan.cluster.modes import (
    Adopting,
    ChangingVersion,
    ComparingDisks,
    Deferred,
    Mode,
    Need,
    Paused,
    Serving,
    ShuttingDown,
)
from borealis_operator.plan.cluster.pass_plan import plan_pass, plan_report
from borealis_operator.plan.cluster.rerouting import rerouting_steps
from borealis_operator.plan.cluster.step import Pass
from borealis_operator.plan.cluster.temporary_clones import abandon_clone
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.switchover import Switchover
from borealis_operator.plan.lifecycle.deletion import (
    awaits_last_commits,
    removal_begun,
)
from borealis_operator.plan.major_upgrade.upgrader import decide_departure
from borealis_operator.plan.storage.loans import find_new_borrowers
from borealis_operator.reconcile import metrics
from borealis_operator.reconcile.adoption import adopt_volume
from borealis_operator.reconcile.context import CLUSTER
from borealis_operator.reconcile.haste import WriterWatch
from borealis_operator.reconcile.memory import Memories
from borealis_operator.reconcile.proxy_pause import ProxyPause
from borealis_operator.reconcile.snapshots import take_snapshots
from borealis_operator.reconcile.succession import replace_stopped_writer
from borealis_operator.reconcile.switchover import QUIET_S, switch_over

log = logging.getLogger(__name__)

CONFLICT_S: Final = 0.2
FAILED_S: Final = 2.0
INVALID_S: Final = 30.0


@dataclass(slots=True, kw_only=True)
class Reconciler:
    """Runs the reconcile passes for all DBClusters that this operator manages."""

    kube: Kube
    agents: Agents
    catalogue: Catalogue
    wall: Callable[[], float]  # seconds since 1970
    clock: Callable[[], float]  # seconds that never jump
    wake: Callable[[ClusterKey], None] = lambda key: None  # calls for a pass of another cluster
    _memories: Memories = field(default_factory=Memories)
    surroundings: SurroundingsCache = field(default_factory=SurroundingsCache)
    writers: WriterWatch = field(default_factory=WriterWatch)
    _crashes: dict[ClusterKey, int] = field(default_factory=dict)  # in a row; a pass that does not crash clears them
    _conflicts: dict[ClusterKey, Backoff] = field(default_factory=dict)  # until a pass goes through
    _locks: WeakValueDictionary[ClusterKey, asyncio.Lock] = field(default_factory=WeakValueDictionary)

    @property
    def executor(self) -> Executor:
        """The executor for the actions that a pass plans."""
        return Executor(kube=self.kube, agents=self.agents)

    async def once(self, key: ClusterKey) -> float:
        """Run one reconcile pass. Return the seconds until the next one, unless an event triggers it earlier.

        An error aborts the pass but is never raised, because the caller's loop is all that manages the cluster.

        Passes of one cluster never overlap. Kopf starts the deletion handler while the daemon's last pass is still
        running, and that pass could overwrite the conditions that protect the disks.
        """
        CLUSTER.set(str(key))
        try:
            async with self._locks.setdefault(key, asyncio.Lock()):
                with keep_place():
                    delay = await self._once(key)
        except Exception:  # a bug in one pass must not terminate the cluster's daemon
            metrics.PASSES.labels("crashed").inc()
            log.exception(
                "reconciliation of cluster %s crashed with an unexpected error", key, extra={"cluster": str(key)}
            )
            self._crashes[key] = self._crashes.get(key, 0) + 1
            return min(FAILED_S * 2.0 ** min(self._crashes[key] - 1, 10), INVALID_S)
        self._crashes.pop(key, None)
        return delay

    async def reroute(self, key: ClusterKey) -> None:
        """Run the pass of an operator without the Lease (`reconcile.standby`). Raise OperatorError if it fails."""
        CLUSTER.set(str(key))
        with keep_place():
            cluster, faults = self._parse(await self.kube.get("DBCluster", key.namespace, key.name))
            if not cluster.status.epoch or cluster.deleting:
                return
            a = assess(await self._observe(cluster, faults))
            if isinstance(decide_mode(a, has_unsaved_commits=False), Serving):
                await self._execute(cluster, [*rerouting_steps(a)], a.facts.now)

    async def _once(self, key: ClusterKey) -> float:
        self.writers.begin_pass(key, self.agents)
        try:
            raw = await self.kube.get("DBCluster", key.namespace, key.name)
        except NotFound:
            metrics.CLUSTERS.forget(key)
            self._conflicts.pop(key, None)
            self._memories.forget_cluster(key)
            self.writers.forget_writer(key)
            return INVALID_S
        except KubeError as error:
            metrics.PASSES.labels("failed").inc()
            log.warning("could not read DBCluster %s, will retry: %s", key, error)
            return FAILED_S
        self._read_gauges(key, raw)
        try:
            with metrics.SECONDS.time():
                has_adopted = await adopt_volume(self.executor, raw, self.catalogue, now=self.wall())
                delay = 0.0 if has_adopted else await self._pass(key, raw)
            metrics.PASSES.labels("done").inc()
            self._conflicts.pop(key, None)
            return delay
        except Conflict as error:
            metrics.PASSES.labels("conflict").inc()
            log.info("an object of cluster %s was changed concurrently, will retry: %s", key, error)
            return self._conflicts.setdefault(key, Backoff(CONFLICT_S, FAILED_S, clock=self.clock)).next_pause()
        except OperatorError as error:
            metrics.PASSES.labels("failed").inc()
            log.warning("reconciliation of cluster %s failed: %s", key, error, extra={"cluster": str(key)})
            await self._report_failure(raw, error)
            return INVALID_S if isinstance(error, ConfigInvalid) else FAILED_S
        except Exception:
            await self._report_failure(raw, OperatorError("the operator met a fault of its own; see its log"))
            raise

    def _read_gauges(self, key: ClusterKey, raw: Object) -> None:
        """Update a cluster's Prometheus gauges from its status. Errors are only logged, so they delay no failover."""
        try:
            metrics.CLUSTERS.read(key, raw)
        except Exception:
            metrics.PASSES.labels("crashed").inc()
            log.exception(
                "metrics update of cluster %s crashed with an unexpected error", key, extra={"cluster": str(key)}
            )

    async def _pass(self, key: ClusterKey, raw: Object) -> float:
        cluster, faults = self._parse(raw)
        if cluster.deleting and removal_begun(cluster.status):
            return INVALID_S
        cluster, missing_source = await self._find_origin(cluster)
        a = assess(await self._observe(cluster, faults))
        return await self._act(a, decide_mode(a, has_unsaved_commits=awaits_last_commits(raw)), missing_source)

    async def _find_origin(self, cluster: Cluster) -> tuple[Cluster, SourceMissing | None]:
        """Resolve `spec.source` for a clone or restore that has had no writer yet, and return the updated cluster.

        If the source has disappeared after the restore began, the SourceMissing error is returned instead of raised,
        because the restore may still succeed.
        """
        if cluster.status.epoch:
            return cluster, None
        try:
            return await with_origin(self.kube, cluster, self.catalogue), None
        except SourceMissing as error:
            if not cluster.status.engine_version:
                raise
            return cluster, error

    async def _act(
        self, a: Assessment, mode: Mode, missing_source: SourceMissing | None, refusal: OperatorError | None = None
    ) -> float:
        """Execute a reconcile pass in `mode`, such as serving or paused. Return the seconds until the next pass.

        If `mode` is a fallback because the API server rejected the writes of the preferred mode, `refusal` is that
        error.

        `missing_source` is the error to report if the source of a clone or restore has disappeared.
        """
        match mode:
            case Deferred():
                return mode.delay
            case Adopting() | ChangingVersion():
                refusal = await self._execute(a.facts.cluster, mode.writes, a.facts.now)
                return await self._act(a, mode.fallback, missing_source, refusal) if refusal else 0.0
            case Serving() | ComparingDisks() | Paused() | ShuttingDown():
                p = Pass(assessment=a, mode=mode, refusal=refusal)
                self._remember(p)
                if Need.WRITER in mode.provides and await self._move_writer(a):
                    return 0.0
                return await self._run_steps(p, missing_source)

    def _remember(self, p: Pass) -> None:
        """Remember for later passes how long storage nodes were down, the pending operations, and the writer's pod."""
        key = p.facts.cluster.key
        writer = p.facts.writer
        self._memories.keep_waits(key, p.storage.waited, now=self.clock())
        if writer and writer.instance_status:
            kinds = [each.kind for each in p.storage.agenda.requests]
            self._memories.keep_requested(key, kinds, writer.instance_status.durable_lsn, now=self.clock())
        else:
            self._memories.keep_requested(key, (), 0, now=self.clock())
        if writer and writer.serves(Role.WRITER):
            self.writers.keep_writer(key, writer.uid)
        elif p.facts.is_secondary or isinstance(p.mode, Paused):
            self.writers.forget_writer(key)

    async def _run_steps(self, p: Pass, missing_source: SourceMissing | None) -> float:
        """Execute a reconcile pass's changes, then write its statuses. Return the seconds until the next pass.

        A new cluster whose clone or restore source is missing gets only the status update.
        """
        facts = p.facts
        execute = partial(self._execute, facts.cluster, now=facts.now)
        plan = plan_pass(p)
        refusal = missing_source or await execute(plan.actions) or p.refusal or explain_comparison(facts)
        self._wake_borrowers(p.assessment)
        refusal = await execute(plan_report(replace(p, refusal=refusal))) or refusal
        measures = measure_cluster(p.assessment)
        metrics.CLUSTERS.count(facts.cluster.key, measures, expiry=first_expiry(facts.objects), now=self.wall())
        delay = max(plan.delay, FAILED_S) if refusal else plan.delay
        waiting = await take_snapshots(self.executor, facts) if Need.WRITER in p.mode.provides else None
        return delay if waiting is None else min(delay, waiting)

    def _wake_borrowers(self, a: Assessment) -> None:
        """Trigger the reconciliation of clones for which this cluster has just started to retain a page image.

        The change is written to the volume's ConfigMap, which is not watched, so nothing else would notify the clones.
        """
        for name in find_new_borrowers(a.facts, a.storage.configuration.config):
            self.wake(ClusterKey(namespace=a.facts.cluster.key.namespace, name=name))

    async def _move_writer(self, a: Assessment) -> bool:
        """Run a switchover, or the failover of a writer that has just stopped, if one is due.

        Return True if either was attempted, in which case the reconcile pass must do nothing else. If a major upgrade
        is ready to switch to the new version, ask the writer to stop instead, and return False.
        """
        cluster = a.facts.cluster
        switchover = a.instances.switchover
        execute = partial(self._execute, cluster, now=a.facts.now)
        if (departure := decide_departure(a.instances)) is not None:
            await ProxyPause(a.facts, self.agents.proxies, epoch=cluster.status.epoch).hold(QUIET_S)
            await execute([departure])  # the writer's status holds the proxy's clients from here on
            return False
        if not isinstance(switchover, Switchover):
            return await replace_stopped_writer(a, self.agents, execute)
        # Remembered before any write: if one fails, the next passes do their other work
        self._memories.keep_asked(cluster.key, switchover.successor.name, now=self.clock())
        if blocking := await switch_over(a, switchover, self.agents, execute):
            self._memories.keep_blocked(cluster.key, switchover.epoch, blocking, now=self.clock())
        return True

    def _parse(self, raw: Object) -> tuple[Cluster, Faults]:
        """Parse a DBCluster, and return it with the errors of its invalid fields.

        Before the cluster has had a writer, an invalid field raises an error. Afterwards such fields are ignored,
        because a failover must not wait until the user has corrected a mistake.
        """
        if section(raw, "status").get("epoch"):
            return parse_running(raw, self.catalogue)
        return parse_cluster(raw, self.catalogue), ()

    async def _observe(self, cluster: Cluster, faults: Faults) -> Facts:
        memory = self._memories.recall(cluster.key, cluster.status.raw, now=self.clock())
        return await observe_cluster(
            self.kube,
            self.agents,
            cluster,
            faults,
            catalogue=self.catalogue,
            memory=memory,
            now=self.wall(),
            surroundings=await self.surroundings.read(self.kube, now=self.clock()),
        )

    async def _execute(self, cluster: Cluster, actions: Sequence[Action], now: float) -> OperatorError | None:
        """Execute actions and count them in the metrics. If one requests a pod's promotion, remember that pod."""
        for action in actions:
            metrics.ACTIONS.labels(type(action).__name__).inc()
            if isinstance(action, AskPromotion):
                self._memories.keep_asked(cluster.key, action.pod.name, now=self.clock())
        return await self.executor.execute(cluster.reference, actions, now=now)

    async def _report_failure(self, raw: Object, error: OperatorError) -> None:
        now = self.wall()
        steps = [*failure_steps(raw, error, now=now), *abandon_clone(raw, now=now)]
        await self.executor.execute(read_reference(raw), steps, now=now)
