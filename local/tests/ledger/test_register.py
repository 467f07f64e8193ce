"""The checker of linearizability finds each kind of anomaly, and accepts every outcome of a race."""

from math import inf

import pytest
from borealis_local.ledger.register import Access, find_anomalies

WRITES = [Access(value=1, began=10, ended=20), Access(value=2, began=30, ended=inf)]


@pytest.mark.parametrize(
    ("values_by_time", "anomalies"),
    [
        pytest.param({0: 0, 12: 0, 15: 1, 25: 1}, [], id="reads beside a write"),
        pytest.param({40: 1, 50: 2}, [], id="a write with an unknown outcome"),
        pytest.param({25: 0}, ["read 0 after 1"], id="an old answer"),
        pytest.param({40: 2, 50: 1}, ["read 1 after 2"], id="a value that disappears"),
        pytest.param({25: 2}, ["read 2 before it was written"], id="a value from nowhere"),
    ],
)
def test_a_read_agrees_with_all_that_has_ended_before_it(values_by_time, anomalies):
    reads = [Access(value=value, began=time, ended=time + 1) for time, value in values_by_time.items()]
    assert list(find_anomalies(WRITES, reads)) == anomalies
