"""Documents in MySQL's binary JSON compare by value."""

import pytest
from borealis_engine.engines.mysql.formats.json_values import normalize_json

EQUAL = {
    "a gap": (
        "00 0100 1400 1200 0100 050100 00000000000000 61 62",
        "00 0100 0c00 0b00 0100 050100 61",
    ),
    "a small and a large array": ("02 0100 0b00 070700 ffffffff", "03 01000000 0d000000 07ffffffff"),
    "integers of two sizes": ("05 0700", "0a 0700000000000000"),
    "a decimal and a double": ("0f f6 04 0201 8105", "0b 000000000000f83f"),
    "a negative decimal": ("0f f6 08 0c02 7efffffffdcd", "0b 0000400165cdcdc1"),
    "null": ("", "04 00"),
    "a long string": ("02 0100 8900 0c0700 8001" + "61" * 128, "02 0100 8a00 0c0800 00 8001" + "61" * 128),
}


def normalize(text):
    return normalize_json(bytes.fromhex(text))


@pytest.mark.parametrize(("one", "other"), EQUAL.values(), ids=EQUAL)
def test_equal_documents_have_one_value(one, other):
    assert normalize(one) == normalize(other)


def test_other_documents_have_other_values():
    assert len({normalize(one) for one, _ in EQUAL.values()}) == len(EQUAL)
