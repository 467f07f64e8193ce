"""How soon after one comparison of MySQL's definitions DDL causes the next."""

import pytest
from borealis_engine.engines.mysql.log.comparison import choose_rest


@pytest.mark.parametrize(("duration_s", "rest_s"), [(0.1, 10), (0.5, 25), (4, 60), (100, 500)])
def test_only_a_very_long_comparison_delays_the_next_by_more_than_a_minute(duration_s, rest_s):
    assert choose_rest(duration_s) == rest_s
