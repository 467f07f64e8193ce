"""Checks the volume's safety invariants from outside, using disks, written WAL, announced durable LSNs and feeds.

The oracle never asks the state machines; it reads their effects and the disks. A violation names the rule.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Protocol

from borealis_engine.contract.volume import MemberId, VolumeConfig
from borealis_engine.testing.simulator.model import wal
from borealis_engine.testing.simulator.model.history_oracle import HistoryOracle
from borealis_engine.testing.simulator.model.key_oracle import KeyOracle
from borealis_engine.testing.simulator.model.retention_oracle import RetentionOracle
from borealis_engine.testing.simulator.model.violation import require
from borealis_engine.volume.core.history import backtracks
from borealis_engine.volume.core.journal import DurableState
from borealis_engine.volume.core.messages import History


class JudgedDisk(Protocol):
    """The interface through which the invariant checker (the oracle) reads a simulated disk."""

    name: str
    state: DurableState
    log: bytearray
    config: VolumeConfig | None
    forgetful: bool  # whether it has lost data that it had reported as durable
    images_known: dict[str, bool]  # by name; whether each is complete

    def written(self, start: int, upto: int) -> bytes:
        """Return a range of the log as it was originally written, ignoring any corruption that was injected since."""


class JudgedAgent(Protocol):
    """The interface through which the invariant checker (the oracle) reads a simulated instance."""

    owner: str
    leading: bool

    @property
    def lease_until(self) -> float:
        """The simulation time at which the agent's lease expires."""


class Oracle:
    """Checks a simulated volume's safety invariants against a reference copy of all acknowledged log.

    `truth` is that copy. It holds complete records from the log's first LSN (`wal.BASE`) on.
    """

    def __init__(self, keys: KeyOracle) -> None:
        self.keys = keys  # shared with the oracles of clones
        self.disks: dict[MemberId, JudgedDisk] = {}
        self.agents: Sequence[JudgedAgent] = ()
        self._configs: dict[int, VolumeConfig] = {}  # all configurations that were ever in force, by generation
        self._left = 0  # no generation below this one may acknowledge anything
        self._established = 0  # newest epoch with an established leader
        self._begun: dict[int, int] = {}  # generation in which each epoch was won
        self.replaced = 0  # number of members replaced so far
        self.truth = bytearray()
        self.retention = RetentionOracle(self.truth, lambda: self.disks)
        self.history = HistoryOracle()
        self.image = ""
        self.elections = 0
        self.logged = 0  # the latest epoch that has durable log
        self.truncations = 0
        self.fed = 0
        self._owners: dict[int, str] = {}  # by epoch
        self._written: dict[int, tuple[int, bytearray]] = {}  # epoch: (start, bytes)
        self._images: dict[str, bytes] = {}
        self._histories: dict[int, History] = {}
        self._backtracks: History = ()  # that the newest established leader has found
        self._highest: dict[str, tuple[int, int]] = {}  # highest (epoch, D) that each leader announced

    @property
    def end(self) -> int:
        """The end of the acknowledged log."""
        return wal.BASE + len(self.truth)

    # --- the membership ---------------------------------------------------------------------------------------------

    def configured(self, config: VolumeConfig) -> None:
        """Check a new configuration: completing a replacement must preserve acknowledged log and promises."""
        self.retention.configured(config)
        before = self._configs.get(config.generation - 1)
        self._configs[config.generation] = config
        if before is None or before.joining is None or before.joining.member.id not in _ids(config)[0]:
            return
        joiner = before.joining.member.id
        generation = before.generation
        self._left = generation
        self.replaced += 1
        adopted = "a joint configuration is left when four old members have adopted it"
        self._four(_ids(before)[0], lambda _, d: d.config is not None and d.config.generation >= generation, adopted)
        whole = "what was acknowledged is on four of the new six"
        holders = _ids(before if len(before.members) == 1 else config)[0]  # each quorum of two has the first member
        self._four(holders, lambda _, disk: self._holds_truth(disk), whole)
        self.retention.check("a member was replaced", joiner)
        older = max((epoch for epoch, won in self._begun.items() if won < generation), default=0)
        promised = self.disks[joiner].state.promised
        require(promised >= older, "a joiner has promised what its elders have", joiner, promised, older)

    def _holds_truth(self, disk: JudgedDisk) -> bool:
        """Return whether a disk holds all acknowledged log from its own start LSN on. True if none exists yet."""
        if not self.truth:
            return True
        start = disk.state.start
        return start > 0 and disk.written(start, self.end) == self.truth[start - wal.BASE :]

    def _counts(self, config: VolumeConfig, id: MemberId, disk: JudgedDisk) -> bool:
        """Return whether a member counts towards a quorum.

        A joining member counts only once it has stored the epoch-start entry of the newest epoch.
        """
        return config.joining is None or config.joining.member.id != id or disk.state.epoch >= self._established > 0

    def _quorum(
        self, config: VolumeConfig, holds: Callable[[MemberId, JudgedDisk], bool], rule: str, *details: object
    ) -> None:
        for six in _ids(config):
            self._four(six, holds, rule, *details)

    def _four(
        self, six: set[MemberId], holds: Callable[[MemberId, JudgedDisk], bool], rule: str, *details: object
    ) -> None:
        have = [id[-2:] for id, disk in self.disks.items() if id in six and (disk.forgetful or holds(id, disk))]
        require(2 * len(have) > len(six), rule, *details, have)

    # --- the actions of leaders -----------------------------------------------------------------------------------

    def image_made(self, image: str, log: bytes) -> None:
        """Record an initial page image (image 0) and the log that it contains."""
        self._images[image] = log

    def began(self, owner: str, epoch: int, history: History, config: VolumeConfig) -> None:
        """Check that a candidate which starts to lead an epoch was elected by a quorum of the members."""
        known = self._configs.get(config.generation)
        same = known is not None and _ids(known) == _ids(config)
        require(same, "only who knows the membership is elected", owner, config.generation)
        require(self._owners.setdefault(epoch, owner) == owner, "an epoch has one owner", epoch, owner)
        if epoch in self._histories:
            require(self._histories[epoch] == history, "an epoch has one start", epoch, history)
            return
        self._quorum(
            config,
            lambda id, disk: disk.state.promised >= epoch and self._counts(config, id, disk),
            "four durable promises elect",
            epoch,
        )
        self.history.began(history)
        self._begun[epoch] = config.generation
        self._histories[epoch] = history
        if len(history) == 2:  # the log of epoch 1 reaches the nodes inside image 0
            self.keys.crypt(history[:1], wal.BASE, self._images[history[0].image])
        self._written[epoch] = (history[-1].start, bytearray())
        self._pad(history)

    def _pad(self, history: History) -> None:
        """Pad the reference copy of the previous epoch's log with zeros, up to the start of the newest epoch.

        A newly elected leader adds the same padding if the log ends with a WAL segment switch.
        """
        if len(history) > 2:
            start, log = self._written[history[-2].epoch]
            log += bytes(max(0, history[-1].start - start - len(log)))

    def wrote(self, epoch: int, lsn: int, data: bytes) -> None:
        """Record WAL that the leader's simulated PostgreSQL wrote."""
        start, log = self._written[epoch]
        require(lsn == start + len(log), "WAL is contiguous", lsn)
        log += data

    def content(self, history: History, start: int, upto: int) -> bytes:
        """Return what the leaders of the epochs in `history` wrote in [start, upto)."""
        history = self.history.complete(history)
        out = b""
        for i, entry in enumerate(history):
            end = history[i + 1].start if i + 1 < len(history) else upto
            low = max(start, entry.start)
            high = min(upto, end)
            if low < high:
                base, log = (wal.BASE, self._images[entry.image]) if i == 0 else self._written[entry.epoch]
                out += log[low - base : high - base]
        return out

    # --- what becomes durable ---------------------------------------------------------------------------------------

    def elected(self, epoch: int, history: History, end: int, *, now: float) -> None:
        """Check a newly established leader: no other instance may still be serving under a lease."""
        serving = [a.owner for a in self.agents if a.leading and a.lease_until > now]
        require(not serving, "one lease at a time", epoch, serving)
        self.elections += 1
        self._established = max(self._established, epoch)
        self.image = self.image or history[0].image
        require(history[0].image == self.image, "a volume has one image", history[0].image, self.image)
        if epoch == max(self._histories):
            require(end >= self.end, "a new leadership starts above all that was acknowledged", end, self.end)
            found = backtracks(self.history.complete(history))
            require(found[: len(self._backtracks)] == self._backtracks, "a backtrack that has happened stays", found)
            self._backtracks = found
        begun = tuple(self._histories[entry.epoch][-1] for entry in history[1:])
        require(history[1:] == begun, "an epoch is a backtrack in every history, or in none", history)

    def durable(self, owner: str, epoch: int, lsn: int, config: VolumeConfig) -> None:
        """Check a durable LSN that a leader reports: four disks must hold the log below it.

        The complete records below that LSN are then added to the reference copy of the acknowledged log.
        """
        require(self._highest.get(owner, (0, 0)) < (epoch, lsn), "D is monotone at its writer", owner, epoch, lsn)
        self._highest[owner] = (epoch, lsn)
        history = self._histories[epoch]
        self.logged = max([self.logged, *(entry.epoch for entry in history if entry.start < lsn)])
        start = self.end
        if lsn <= start:
            self._same(history, max(history[-1].start, wal.BASE), lsn)
            return
        grown = self.content(history, start, lsn)
        require(len(grown) == lsn - start, "D covers only what was written", epoch, lsn)
        require(config.generation >= self._left, "a generation that was left acknowledges nothing", config.generation)
        self._quorum(
            config,
            lambda id, disk: disk.state.start > 0 and disk.written(start, lsn) == grown,
            "D is on four disks",
            (epoch, start, lsn),
        )
        whole = [end for end in wal.ends(start, grown) if end <= lsn]
        if whole:
            self.truth += grown[: whole[-1] - start]

    def _same(self, history: History, start: int, upto: int) -> None:
        mine = self.content(history, start, upto)
        truth = bytes(self.truth[start - wal.BASE : upto - wal.BASE])
        require(mine == truth, "acknowledged bytes never change", start, upto)

    def truncating(self, name: str, before: DurableState, log: bytes, keep: int) -> None:
        """Check a disk's truncation of its log to `keep` bytes: no acknowledged byte may be removed."""
        if keep < len(log):
            self.truncations += 1
            truth = self.truth[before.start - wal.BASE :]
            cut = log[keep : min(len(truth), keep + wal.TELLING)]
            if len(cut) == wal.TELLING and log[:keep] == truth[:keep]:
                require(cut != truth[keep : keep + len(cut)], "acknowledged bytes are never cut", name, keep)

    # --- what readers see -------------------------------------------------------------------------------------------

    def replayed(self, name: str, start: int, data: bytes) -> None:
        """Check that all records that a reader replays were acknowledged."""
        self.fed += len(data)
        truth = self.truth[start - wal.BASE : start - wal.BASE + len(data)]
        require(data == truth, "readers see only what was acknowledged", name, start, len(data))

    # --- in the end ---------------------------------------------------------------------------------------------------

    def check_final_state(self, disks: Iterable[JudgedDisk]) -> None:
        """Check after recovery that every disk holds the acknowledged log, and matches its own epoch history."""
        for disk in disks:
            state = disk.state
            require(state.history[0].image == self.image, "one image on all disks", disk.name)
            require(self._holds_truth(disk), "the truth is everywhere", disk.name, state.flush)
            wanted = self.content(state.held, state.start, state.flush)
            require(bytes(disk.log) == wanted, "a log is what its owners wrote", disk.name)
            self.keys.check_readable(disk.name, state.held, state.start, wanted)


def _ids(config: VolumeConfig) -> list[set[MemberId]]:
    """Return the sets of members that each need a quorum: one, or the old and the new set during a replacement.

    This deliberately does not use the quorum code that is being tested.
    """
    old = {member.id for member in config.members}
    joining = config.joining
    return [old] if joining is None or len(old) == 1 else [old, {*old, joining.member.id} - {joining.replaces}]
