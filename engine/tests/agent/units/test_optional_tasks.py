"""A new writer's nonessential tasks make way for the logins of its clients."""

import time

from borealis_engine.instance.agent.writer import optional_tasks


async def test_a_task_starts_after_the_logins_without_counting_as_suspended(monkeypatch):
    async def work():
        started.append(time.monotonic())

    monkeypatch.setattr(optional_tasks, "LOGINS_S", 0.1)
    started = []
    optional = optional_tasks.OptionalTasks()
    promoted = time.monotonic()
    optional.yield_to_logins()
    assert not optional.is_suspended
    await optional.defer(work())
    assert started[0] - promoted > 0.09
