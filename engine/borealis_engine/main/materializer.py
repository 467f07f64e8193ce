"""`borealis-materializer`: a standby that makes the volume's images. Its environment is that of `borealis-agent`."""

import math
import os
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.backup.maker import BackupMaker
from borealis_engine.client.members import Members
from borealis_engine.contract import names
from borealis_engine.control.server import Reply
from borealis_engine.main.environment import Environment
from borealis_engine.main.instance_program import ENVIRONMENT, Commands, InstanceConfiguration, InstanceProgram, tune
from borealis_engine.postgres.image_proof import A_PART, EVERYTHING
from borealis_engine.postgres.materializer import Materializer
from borealis_engine.postgres.replay_rate import ENOUGH, ReplayRate

NICE: Final = 5  # a third of the weight of clients' work where processors are short, so that it still keeps up
EXAMPLE: Final = f"""\
{ENVIRONMENT}  {names.ENV_COMPARE_IMAGES}  "true": compare each whole image with the directory; default: parts of some
              {names.ENV_HASTY_IMAGES}  "true": make them as often as if replay were slow; default: as replay is
              {names.ENV_BACKUP}  BackupPlace as JSON: also make a backup there; default: none

ports: {names.CONTROL_PORT} control (mTLS), {names.PROBE_PORT} probes and metrics; none for clients
exit status: 0 after SIGTERM, 1 when a fresh process is needed (start it again), 2 for a wrong environment
"""


def make(configuration: InstanceConfiguration, members: Members, on_change: Callable[[], None]) -> Materializer:
    """Return the materializer that the environment describes."""
    always = Environment().flag(names.ENV_COMPARE_IMAGES, default=False)
    hasty = Environment().flag(names.ENV_HASTY_IMAGES, default=False)
    backup = None
    if configuration.backup is not None:
        place, secret = configuration.backup
        backup = BackupMaker(
            place, secret, members, configuration.site, zone=configuration.identity.zone, on_change=on_change
        )
    return Materializer(
        configuration.site, configuration.identity, members, on_change, configuration.settings,
        scrutiny=EVERYTHING if always else A_PART, rate=ReplayRate(enough=math.inf if hasty else ENOUGH),
        backup=backup,
    )  # fmt: skip


async def refuse(body: bytes) -> Reply:
    """Refuse to become the writer: a materializer never does."""
    return Reply(status=409, body={"error": "this instance makes images and is never promoted"})


def commands(materializer: Materializer) -> Commands:
    """Return the operator's commands, by HTTP method and path."""
    return {("POST", names.PROMOTE): refuse, ("PUT", names.SETTINGS): partial(tune, materializer)}


PROGRAM: Final = InstanceProgram(
    name="borealis-materializer",
    description="Makes the images of a Borealis volume. It takes no arguments but an environment.",
    epilog=EXAMPLE,
    listen=lambda address: (),
    make=make,
    commands=commands,
)


def give_way() -> None:
    """Let clients' work go first where processors are short."""
    os.nice(NICE)
    if os.getsid(0) != os.getpid():
        return  # the session is that of a shell or of tests, whose other processes keep their share
    with suppress(OSError):  # outside containers the kernel may share processors among sessions first (autogroup)
        Path("/proc/self/autogroup").write_text(str(NICE))


def main() -> None:
    """Run the program `borealis-materializer`."""
    give_way()
    PROGRAM.main()


if __name__ == "__main__":
    main()
