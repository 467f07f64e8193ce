"""Test support: promotes a standby to be the writer of an in-memory volume, without an election."""

from borealis_engine.contract.volume import Epoch
from borealis_engine.engines.postgres.log.logwriter import connect_log_writer
from borealis_engine.engines.postgres.server import PostgresServer
from borealis_engine.engines.postgres.testing.memory import MemorySink, MemoryVolume
from borealis_engine.engines.postgres.writer import commit_epoch


async def make_writer(server: PostgresServer, volume: MemoryVolume, epoch: Epoch) -> MemorySink:
    """Begin `epoch` after the last complete record, and promote the server. Its commits are durable immediately."""
    found = server.feed.records.log.find_end(volume.start, bytes(volume.log))
    assert found is not None
    volume.append(bytes(found.padding), durable=False)
    volume.begin(epoch, found.end)
    await server.promotion.replay_to(found.end)
    await server.promotion.end_recovery(epoch, found.end)
    sink = MemorySink(volume)
    mailbox = server.promotion.rules.mailbox if server.promotion.rules else None
    sink.writer = await connect_log_writer(server.sql_address, sink, start=found.end, timeline=epoch, mailbox=mailbox)
    await commit_epoch(server.sql_address, epoch, server.promotion.rules)
    return sink
