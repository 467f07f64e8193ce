"""The program that reads the log and runs a private server for `borealis undo` (`contract.tracing`).

It reads the same environment variables as the materializer, and exits when its standard input is closed.
"""

import asyncio
import os
import sys
from contextlib import aclosing
from functools import partial
from typing import Final

import uvloop

from borealis_engine.contract import names
from borealis_engine.contract.engines import EngineProfile
from borealis_engine.contract.jobs import JobFailed
from borealis_engine.contract.tracing import TraceCommand, TraceFrame
from borealis_engine.instance.agent.undo.search.volume import SearchedVolume
from borealis_engine.instance.agent.undo.tracing.branch import PresentBranch
from borealis_engine.instance.agent.undo.tracing.tracer import FrameWriter, Tracer
from borealis_engine.instance.sql_engine.setup import LEAST_BUFFERS, InstanceSetup, LocalSettings
from borealis_engine.main.engines import choose_engine, load_scan, load_traces, open_engine
from borealis_engine.main.environment import Environment
from borealis_engine.main.transaction_search import NICE, list_starts, open_members
from borealis_engine.service.host.account import choose_account
from borealis_engine.service.host.errors import InstanceError
from borealis_engine.service.host.path_aliases import name_socket_folder
from borealis_engine.volume.client.errors import VolumeError
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.client.spill import SpillClient
from borealis_engine.volume.encryption.errors import EncryptionError
from borealis_engine.volume.kms.errors import KmsError

_FAILURES: Final = (VolumeError, InstanceError, EncryptionError, KmsError, ValueError)


def read_setup(environment: Environment, profile: EngineProfile, members: Members, zone: str) -> InstanceSetup:
    """Return the setup of a server that has no clients, and only unix sockets."""
    run = name_socket_folder(environment.folder(names.ENV_RUN_DIR, "give an absolute path for unix sockets"))
    return InstanceSetup(
        data=environment.folder(names.ENV_DATA_DIR, "give the absolute path of a writable directory") / "private",
        run=run,
        place=LocalSettings(
            name="undo", addresses=(), port=profile.port, sockets=str(run), shared_buffers=LEAST_BUFFERS
        ),
        account=choose_account(profile),
        open_spill=lambda lease: SpillClient(members, zone=zone, lease=lease),
    )


async def serve_commands(frames: FrameWriter) -> None:
    """Carry out the commands on the standard input."""
    environment = Environment()
    profile = choose_engine(os.environ)
    members = open_members(environment)
    zone = environment.text(names.ENV_ZONE, "", "")
    setup = read_setup(environment, profile, members, zone)
    setup.prepare()
    tell = partial(frames.write_text, TraceFrame.PROGRESS)
    async with aclosing(SearchedVolume(members, zone)) as volume:
        in_volume, in_backup = await list_starts(environment, members, volume, tell, tell)
        tracer = Tracer(
            PresentBranch.find(volume, in_volume, in_backup, tell),
            open_engine(profile, os.environ),
            setup,
            begin_scan=load_scan(profile),
            traces=load_traces(profile),
            frames=frames,
        )
        async with aclosing(tracer):
            while line := await asyncio.to_thread(sys.stdin.buffer.readline):
                frames.write_text(TraceFrame.DONE, await tracer.carry_out(TraceCommand.from_json(line)))


def main() -> None:
    """Run the tracer at low CPU priority."""
    os.nice(NICE)
    frames = FrameWriter(sys.stdout.buffer)
    try:
        uvloop.run(serve_commands(frames))
    except JobFailed as error:
        frames.write_text(TraceFrame.FAILURE, error.message.render())
    except _FAILURES as error:
        failure = JobFailed(f"the past cannot be read: {error}", code="Unavailable")
        frames.write_text(TraceFrame.FAILURE, failure.message.render())


if __name__ == "__main__":
    main()
