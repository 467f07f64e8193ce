"""What an agent concludes when its own disk, or those of the storage nodes, fill up while it is idle."""

from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from borealis_engine.contract.volume import Generation, Lsn, VolumeConfig
from borealis_engine.instance.agent.attachment import Attachment, InstanceIdentity
from borealis_engine.instance.agent.writer import free_space
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.volume.client.errors import Cause
from borealis_engine.volume.client.members import Members

CONFIG = VolumeConfig(cluster_uid="u", generation=Generation(1), revision=1, sealed=True, members=())
END = 100 << 20


async def test_a_full_disk_renews_the_status_at_the_next_heartbeat(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    setup = InstanceSetup(data=tmp_path, run=tmp_path, place=Mock(), account=None)
    identity = InstanceIdentity(name="i", zone="a", lease=4.0, tls=Mock())
    attachment = Attachment(Mock(), setup, identity, Members(tls=Mock(), identity="i", config=CONFIG), Mock())

    def read_progress(free):
        monkeypatch.setattr(DiskSpace, "of", lambda _: DiskSpace(size=1 << 30, free=free))
        return attachment.progress

    first, second, full = map(read_progress, (900 << 20, 800 << 20, 1 << 20))
    assert first == second != full


@pytest.mark.parametrize(("durable", "causes"), [(END, []), (END - 1, [Cause.NO_SPACE])], ids=["durable", "waiting"])
async def test_only_wal_that_waits_for_space_ends_a_leadership(
    monkeypatch: pytest.MonkeyPatch, durable: int, causes: list[Cause]
) -> None:
    monkeypatch.setattr(free_space, "BEYOND_S", 0.0)
    leadership = Mock(horizon=END // 2, durable=durable)
    writer = Mock(watch_writes=lambda look, _: look(AsyncMock(log_end=END)))
    await free_space.SpaceKeeper(writer, leadership, Lsn(0), AsyncMock()).run()
    assert [call.args[-1] for call in leadership.end.call_args_list] == causes
