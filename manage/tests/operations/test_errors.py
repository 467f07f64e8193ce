"""Errors of operations are data, which each front end puts into its own words."""

import pytest
from borealis_manage.cli import output
from borealis_manage.errors import InvalidArgument, InvalidState, RequestFailed
from borealis_manage.operations import clusters
from borealis_manage.phrases import Action, Argument


def test_an_error_has_code_reason_field_and_remedy():
    with pytest.raises(InvalidState) as raised:
        clusters.require_running({"metadata": {"name": "shop"}, "spec": {"stopped": True}})
    error = raised.value
    assert (error.code, error.reason, error.field) == ("InvalidState", "Stopped", "spec.stopped")
    assert Action("start", "shop") in error.remedy
    assert output.word(error, "-n a") == "spec.stopped of shop is true: start it first, with `borealis start shop -n a`"


def test_each_front_end_spells_the_references():
    remedy = ("run ", Action("scale", "shop", Argument("readers", "1")))
    error = InvalidArgument("no {reader}", field=Argument("to"), remedy=remedy).add_detail("Unchanged")
    assert output.word(error) == "--to: no {reader}: run `borealis scale shop --readers 1`\nUnchanged"
    assert error.describe(lambda reference: f"<{reference.name}>") == "<to>: no {reader}: run <scale>\nUnchanged"


def test_a_refusal_of_the_api_server_has_its_field():
    error = RequestFailed(400, 'strict decoding error: unknown field "spec.global"')
    assert (error.code, error.status, error.field) == ("RequestFailed", 400, "spec.global")
