"""Random records for a journal, and a model of the bytes that they should leave."""

import random
from dataclasses import dataclass, field, replace

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.volume.core.journal import (
    EMPTY,
    Committed,
    DurableState,
    Entered,
    Logged,
    Promised,
    Record,
    Resigned,
    Trimmed,
    apply,
)
from borealis_engine.volume.core.messages import EpochStart, History

START = Lsn(16 << 20)


@dataclass(slots=True)
class Model:
    """The expected contents of the disk: the state, and the log from `state.start` on."""

    state: DurableState = EMPTY
    log: bytes = b""
    images: int = field(default=0)

    def after(self, records: list[Record]) -> Model:
        """Return the model with the records added."""
        model = replace(self)
        for record in records:
            if isinstance(record, Entered):
                same = model.state.history[:1] == record.history[:1] and not record.anew
                model.log = model.log[: max(0, record.end - model.state.start)] if same else b""
            if isinstance(record, Trimmed):
                model.log = model.log[record.floor - model.state.start :]
            if isinstance(record, Logged):
                model.log += record.data
            model.state = apply(model.state, record)
        return model


def random_batch(state: DurableState, chance: random.Random, *, floors: bool = False) -> list[Record]:
    """Return a few records that fit `state`. Most of them are log. With `floors` some give up log."""
    records: list[Record] = []
    for _ in range(chance.randint(1, 4)):
        give_up = floors and state.history and chance.random() < 0.1
        record = _given_up(state, chance) if give_up else _record(state, chance)
        records.append(record)
        state = apply(state, record)
    return records


def _record(state: DurableState, chance: random.Random) -> Record:
    kinds = ["promise", "resign", "enter"] + ["commit"] * 2 + ["log"] * 8
    kind = chance.choice(kinds) if state.history else "enter"
    if kind == "promise":
        return Promised(epoch=Epoch(state.promised + chance.randint(1, 3)), owner=f"owner-{chance.randint(0, 99)}")
    if kind == "resign":
        return Resigned(epoch=state.promised)
    if kind == "commit":
        low = max(state.committed, state.start)
        return Committed(epoch=state.epoch, lsn=Lsn(chance.randint(low, state.flush)))
    if kind == "log":
        return Logged(lsn=state.flush, data=chance.randbytes(chance.choice([1, 30, 700, 3000])))
    return _entered(state, chance)


def _given_up(state: DurableState, chance: random.Random) -> Record:
    if chance.random() < 0.8:
        return Trimmed(floor=Lsn(chance.randint(state.start, state.flush)))
    end = Lsn(state.flush + chance.randint(1, 5000))  # a log is only given up for one that begins after its end
    begun = EpochStart(epoch=Epoch(state.history[-1].epoch + 1), start=end)
    return Entered(history=(*state.history, begun), end=end, anew=True)


def _entered(state: DurableState, chance: random.Random) -> Entered:
    if not state.history or (state.committed == 0 and chance.random() < 0.3):
        image = f"{chance.getrandbits(256):064x}"
        return Entered(history=(EpochStart(epoch=Epoch(1), start=START, image=image),), end=START)
    end = Lsn(chance.randint(max(state.committed, state.start), state.flush))
    kept: History = tuple(r for i, r in enumerate(state.history) if i == 0 or r.start < end)
    return Entered(history=(*kept, EpochStart(epoch=Epoch(state.history[-1].epoch + 1), start=end)), end=end)
