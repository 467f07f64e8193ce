"""An instance without its native libraries is named in a condition."""

import json

from borealis_engine.contract.status import InstanceStatus, Role

from ..stage import Stage, told
from .test_old_evidence import report


async def test_the_condition_names_pod_library_and_remedy(stage: Stage) -> None:
    stage.declare({"readers": 0})
    await stage.settle()
    name = await report(stage, "instance", missing_libraries=("libborealis-postgres.so",))
    condition = told(stage)["TasksRunning"]
    assert (condition["status"], condition["reason"]) == ("False", "LibrariesMissing")
    assert condition["message"].startswith(f"{name} runs without libborealis-postgres.so; ")
    assert "use this release's engine image" in condition["message"]
    assert "LibrariesMissing" in stage.events()

    await report(stage, "instance", faults={"the work": "has ended"})
    assert told(stage)["TasksRunning"]["reason"] == "TaskFailed"
    assert condition["message"] in told(stage)["TasksRunning"]["message"]

    await report(stage, "instance", faults={}, missing_libraries=())
    assert told(stage)["TasksRunning"]["status"] == "True"


def test_a_release_that_does_not_report_its_libraries_lacks_none() -> None:
    reported = json.loads(InstanceStatus(name="i", role=Role.WRITER, missing_libraries=("a.so",)).to_json())
    del reported["missing_libraries"]
    assert InstanceStatus.from_json(json.dumps(reported)).missing_libraries == ()
