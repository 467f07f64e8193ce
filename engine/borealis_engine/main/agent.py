"""`borealis-agent`: runs one database instance, as PID 1 of an instance pod. Its environment configures it."""

import json
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final

from borealis_engine.contract import names
from borealis_engine.contract.engines import DEFAULT_ENGINE, ENGINES
from borealis_engine.contract.formats import parse_value
from borealis_engine.contract.serverless import PAUSE, UNIT_BYTES, PauseOrder
from borealis_engine.contract.status import BacktrackRequest, DatabaseSpec, PromotionRequest, ResyncRequest, Turn
from borealis_engine.contract.switchover import HOST_PATTERNS, PREPARE, PreparationResult, ResignationRequest
from borealis_engine.contract.topology import Topology
from borealis_engine.contract.upgrade import DepartureRequest
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.agent.instance import Instance
from borealis_engine.instance.agent.serverless.auto_pause import AutoPause
from borealis_engine.instance.sql_engine.setup import choose_buffers, listen_addresses
from borealis_engine.main.instance_program import ENVIRONMENT, Commands, InstanceConfiguration, InstanceProgram, tune
from borealis_engine.service.host.errors import InstanceError, SpecInvalid
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.transport.control_server import Reply

EXAMPLE: Final = f"""\
{ENVIRONMENT}
ports: {DEFAULT_ENGINE.port} clients, {names.CONTROL_PORT} control (mTLS), {names.PROBE_PORT} probes and metrics
exit status: 0 after SIGTERM, 1 when a fresh process is needed (start it again), 2 for a wrong environment

example:
  {names.ENV_CLUSTER}=demo {names.ENV_CLUSTER_UID}=5d4c {names.ENV_ZONE}=zone-a \\
  {names.ENV_VOLUME}="$(cat volume.json)" {names.ENV_DATA_DIR}=/var/lib/borealis {names.ENV_RUN_DIR}=/run/borealis \\
  {names.ENV_TLS_DIR}=/etc/borealis/tls {names.ENV_POD_NAME}=demo-instance-0-x7k2p {names.ENV_POD_IP}=10.0.0.9 \\
  borealis-agent
"""


def make(configuration: InstanceConfiguration, members: Members, on_change: Callable[[], None]) -> Instance:
    """Create the agent's `Instance`, which runs the database server, from the pod's environment variables."""
    setup = configuration.setup
    bounds = configuration.capacity
    addresses = setup.place.addresses
    if bounds is not None:  # the server's single address is a placeholder for the socket that passes it connections
        buffers = choose_buffers(int(bounds.least * UNIT_BYTES)) if bounds.least else setup.place.shared_buffers
        setup = replace(setup, place=replace(setup.place, addresses=addresses[:1], shared_buffers=buffers))
    instance = Instance(
        configuration.engine,
        setup,
        configuration.identity,
        members,
        on_change,
        configuration.settings,
        configuration.open_origin,
    )
    if bounds is not None:
        instance.auto_pause = AutoPause(
            instance,
            setup,
            addresses,
            bounds,
            on_change,
            client_speaks_first=ENGINES[configuration.engine.name].client_speaks_first,
        )
    return instance


async def pause(instance: Instance, body: bytes) -> Reply:
    """Handle the request to pause or resume an instance of a serverless cluster."""
    try:
        accepted = instance.auto_pause and instance.auto_pause.obey(PauseOrder.from_json(body))
        return Reply(status=202 if accepted else 409)
    except (TypeError, ValueError) as error:
        return Reply(status=400, body={"error": str(error)})


async def prepare_switchover(instance: Instance, body: bytes) -> Reply:
    """Handle the request that the writer prepare a switchover."""
    result = PreparationResult(prepared=await instance.preparation.run())
    return Reply(status=200, body=json.loads(result.to_json()))


async def resign(instance: Instance, body: bytes) -> Reply:
    """Handle the request to resign as the writer, or to withdraw from an election."""
    try:
        request = ResignationRequest.from_json(body or b"{}")
    except (TypeError, ValueError) as error:
        return Reply(status=400, body={"error": str(error)})
    instance.want_resignation(request.successor)
    return Reply(status=202)


async def list_host_patterns(instance: Instance, body: bytes) -> Reply:
    """Handle the request for the host patterns of all database accounts (the `host` of MySQL's `user@host`).

    After a switchover, the previous writer checks the patterns before it forwards its clients to this instance.
    """
    if instance.writing is None:
        return Reply(status=409, body={"error": "not the writer"})
    try:
        return Reply(status=200, body={"patterns": await instance.writing.writer.list_host_patterns()})
    except InstanceError as error:
        return Reply(status=503, body={"error": str(error)})


async def depart(instance: Instance, body: bytes) -> Reply:
    """Handle the request that the writer resign, so that the pod that runs a major upgrade can lead the volume."""
    try:
        return Reply(status=202 if instance.departure.request(DepartureRequest.from_json(body)) else 409)
    except (TypeError, ValueError) as error:
        return Reply(status=400, body={"error": str(error)})


async def set_turn(instance: Instance, body: bytes) -> Reply:
    """Handle the request that sets whether and when a reader may start a failover without the operator.

    An operator of release 0.4.0 does not know `endpoint_moved`. Because the status has that field, it sends the turn in
    each pass outside a failover, after it has written the endpoints. So its request is itself the confirmation.
    """
    succession = instance.succession
    try:
        fields = {"endpoint_moved": succession.endpoint.former_epoch, **json.loads(body)}
        succession.set_turn(parse_value(Turn, fields))
    except (TypeError, ValueError) as error:
        return Reply(status=400, body={"error": str(error)})
    return Reply(status=200)


async def set_topology(instance: Instance, body: bytes) -> Reply:
    """Handle the request that updates the list of the cluster's instances."""
    attachment = instance.attachment
    try:
        topology = Topology.from_json(body)
        await attachment.tuning.set_topology(
            topology, lambda: attachment.replica.server if attachment.replica else None
        )
    except (TypeError, ValueError) as error:
        return Reply(status=400, body={"error": str(error)})
    except InstanceError as error:
        return Reply(status=503, body={"error": str(error)})
    return Reply(status=200)


def commands(instance: Instance) -> Commands:
    """Return the handlers of the operator's commands to an instance, by HTTP method and path.

    HTTP statuses: 200 done, 202 accepted but not done yet, 400 malformed, 409 not possible in the current role, 503
    the database server failed.
    """

    async def promote(body: bytes) -> Reply:
        try:
            request = PromotionRequest.from_json(body or b"{}")
            succeeds = int(request.succeeds)
        except (AttributeError, TypeError, ValueError) as error:
            return Reply(status=400, body={"error": str(error)})
        return Reply(status=202 if instance.want_promotion(Epoch(succeeds), request.predecessor) else 409)

    async def backtrack(body: bytes) -> Reply:
        try:
            return Reply(status=202 if instance.want_backtrack(BacktrackRequest.from_json(body)) else 409)
        except (AttributeError, TypeError, ValueError) as error:
            return Reply(status=400, body={"error": str(error)})

    async def resync(body: bytes) -> Reply:
        try:
            return Reply(status=202 if instance.want_resync(Lsn(int(ResyncRequest.from_json(body).lsn))) else 409)
        except (AttributeError, TypeError, ValueError) as error:
            return Reply(status=400, body={"error": str(error)})

    async def database(body: bytes) -> Reply:
        try:
            done = await instance.apply(DatabaseSpec.from_json(body))
        except (SpecInvalid, TypeError, ValueError) as error:
            return Reply(status=400, body={"error": str(error)})
        except InstanceError as error:
            return Reply(status=503, body={"error": str(error)})
        return Reply(status=200) if done else Reply(status=409, body={"error": "not the writer, or commits wait"})

    return {
        ("GET", HOST_PATTERNS): partial(list_host_patterns, instance),
        ("POST", names.PROMOTE): promote,
        ("POST", PREPARE): partial(prepare_switchover, instance),
        ("POST", names.RESIGN): partial(resign, instance),
        ("POST", names.BACKTRACK): backtrack,
        ("POST", names.RESYNC): resync,
        ("POST", names.DEPART): partial(depart, instance),
        ("PUT", PAUSE): partial(pause, instance),
        ("PUT", names.DATABASE): database,
        ("PUT", names.SETTINGS): partial(tune, instance),
        ("PUT", names.TOPOLOGY): partial(set_topology, instance),
        ("PUT", names.TURN): partial(set_turn, instance),
    }


PROGRAM: Final = InstanceProgram(
    name="borealis-agent",
    description="Runs one database instance of a Borealis cluster. It is configured only by environment variables.",
    epilog=EXAMPLE,
    listen=listen_addresses,
    make=make,
    commands=commands,
)


def main() -> None:
    """Run the program `borealis-agent`."""
    PROGRAM.main()


if __name__ == "__main__":
    main()
