"""The fixtures of the command."""

from unittest.mock import AsyncMock

import pytest

from tests.command import borealis, served

__all__ = ["borealis", "served"]


@pytest.fixture
def images_of_16(monkeypatch):
    """Let the images of a FakeBackup, which have no manifests, be of the version before an upgrade."""
    monkeypatch.setattr("borealis_manage.operations.backups.read_major", AsyncMock(return_value="16"))
