"""Condition WritesUnthrottled, and the field that turns back-pressure off."""

from ..stage import Stage, change, told
from ..storage.lost_member import config
from .test_old_evidence import report


async def test_the_condition_follows_the_writer_and_the_field_restarts_nothing(running: Stage) -> None:
    pods = running.named("Pod")
    assert "WritesUnthrottled" not in told(running)  # as with a writer of an earlier release
    for throttled, reason in ((True, "MaterializerBehind"), (False, "Unthrottled")):
        await report(running, running.status["writer"], throttled=throttled)
        assert told(running)["WritesUnthrottled"]["reason"] == reason
    assert {"MaterializerBehind", "WritesUnthrottled"} <= set(running.events())
    assert config(running).back_pressure
    change(running, storage={"backPressure": False})
    await running.settle()
    assert not config(running).back_pressure
    assert (told(running)["WritesUnthrottled"]["reason"], running.named("Pod")) == ("BackPressureOff", pods)
