"""The JSON of configurations and statuses, which a library derives from their declarations, stays byte for byte."""

import json

import pytest
from borealis_engine.contract.formats import render_value
from borealis_engine.contract.status import BacktrackStage, InstanceStatus, Role
from borealis_engine.contract.volume import VolumeConfig

LEAST = '"clusterUid":"u","generation":1,"revision":0,"sealed":true,"members":[]'
EVERY_FIELD = (
    '{"clusterUid":"u","generation":3,"revision":2,"sealed":true,'
    '"members":[{"id":"a","name":"n","zone":"z","address":""}],'
    '"joining":{"id":"b","name":"o","zone":"z","address":"h:1","replaces":"a"},'
    '"pageNodes":[{"id":"c","name":"p","zone":"z","address":"","diskId":"d","weight":0,"inherits":"e"}],'
    '"pageCopies":6,"pins":[],"backupPins":[{"name":"Snapshot/\\u00fc","lsn":7}],"replayTarget":2.5,'
    '"loans":[{"clone":"c","image":"i"}],"origins":[{"cluster":"source",' + LEAST + "}],"
    '"originBackup":{"url":"s3://b","cluster":"c","borrower":"b","uid":"","secret":"","begun":false},'
    '"copyOnWrite":true}'
)


@pytest.mark.parametrize("text", [EVERY_FIELD, "{" + LEAST + "}"], ids=["every field", "no optional field"])
def test_a_configuration_that_was_stored_is_written_again_as_it_was(text: str) -> None:
    config = VolumeConfig.from_json(text)
    assert config.unknown == ""
    assert config.to_json() == text


def test_a_member_whose_name_is_null_is_not_called_none() -> None:
    with pytest.raises(TypeError, match="text is expected"):
        VolumeConfig.from_json(EVERY_FIELD.replace('"name":"n"', '"name":null'))


def test_the_fields_of_a_status_get_their_declared_types() -> None:
    raw = {"name": "i", "role": "reader", "collations": ["c"], "backtrack": {"uid": "u", "stage": "done"}}
    status = InstanceStatus.from_json(json.dumps(raw))
    assert status.role is Role.READER
    assert status.collations == ("c",)
    assert status.backtrack.stage is BacktrackStage.DONE


@pytest.mark.parametrize("text", ['{"role":"reader"}', '{"name":"i","role":"reader","faults":[1]}', "[]", "null"])
def test_a_status_of_another_shape_is_a_type_error(text: str) -> None:
    with pytest.raises(TypeError):
        InstanceStatus.from_json(text)


def test_a_status_is_rendered_as_its_object_with_unknown_fields_at_any_depth() -> None:
    backtrack = {"uid": "u", "stage": "done", "later": [1]}
    raw = {"name": "\u00fc", "role": "reader", "faults": {"a": "b"}, "backtrack": backtrack, "later": {"x": None}}
    status = InstanceStatus.from_json(json.dumps(raw))
    assert status.to_json() == json.dumps(render_value(status), separators=(",", ":"))
    assert status.to_json().count('"later"') == 2
