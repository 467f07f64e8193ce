"""Paths with signs that mean something in a configuration file, a connection string, a list or LD_PRELOAD."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from borealis_engine.contract.volume import Epoch
from borealis_engine.engines.postgres import writer_rules
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.engine import PostgresEngine
from borealis_engine.engines.postgres.preload import LIBRARY
from borealis_engine.engines.postgres.settings import render_identities
from borealis_engine.engines.postgres.testing import MemoryVolume
from borealis_engine.engines.postgres.testing.writer import make_writer
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.cache.fetching.missing_pages import is_available
from borealis_engine.instance.images.starting_image import InitialImage
from borealis_engine.instance.sql_engine.setup import MIB, InstanceSetup, LocalSettings
from borealis_engine.service.host.account import choose_account
from borealis_engine.service.host.errors import PlaceUnusable
from borealis_engine.service.host.path_aliases import name_socket_folder
from borealis_engine.service.host.shared_lease import SharedLease
from borealis_engine.volume.proto.image import Image

from .images.test_images import ignore, run
from .log.test_reader_readiness import until

NAMES = {
    "quoted": "my 'a' \"b\" \\ %p $x #=:ü ",
    "with a comma": "a,b \udcff",
    "too long for a socket": "long " * 30,
}


def make_setup(place: Path) -> InstanceSetup:
    sockets = name_socket_folder(place / "run")
    local = LocalSettings(name="i", addresses=(), port=5432, sockets=str(sockets), shared_buffers=32 * MIB)
    return InstanceSetup(data=place / "data", run=sockets, place=local, account=choose_account())


@pytest.mark.postgres
@pytest.mark.parametrize("name", NAMES.values(), ids=NAMES.keys())
@pytest.mark.sampled
async def test_an_instance_receives_log_loads_its_library_and_writes_wherever_it_lies(
    folder: Path, binaries: Binaries, image: Image, volume: MemoryVolume, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    (folder / name).mkdir()
    setup = make_setup(folder / name)
    setup.prepare()
    replica = Replica(
        PostgresEngine(binaries), setup, InitialImage(image), volume, history=volume.history, durable=volume.durable
    )
    lease = SharedLease(setup.run)
    if is_available():
        monkeypatch.setattr(writer_rules, "LIBRARY", Path(shutil.copy(LIBRARY, folder / name)))
    try:
        await replica.start(ignore, environment=lease.environment if is_available() else {})
        await until(lambda: replica.server.feed.timeline > 0)
        assert lease.heeded is is_available()
        await make_writer(replica.server, volume, Epoch(2))
        assert await run(replica, "create table t as select 1", "table t") == [(1,)]
    finally:
        await replica.stop()


def test_a_line_break_in_the_data_directory_is_refused(folder: Path) -> None:
    with pytest.raises(PlaceUnusable, match=r"BOREALIS_DATA_DIR.*line break"):
        replace(make_setup(folder), data=folder / "a\nb").prepare()


def test_the_name_of_a_user_stays_one_field() -> None:
    assert render_identities('a "b"') == 'agent "a ""b""" borealis_admin\nagent "a ""b""" borealis_monitor\n'
