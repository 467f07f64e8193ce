"""`borealis-upgrader`: changes the major version of a volume. Its environment is that of `borealis-agent`."""

import os
from collections.abc import Callable
from functools import partial
from typing import Final

from borealis_engine.contract import names
from borealis_engine.contract.upgrade import CutoverRequest, UpgraderTask
from borealis_engine.instance.agent.upgrade.upgrader import Upgrader
from borealis_engine.main.engines import open_upgrade
from borealis_engine.main.environment import ConfigInvalid, Environment
from borealis_engine.main.instance_program import ENVIRONMENT, Commands, InstanceConfiguration, InstanceProgram
from borealis_engine.service.host.errors import PlaceUnusable
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.transport.control_server import Reply

EXAMPLE: Final = f"""\
{ENVIRONMENT}  {names.ENV_UPGRADER_TASK}  what it is to do, UpgraderTask as JSON
  {names.ENV_OLD_PG_BIN}  directory of the programs to upgrade from; default: found like those of {names.ENV_PG_BIN}
  {names.ENV_OLD_MYSQL_BIN}  the same for MySQL; default: found like those of {names.ENV_MYSQL_BIN}

ports: {names.CONTROL_PORT} control (mTLS), {names.PROBE_PORT} probes and metrics; none for clients
exit status: 0 after SIGTERM, 1 when a fresh process is needed (start it again), 2 for a wrong environment
"""


def make(configuration: InstanceConfiguration, members: Members, on_change: Callable[[], None]) -> Upgrader:
    """Create the `Upgrader` from the pod's environment. Raise PlaceUnusable if that names no upgrade to perform."""
    try:
        task = Environment().optional(names.ENV_UPGRADER_TASK, UpgraderTask.from_json, "give an UpgraderTask as JSON")
    except ConfigInvalid as error:
        raise PlaceUnusable(str(error)) from error
    if task is None:
        raise PlaceUnusable(f"{names.ENV_UPGRADER_TASK} is not set: give an UpgraderTask as JSON")
    engine = configuration.engine
    setup = configuration.setup
    opening = partial(open_upgrade, task, setup, os.environ)
    return Upgrader(task, engine, opening, setup, configuration.identity, members, on_change)


async def cut_over(upgrader: Upgrader, body: bytes) -> Reply:
    """Handle the operator's request to become the volume's leader and switch the volume to the new major version."""
    try:
        return Reply(status=202 if upgrader.want_cutover(CutoverRequest.from_json(body)) else 409)
    except (TypeError, ValueError) as error:
        return Reply(status=400, body={"error": str(error)})


def commands(upgrader: Upgrader) -> Commands:
    """Return the handlers of the operator's commands, by HTTP method and path."""
    return {("POST", names.CUTOVER): partial(cut_over, upgrader)}


PROGRAM: Final = InstanceProgram(
    name="borealis-upgrader",
    description="Changes the major version of a Borealis volume. It is configured only by environment variables.",
    epilog=EXAMPLE,
    listen=lambda address: (),
    make=make,
    commands=commands,
)


def main() -> None:
    """Run the program `borealis-upgrader`."""
    PROGRAM.main()


if __name__ == "__main__":
    main()
