"""A new MySQL database gets its time zones only from files that MySQL can read."""

import struct

from borealis_engine.engines.mysql.time_zones import SAMPLE, find_time_zones


def write_zones(folder, transitions):
    (folder / SAMPLE).parent.mkdir(parents=True)
    (folder / SAMPLE).write_bytes(struct.pack(">5s15x6I", b"TZif2", 0, 0, 0, transitions, 1, 1))
    return str(folder)


def test_slim_files_are_passed_over(tmp_path):
    slim = write_zones(tmp_path / "slim", 0)
    fat = write_zones(tmp_path / "fat", 236)
    assert find_time_zones([str(tmp_path / "absent"), slim, fat]) == tmp_path / "fat"
    assert find_time_zones([slim]) is None


def test_this_machine_has_such_files():
    assert find_time_zones() is not None
