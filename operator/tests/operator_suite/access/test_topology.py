"""Each instance knows which instances serve, by the names of their Services."""

from borealis_engine.contract.status import Role


def read_topologies(stage):
    pods = [stage.pod(name) for name in stage.named("Pod") if "-instance-" in name]
    return [stage.world.statuses[pod["metadata"]["uid"]] for pod in pods]


async def test_all_instances_agree_on_the_writer_also_after_a_failover(running):
    writers = set()
    for _ in range(2):
        statuses = read_topologies(running)
        [writer] = [each.topology.instance for each in statuses if each.role is Role.WRITER]
        readers = tuple(sorted(each.topology.instance for each in statuses if each.role is Role.READER))
        assert {(each.topology.writer, each.topology.readers) for each in statuses} == {(writer, readers)}
        assert len(readers) == 2
        assert {writer, *readers} <= set(running.named("Service"))
        writers.add(writer)
        running.world.die(running.writer_pod()["metadata"]["uid"])
        await running.settle()
    assert len(writers) == 2
