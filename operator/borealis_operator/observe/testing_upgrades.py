"""A test double that simulates the pods that run major upgrades, and the major version of the volume's data."""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from borealis_engine.contract.names import ENV_ENGINE_VERSION
from borealis_engine.contract.status import InstanceStatus, Role, StorageStatus
from borealis_engine.contract.upgrade import (
    CutoverRequest,
    DataVersion,
    DepartureRequest,
    DepartureStatus,
    DrainRehearsal,
    UpgraderStage,
    UpgraderStatus,
)

from borealis_operator.api.fields import Object
from borealis_operator.api.pods.containers import read_variable


@dataclass(slots=True, kw_only=True)
class FakeUpgrades:
    """Simulates major upgrades for tests.

    Each call of `run` advances the upgrader pods by one step. An instance serves only if its major version is the
    volume's.
    """

    version: DataVersion | None = None  # None: that of every pod
    obstacles: tuple[str, ...] = ()  # that a rehearsal finds
    undrained: str = ""  # the error with which the writer fails to drain its slots
    unconfirmed: str = ""  # the error of the drain rehearsal
    confirm_s: float = 0.0  # that the consumers take in that rehearsal
    prepares: bool = True  # False: rehearsals do not end
    switches: bool = True  # False: cut-overs do not end
    attempts: int = 0  # that were begun

    def take_request(self, status: InstanceStatus, request: DepartureRequest | CutoverRequest) -> InstanceStatus:
        """Simulate a request that the writer stop for an upgrade, or that the upgrader cut over. Return the status."""
        if isinstance(request, CutoverRequest):
            assert status.upgrader is not None
            assert request.attempt == status.upgrader.attempt
            return replace(status, upgrader=replace(status.upgrader, stage=UpgraderStage.SWITCHING))
        if request.rehearses:
            done = DrainRehearsal(
                attempt=request.attempt, epoch=status.epoch, done=True, seconds=self.confirm_s, fault=self.unconfirmed
            )
            return replace(status, drain_rehearsal=done)
        answer = DepartureStatus(attempt=request.attempt, epoch=status.epoch)
        if request.drains and self.undrained:
            return replace(status, departure=replace(answer, fault=self.undrained))
        return replace(status, role=Role.ATTACHING, ready=False, database="", departure=replace(answer, done=True))

    def run(
        self, pods: Iterable[Object], statuses: dict[str, InstanceStatus | StorageStatus], *, epoch: int, lsn: int
    ) -> int:
        """Advance each simulated upgrade by one step, updating `statuses`, and return the volume's latest epoch.

        `epoch` and `lsn` are the volume's epoch and log position before the step.
        """
        for pod in pods:
            uid = pod["metadata"]["uid"]
            major = read_variable(pod, ENV_ENGINE_VERSION)
            if not isinstance(status := statuses.get(uid), InstanceStatus) or status.role is Role.GATEWAY:
                continue
            if status.role is not Role.UPGRADER:
                if self.version is not None and self.version.major != major:
                    statuses[uid] = replace(status, role=Role.STOPPED, ready=False, data_version=self.version)
            elif status.upgrader and status.upgrader.stage is UpgraderStage.SWITCHING and self.switches:
                assert not any(isinstance(it, InstanceStatus) and it.role is Role.WRITER for it in statuses.values())
                epoch += 2
                self.version = DataVersion(major=major, epoch=epoch, left_lsn=lsn)
                done = replace(status.upgrader, stage=UpgraderStage.DONE)
                statuses[uid] = replace(status, upgrader=done, data_version=self.version)
            else:
                statuses[uid] = replace(status, upgrader=self._prepare(status.upgrader))
        return epoch

    def _prepare(self, status: UpgraderStatus | None) -> UpgraderStatus:
        if status is None:
            self.attempts += 1
            return UpgraderStatus(attempt=str(self.attempts), stage=UpgraderStage.PREPARING, message="rehearsing")
        if status.stage is not UpgraderStage.PREPARING or not self.prepares:
            return status
        stage = UpgraderStage.FAILED if self.obstacles else UpgraderStage.READY
        return replace(status, stage=stage, message="", obstacles=self.obstacles, rehearsed_s=7.5)
