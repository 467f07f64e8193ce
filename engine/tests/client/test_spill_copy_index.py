"""The record of a lease's copies: what each storage node is told about them."""

import pytest
from borealis_engine.volume.client.spilling.copy_index import CopyIndex, CopyRole
from borealis_engine.volume.core.messages import RenewSpill


@pytest.fixture
def index():
    index = CopyIndex("lease", lambda id: None)
    index.sizes["blob"] = 10
    index.add_copy("blob", "first", CopyRole.NEEDED)
    index.add_copy("blob", "second", CopyRole.SPARE)
    return index


def make_undependable(index, blob, id):
    index.hosts[id].is_dependable = False
    index.review(blob)


@pytest.mark.parametrize("fault", [CopyIndex.lose_copy, CopyIndex.distrust_copy, make_undependable])
def test_the_last_sound_copy_ceases_to_be_spare(index, fault):
    fault(index, "blob", "first")
    assert index.take_renewal("second", ()) == RenewSpill(lease="lease", needed=("blob",))
    assert index.unchecked == {"blob"}


def test_a_release_waits_while_the_same_blob_is_uploaded_again(index):
    index.release("blob")
    assert index.take_renewal("first", {"blob"}).released == ()
    index.sizes["blob"] = 10
    index.add_copy("blob", "first", CopyRole.NEEDED)
    assert [index.take_renewal(id, ()).released for id in ("first", "second")] == [(), ("blob",)]


def test_a_copy_that_arrives_after_the_release_is_released_too(index):
    index.release("blob")
    index.add_copy("blob", "third", CopyRole.SPARE)
    assert (index.take_renewal("third", ()).released, index.list_copies("blob")) == (("blob",), {})


@pytest.mark.parametrize(
    "text", ["", "[]", '{"lease": "lease"}', '{"lease": "lease", "sizes": {"a": "b"}, "copies": {}}']
)
def test_a_malformed_record_is_refused(text):
    with pytest.raises(ValueError, match="not a record of spilled pages"):
        CopyIndex("lease", lambda id: None).load(text)
