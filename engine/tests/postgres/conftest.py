"""Instances of a real PostgreSQL on a volume in memory."""

from collections.abc import AsyncIterator, Callable, Mapping
from pathlib import Path

import pytest
from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.engine import PostgresEngine
from borealis_engine.engines.postgres.testing import MemoryVolume
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.cache.spill_store import NoSpill, OpenSpill
from borealis_engine.instance.images.starting_image import InitialImage, LaterImage
from borealis_engine.instance.sql_engine.log_sink import LogSink
from borealis_engine.instance.sql_engine.setup import MIB, InstanceSetup, LocalSettings, ServerConfiguration
from borealis_engine.service.host.account import choose_account
from borealis_engine.service.host.testing import allocate_subnet
from borealis_engine.volume.proto.image import Image


@pytest.fixture
def volume(image: Image) -> MemoryVolume:
    return MemoryVolume(image=image.digest, start=image.head.description.log_start, log=image.log)


@pytest.fixture
async def attach(
    folder: Path, binaries: Binaries, image: Image, volume: MemoryVolume
) -> AsyncIterator[Callable[..., Replica]]:
    """Return a function that starts instance number n, in the place of an earlier one. All are stopped at the end."""
    made: list[Replica] = []
    subnet = allocate_subnet()

    def make(
        number: int, *, configuration: ServerConfiguration | None = None, parameters: Mapping[str, str] | None = None,
        server_tls: Path | None = None, later: LaterImage | None = None, has_clients: bool = True,
        logs: LogSink | None = None, open_spill: OpenSpill = NoSpill, **more,
    ) -> Replica:  # fmt: skip
        run = folder / f"run-{number}"
        addresses = (f"{subnet}.{number}",) if has_clients else ()
        place = LocalSettings(
            name=f"instance-{number}", addresses=addresses, port=5432, sockets=str(run), shared_buffers=32 * MIB
        )
        setup = InstanceSetup(
            data=folder / f"data-{number}", run=run, place=place, account=choose_account(), server_tls=server_tls,
            logs=logs, open_spill=open_spill, **more,
        )  # fmt: skip
        setup.prepare()
        replica = Replica(
            PostgresEngine(binaries), setup, later or InitialImage(image), volume, history=volume.history,
            durable=Lsn(volume.durable),
            configuration=configuration or ServerConfiguration(parameters=parameters or {}),
        )  # fmt: skip
        made.append(replica)
        return replica

    yield make
    for each in made:
        await each.stop()
