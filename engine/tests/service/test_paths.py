"""A file that cannot be examined does not count as absent."""

import errno
import os
from pathlib import Path

import pytest
from borealis_engine.service.paths import exists, is_dir, is_file, is_symlink

TESTS = (exists, is_dir, is_file, is_symlink)


@pytest.mark.parametrize("name", ["", "file", "link", "dangling", "loop", "absent", "file/below"])
@pytest.mark.parametrize("test", TESTS)
def test_the_answers_are_those_of_pathlib(tmp_path, test, name):
    (tmp_path / "file").touch()
    for link, target in (("link", "file"), ("dangling", "absent"), ("loop", "loop")):
        (tmp_path / link).symlink_to(target)
    assert test(tmp_path / name) is getattr(Path, test.__name__)(tmp_path / name)


@pytest.mark.parametrize("code", [errno.EIO, errno.EACCES])
@pytest.mark.parametrize("test", TESTS)
def test_another_error_is_raised(tmp_path, monkeypatch, test, code):
    def fail(*_, **__):
        raise OSError(code, os.strerror(code))

    with monkeypatch.context() as patch:
        patch.setattr(os, "stat", fail)
        with pytest.raises(OSError, match=os.strerror(code)):
            test(tmp_path)
