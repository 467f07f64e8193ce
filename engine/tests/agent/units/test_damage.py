"""Which messages name damaged pages, and when an instance replaces its directory for them."""

from pathlib import Path

import pytest
from borealis_engine.engines.postgres.damage import find_invalid_pages
from borealis_engine.instance.agent.disk import damage
from borealis_engine.instance.agent.disk.damage import DamagedContent, Replacements, find_blocker, identify
from borealis_engine.instance.sql_engine.damage import DamagedPage, Harm
from borealis_engine.volume.proto.pages import PAGE

PAGE_7 = DamagedPage(path="base/5/16384", offset=7 * PAGE, size=PAGE)
NOW = 1e9


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("ERROR:  XX001: invalid page in block 7 of relation base/5/16384", [("base/5/16384", 7, Harm.LOGGED)]),
        ('FATAL:  XX001: invalid page in block 131073 of relation "global/1260"', [("global/1260.1", 1, Harm.LOGGED)]),
        (
            'ERROR:  XX001: 2 invalid pages among blocks 3..4 of relation "base/5/9"',
            [("base/5/9", 3, Harm.LOGGED), ("base/5/9", 4, Harm.LOGGED)],
        ),
        (
            "WARNING:  XX001: invalid page in block 0 of relation base/5/9_vm; zeroing out page",
            [("base/5/9_vm", 0, Harm.NONE)],
        ),
        ("ERROR:  XX001: invalid page in block 0 of relation base/5/t3_9", []),
        ("ERROR:  XX001: invalid page in block 0 of relation ../../etc/passwd", []),
        ("\tERROR:  XX001: invalid page in block 0 of relation base/5/9", []),
    ],
)
def test_messages_of_postgresql(line: str, expected: list[tuple[str, int, Harm]], tmp_path: Path) -> None:
    found = find_invalid_pages(f"LOG:  00000: other\n{line}\n", tmp_path)
    assert [(page.path, page.offset // PAGE, page.harm) for page in found] == expected


def test_the_pause_between_replacements_doubles_and_is_forgotten() -> None:
    record = Replacements()
    assert not find_blocker({PAGE_7: DamagedContent(checksum=1)}, record, NOW)
    record = record.add([identify(PAGE_7, DamagedContent(checksum=1))], NOW)
    assert find_blocker({PAGE_7: DamagedContent(checksum=2)}, record, NOW + 59) == damage.RECURRING
    assert not find_blocker({PAGE_7: DamagedContent(checksum=2)}, record, NOW + 60)
    record = record.add([identify(PAGE_7, DamagedContent(checksum=2))], NOW + 60)
    assert find_blocker({PAGE_7: DamagedContent(checksum=3)}, record, NOW + 179) == damage.RECURRING
    assert record.add([], NOW + 3 * damage.LONGEST_PAUSE_S).count == 1


def test_the_same_damage_never_causes_a_second_replacement() -> None:
    record = Replacements.from_json(Replacements().add([identify(PAGE_7, DamagedContent(checksum=1))], NOW).to_json())
    assert find_blocker({PAGE_7: DamagedContent(checksum=1)}, record, 2 * NOW) == damage.OF_VOLUME


def test_damage_in_the_image_causes_no_replacement() -> None:
    assert find_blocker({PAGE_7: DamagedContent(checksum=1, is_in_image=True)}, Replacements(), NOW) == damage.OF_VOLUME
