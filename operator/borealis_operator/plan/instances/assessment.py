"""Assess the instances once per pass: their sizes and settings, pending restarts, and the choice of a writer."""

from dataclasses import dataclass

from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import BackupStatus
from borealis_engine.contract.versions import Level

from borealis_operator.plan.compatibility import find_older
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.architecture import find_strays
from borealis_operator.plan.instances.backup import judge_backup
from borealis_operator.plan.instances.failover import Hold, Promote, decide_succession
from borealis_operator.plan.instances.instance_set import InstanceSet, leaving_pods, plan_instances
from borealis_operator.plan.instances.logins import LoginPlan, plan_logins
from borealis_operator.plan.instances.parameter_values import choose_values
from borealis_operator.plan.instances.quota import Entitlement, entitle_instances
from borealis_operator.plan.instances.renewal import plan_renewal
from borealis_operator.plan.instances.rollout import Rollout, plan_rollout
from borealis_operator.plan.instances.settings import choose_size, render_settings
from borealis_operator.plan.instances.switchover import Postponement, Switchover, decide_switchover
from borealis_operator.plan.restarts import await_volume
from borealis_operator.plan.storage.assessment import StorageAssessment
from borealis_operator.plan.storage.readiness import describe_lag
from borealis_operator.render.secrets import render_extensions


@dataclass(frozen=True, slots=True, kw_only=True)
class InstancesAssessment:
    """The desired state of a cluster's instances in one pass, with the restart, failover and switchover decisions."""

    facts: Facts
    storage: StorageAssessment
    entitlements: tuple[Entitlement, ...]  # of the DBInstances that are not being deleted
    planned: InstanceSet
    logins: LoginPlan
    settings: Settings  # that every instance should have now
    rollout: Rollout
    renewal: Rollout
    due: frozenset[str]  # pods with a pending restart, which are promoted only after the others
    succession: Promote | Hold
    switchover: Switchover | Postponement | None  # None: the writer is to stay, or there is none
    backup: BackupStatus | None  # the backup's restorable range; None if no backup is configured

    @property
    def restarts(self) -> Rollout:
        """The rolling restart to carry out: the one for spec changes if any are pending, otherwise the renewal.

        A renewal restarts instances to free the spilled pages and old page images that they keep on the storage nodes.
        """
        return _choose_restarts(self.rollout, self.renewal)

    @property
    def leaving(self) -> frozenset[str]:
        """Names of the pods that are about to be deleted: the reader endpoint must not lead to them any more."""
        restarted = {self.restarts.next.pod.name} if self.restarts.next else set()
        relieved = {self.rollout.relieved.name} if self.rollout.relieved else set()
        return leaving_pods(self.facts, self.planned) | restarted | relieved

    @property
    def vacancy(self) -> str:
        """Why there is no writer, and which pod is asked to become one; empty while there is a writer."""
        if isinstance(self.succession, Promote):
            return f"{self.succession.pod.name} is asked to become the writer: {self.succession.reason}"
        return self.succession.reason


def assess_instances(storage: StorageAssessment, *, upgrader: Pod | None) -> InstancesAssessment:
    """Size every DBInstance, then decide on scaling, restarts, failover and switchover.

    No instance is promoted while there is an `upgrader`, a pod that leads the volume to change the major version.
    """
    facts = storage.facts
    spec = facts.cluster.spec
    writer = facts.writer
    entitlements = entitle_instances(facts)
    logins = plan_logins(facts)
    values = choose_values(facts)
    is_protected = spec.temporary is not None and not spec.temporary.writable
    lacks_protection = is_protected and bool(find_older(facts.instance_pods, Level.SAFEGUARDS))
    settings = render_settings(
        values.wanted,
        fallbacks=values.fallbacks,
        read_only=storage.space.full or lacks_protection,
        write_protected=is_protected,
        logins=logins.policy,
        insights=spec.insights,
        public_statements=spec.public_statements,
        size=choose_size(facts),
        extensions=render_extensions(facts.cluster),
        runs_jobs=spec.runs_jobs,
        monitoring=spec.monitoring,
    )
    turn = await_volume(facts, behind=describe_lag(storage))
    rollout = plan_rollout(facts, settings, entitlements, agenda=storage.agenda, heard=storage.heard, turn=turn)
    planned = plan_instances(
        facts.cluster.name,
        spec.wanted_readers,
        facts.instances,
        writer=writer.instance if writer else "",
        taken=facts.taken,
    )
    renewal = plan_renewal(storage, entitlements)
    due = {due.pod.name for due in (*rollout.due, *renewal.due)} | find_strays(facts)
    following = _choose_restarts(rollout, renewal).next
    restart = (following.pod, following.reason) if following else None
    return InstancesAssessment(
        facts=facts,
        storage=storage,
        entitlements=entitlements,
        planned=planned,
        logins=logins,
        settings=settings,
        rollout=rollout,
        renewal=renewal,
        due=frozenset(due),
        succession=decide_succession(facts, due=due, upgrader=upgrader),
        switchover=decide_switchover(
            facts, storage.agenda, restart=restart, due=due, leaving=leaving_pods(facts, planned), heard=storage.heard
        ),
        backup=judge_backup(facts),
    )


def _choose_restarts(rollout: Rollout, renewal: Rollout) -> Rollout:
    """Choose between the rolling restart for spec changes (`rollout`) and the one that frees storage (`renewal`).

    The rollout is chosen if it has work, because its restarts free the same storage.
    """
    return rollout if rollout.due or rollout.unstarted or rollout.relieved else renewal
