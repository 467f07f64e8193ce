"""When a writer may cure a problem by discarding its files, and when a resynchronization stops trying."""

from unittest.mock import AsyncMock, Mock

import pytest
from borealis_engine.instance.agent.disk import only_copy
from borealis_engine.instance.agent.travel import resync
from borealis_engine.service.host.errors import DirectoryDamaged
from borealis_engine.volume.client.errors import BlobAbsent, BlobsLost, BlobUnavailable, SpillUnreachable
from borealis_engine.volume.core.messages import Replayed


@pytest.mark.parametrize(
    ("replayed", "has_stopped", "may"),
    [
        pytest.param(Replayed(epoch=3, lsn=100), False, True, id="replayed"),
        pytest.param(Replayed(epoch=3, lsn=99), False, False, id="behind"),
        pytest.param(Replayed(epoch=2, lsn=200), False, False, id="in log that an election has discarded"),
        pytest.param(Replayed(epoch=3, lsn=100), True, False, id="another replica has diverged"),
        pytest.param(Replayed(epoch=3, lsn=200, has_failed=True), False, False, id="replay has failed later"),
        pytest.param(Replayed(), False, True, id="no materializer"),
        pytest.param(None, False, False, id="no answer"),
    ],
)
async def test_a_writer_waits_for_the_commits_before_its_problem(monkeypatch, replayed, has_stopped, may):
    monkeypatch.setattr(only_copy, "ASK_S", 0)
    monkeypatch.setattr(only_copy, "exchange_replayed", AsyncMock(side_effect=[None, replayed]))
    files = only_copy.OnlyCopy()
    assert await files.may_discard("damage"), "as a reader"
    leadership = Mock(epoch=3, durable=100)
    files.note_promotion(leadership, Mock(), may_persist=True)
    if has_stopped:
        files.note_resync_request()
    assert (await files.may_discard("damage"), files.problem) == (False, "damage")
    leadership.durable = 500
    assert await files.may_discard("damage") == may


@pytest.mark.parametrize(
    ("errors", "failure"),
    [
        ([BlobUnavailable("down"), SpillUnreachable("away"), KeyError("a bug"), None], ""),
        ([BlobsLost("first", "aa"), BlobsLost("another", "bb"), None], ""),
        ([BlobsLost("first", "aa"), BlobsLost("again", "aa")], "again"),
        ([BlobAbsent("lost")], "lost"),
        ([DirectoryDamaged("damaged")], "damaged"),
    ],
)
async def test_a_resynchronization_is_repeated_only_while_it_can_succeed(tmp_path, monkeypatch, errors, failure):
    monkeypatch.setattr(resync, "AGAIN_S", 0)
    monkeypatch.setattr(resync, "replace", lambda restored, capture: restored)
    branching = AsyncMock(switch=AsyncMock(side_effect=errors))
    running = resync.Resync(Mock(), Mock(data=tmp_path), Mock(), branching, lambda: None)
    running._describe = AsyncMock(return_value=Mock())
    assert await running._repeat_attempts(Mock(), AsyncMock(), Mock()) == failure
    assert branching.switch.await_count == len(errors)
