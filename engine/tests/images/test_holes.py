"""An instance finds out whether the file system of its disk frees evicted pages."""

import errno

from borealis_engine.instance.agent.monitoring.cache_report import CacheReport
from borealis_engine.service.host import holes


def probe(folder):
    report = CacheReport(folder, lambda: 0)
    report.probe_disk()
    assert list(folder.iterdir()) == []
    return report.status.unfit


def test_the_file_system_of_the_tests_is_fit(tmp_path):
    assert probe(tmp_path) == ""


def test_a_refused_hole_and_one_that_frees_nothing_are_reported(tmp_path, monkeypatch):
    def refuse(descriptor, offset, size):
        raise OSError(errno.EOPNOTSUPP, "Operation not supported")

    monkeypatch.setattr(holes, "punch_hole", refuse)
    assert "cannot punch holes (Operation not supported)" in probe(tmp_path)
    monkeypatch.setattr(holes, "punch_hole", lambda descriptor, offset, size: None)
    assert "does not free a hole" in probe(tmp_path)
