"""What `spec.global` means, and the mistakes in it that only the operator can find."""

import pytest
from borealis_engine.contract.mandates import MoveRequest
from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.pods.gateway import parse_global

from .linked import peer


def parse(*, is_new=True, source=None, **fields):
    return parse_global({"global": {"region": "eu", **fields}, "source": source}, is_new=is_new)


def test_a_region_alone_asks_to_be_the_primary() -> None:
    assert parse_global({}, is_new=True) is None
    assert (parse().request, parse().joins, parse().max_rpo_s) == (MoveRequest(primary="eu", term=1), False, 0)
    assert parse(maxRpo="1m30s").max_rpo_s == 90


def test_peers_or_another_primary_make_a_new_cluster_join() -> None:
    assert parse(peers=[peer("us")]).joins
    assert parse(primary="us").joins


def test_loss_is_allowed_in_one_term_only() -> None:
    assert [parse(term=term, allowDataLossInTerm=3).request.allows_loss for term in (2, 3, 4)] == [False, True, False]


@pytest.mark.parametrize("address", ["10.0.0.7:7403", "[fd00::7]:1", "gateway.example.com:65535"])
def test_addresses(address: str) -> None:
    assert parse(peers=[peer("us") | {"address": address}]).peers[0].address == address


WRONG = {
    "itself": ([peer("eu")], "or this one"),
    "one-certificate": ([peer("us"), peer("us") | {"region": "ap"}], "one certificate twice"),
    "no-port": ([peer("us") | {"address": "10.0.0.7"}], "the address of us"),
    "high-port": ([peer("us") | {"address": "10.0.0.7:65536"}], "the address of us"),
    "url": ([peer("us") | {"address": "https://us:7403"}], "the address of us"),
    "half-a-certificate": ([peer("us") | {"certificate": peer("us")["certificate"][:200]}], "the certificate of us"),
}


@pytest.mark.parametrize(("peers", "words"), WRONG.values(), ids=WRONG)
def test_a_wrong_peer_is_named_with_a_remedy(peers, words: str) -> None:
    with pytest.raises(ConfigInvalid, match=rf"^spec\.global\.peers: .*{words}.*; .+"):
        parse(peers=peers)


def test_a_secondary_has_no_source_but_a_restored_primary_may_get_peers() -> None:
    with pytest.raises(ConfigInvalid, match=r"^spec\.source: "):
        parse(peers=[peer("us")], source={"snapshot": "before"})
    assert parse(source={"snapshot": "before"})
    assert parse(peers=[peer("us")], source={"snapshot": "before"}, is_new=False)
