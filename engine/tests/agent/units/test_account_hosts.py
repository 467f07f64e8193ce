"""A connection counts towards the limit of the account that MySQL has chosen for it."""

import pytest
from borealis_engine.engines.mysql.statistics.accounts import choose_host

MATCHING = ["10.1.2.3", "10.1.0.0/16", "10.0.0.0/8", "10.1.2.0/255.255.255.0", "10.1.2._", "10.%", "%", ""]
OTHERS = ["localhost", "10.1.2.30", "10.2.0.0/16", "10.1.2.3/8", "11.%", "::1"]


@pytest.mark.parametrize("first", range(len(MATCHING)))
def test_the_most_specific_matching_host_applies(first):
    assert choose_host([*OTHERS, *reversed(MATCHING[first:])], "10.1.2.3") == MATCHING[first]


def test_the_session_of_a_dropped_account_has_no_host():
    assert choose_host(OTHERS, "10.1.2.3") is None
