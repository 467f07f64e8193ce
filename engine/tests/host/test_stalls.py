"""The resource that a container lacks is read from its own cgroup, or stays unknown."""

import os

from borealis_engine.service.host.stalls import find_bottleneck


def test_the_longest_stall_counts_if_it_is_long(tmp_path, monkeypatch):
    def stall(**percents):
        for name, percent in percents.items():
            text = f"some avg10=99.00 avg60={percent:.2f} avg300=0.00 total=1\nfull avg10=0.00 avg60=0.00\n"
            (tmp_path / f"{name}.pressure").write_text(text)
        return find_bottleneck(tmp_path)

    (tmp_path / "memory.current").touch()
    with monkeypatch.context() as patch:
        patch.setattr(os, "getpid", lambda: 1)
        assert [stall(), stall(cpu=5, io=19, memory=0), stall(cpu=30), stall(io=60)] == [None, "", "cpu", "io"]
    assert stall() is None
