"""The code of a status decides. Only a status of release 0.2.0, which has none, is judged by its words."""

import json

import pytest
from borealis_engine.contract.reasons import read_reason
from borealis_engine.contract.status import StorageStatus


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"message": "pwrite: disk full"}, "DiskFull"),
        ({"message": "pwrite: Input/output error"}, ""),
        ({"message": "no space", "reason": "DiskFull"}, "DiskFull"),
        ({"message": "a peer says: disk full", "reason": ""}, ""),
        ({"reason": "OfALaterRelease"}, "OfALaterRelease"),
    ],
)
def test_the_reason_of_a_status(fields: dict[str, str], expected: str) -> None:
    status = StorageStatus.from_json(json.dumps({"name": "a", "member": "0", "state": "failed", **fields}))
    assert read_reason(status.reason, status.message) == expected
