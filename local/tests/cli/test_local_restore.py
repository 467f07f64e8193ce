"""`borealis backup restore` chooses among backups of one name as an instance does, and names its choice."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from borealis_engine.backup.contents import ABOUT
from borealis_engine.testing.backups import FakeBackup
from borealis_local.cli.backup import StoreAccess, _plan_spec
from borealis_local.errors import CommandError


async def test_the_spec_is_that_of_the_backup_that_reaches_the_time(tmp_path: Path) -> None:
    (keys := tmp_path / "keys").mkdir()
    backup, now = FakeBackup(tmp_path), datetime.now(UTC)
    await backup.begin()
    await backup.blob(1, age=3)
    await backup.image(1, age=3)
    await backup.image(2, age=1)
    newer = replace(await backup.contents.about(), uid="newer", master_username="other", major=15, began_at=2.0)
    await backup.contents.store.put(f"shop/newer/{ABOUT}", newer.to_json())
    store = StoreAccess(url=backup.url, secret="", keys=keys, spec={})
    spec = await _plan_spec(store, "shop", now - timedelta(days=2))
    assert (spec["engineVersion"], spec["masterUsername"], spec["source"]["backup"]["uid"]) == ("17", "app", "uid")
    with pytest.raises(CommandError, match=r"the backup does not reach the point\. It has .*--to"):
        await _plan_spec(store, "shop", now - timedelta(days=4))
