"""Decide the addresses of the endpoints. The writer endpoint has at most one, and its epoch never decreases.

An operator that was frozen and has a stale view of the writer finds a higher epoch on the live EndpointSlice, and
leaves the slice unchanged.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from borealis_engine.contract.status import Role

from borealis_operator.api.fields import Object
from borealis_operator.api.live import read_slice
from borealis_operator.api.names import custom_service, reader_service, writer_service
from borealis_operator.api.services import ANY, CustomEndpoint
from borealis_operator.plan.access.reader_lag import find_lagging
from borealis_operator.plan.actions import Action, Create, Replace
from borealis_operator.plan.ensure import holds
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.cut_off import is_cut_off
from borealis_operator.render.endpoints import render_slice, render_target


@dataclass(frozen=True, slots=True, kw_only=True)
class Endpoint:
    """The sorted pod addresses behind a Service, and the writer epoch (leadership term) for which they were chosen."""

    addresses: tuple[str, ...]
    epoch: int


def heard_epoch(pods: Sequence[Pod]) -> int:
    """Return the highest writer epoch (leadership term) that any instance reports.

    An EndpointSlice that is annotated with a higher epoch was written from newer information than this operator has.
    """
    return max((status.epoch for p in pods if (status := p.instance_status)), default=0)


def decide_writer_endpoint(live: Endpoint | None, writer: Pod | None, pods: Sequence[Pod]) -> Endpoint:
    """Decide the pod address to which the writer's Service points.

    A writer that the operator cannot reach may still serve its clients. Its address therefore stays until a writer with
    a higher epoch appears, or until its pod is known to be gone or in another role. The address also stays while the
    old writer holds new connections for its successor, because a Service without an address refuses connections.
    """
    before = live or Endpoint(addresses=(), epoch=0)
    status = writer.instance_status if writer else None
    if writer and status and status.epoch >= before.epoch:
        return Endpoint(addresses=(writer.ip,) if status.ready else (), epoch=status.epoch)
    if before.epoch > heard_epoch(pods) > 0:
        return before
    kept = {p.ip for p in pods if p.ip and not p.over and (p.agent.suspect or _holds_clients(p))}
    return Endpoint(addresses=tuple(a for a in before.addresses if a in kept), epoch=before.epoch)


def _holds_clients(pod: Pod) -> bool:
    return pod.instance_status is not None and pod.instance_status.holds_clients


def decide_reader_endpoint(
    live: Endpoint | None,
    writer: Endpoint,
    pods: Sequence[Pod],
    *,
    leaving: Collection[str] = (),
    lagging: Collection[str] = (),
) -> Endpoint:
    """Return the reader endpoint: all ready, replicating readers, or the writer if there are none.

    `leaving` names the pods that are about to be deleted. `lagging` readers are used only as a last resort.
    """
    if live and live.epoch > heard_epoch(pods) > 0:
        return live
    readers = _find_readers(pods, leaving)
    current = tuple(p.ip for p in readers if p.name not in lagging)
    return Endpoint(addresses=current or writer.addresses or tuple(p.ip for p in readers), epoch=writer.epoch)


def decide_custom_endpoint(
    live: Endpoint | None, writer: Endpoint, pods: Sequence[Pod], asked: CustomEndpoint, *, leaving: Collection[str]
) -> Endpoint:
    """Return the addresses for the user-defined endpoint `asked`: the serving instances that it selects.

    Replication lag is ignored, and other instances are never substituted. `live` is the endpoint's current state, and
    `leaving` names the pods that are about to be deleted.
    """
    if live and live.epoch > heard_epoch(pods) > 0:
        return live
    writing = [p for p in pods if asked.type == ANY and p.ip in writer.addresses and not p.over]
    members = {p.ip for p in (*_find_readers(pods, leaving), *writing) if asked.admits(p.instance)}
    return Endpoint(addresses=tuple(sorted(members)), epoch=writer.epoch)


def _find_readers(pods: Sequence[Pod], leaving: Collection[str]) -> list[Pod]:
    """Return the readers that may receive connections, sorted by address."""
    there = sorted((p for p in pods if p.ip and not p.terminating and p.name not in leaving), key=lambda p: p.ip)
    return [
        p
        for p in there
        if _is_resuming(p) or (p.serves(Role.READER) and not is_cut_off(p, pods) and not p.replay_error)
    ]


def _is_resuming(pod: Pod) -> bool:
    """Return whether the pod is a paused or resuming serverless reader, which holds new connections."""
    serverless = pod.instance_status.serverless if pod.instance_status else None
    return serverless is not None and serverless.state.holds_clients and serverless.writer is None


def endpoint_steps(facts: Facts, *, leaving: Collection[str]) -> Iterator[Action]:
    """Update the EndpointSlices that have outdated addresses, starting with the writer's."""
    cluster = facts.cluster
    pods = facts.instance_pods
    lagging = [each.pod for each in find_lagging(facts)]
    name = writer_service(cluster.name)
    writer = decide_writer_endpoint(_read_endpoint(facts, name), facts.writer, pods)
    yield from _write_slice(facts, name, writer)
    name = reader_service(cluster.name)
    readers = decide_reader_endpoint(_read_endpoint(facts, name), writer, pods, leaving=leaving, lagging=lagging)
    yield from _write_slice(facts, name, readers)
    for asked in cluster.spec.custom_endpoints:
        name = custom_service(cluster.name, asked.name)
        members = decide_custom_endpoint(_read_endpoint(facts, name), writer, pods, asked, leaving=leaving)
        yield from _write_slice(facts, name, members, like=writer.addresses)


def is_in_writer_endpoint(facts: Facts, pod: Pod) -> bool:
    """Return whether the writer's EndpointSlice, as this pass has read it, has the pod's address."""
    live = _read_endpoint(facts, writer_service(facts.cluster.name))
    return live is not None and pod.ip in live.addresses


def _write_slice(facts: Facts, name: str, wanted: Endpoint, *, like: Sequence[str] = ()) -> Iterator[Action]:
    """Create or update the EndpointSlice of Service `name`, so that it lists the addresses in `wanted`.

    A new slice gets the IP family of those addresses or, if there are none, of the addresses in `like`. A slice is
    created only if the cluster owns the Service. Otherwise it would route an unrelated Service of the same name to the
    database.
    """
    live = facts.live("EndpointSlice", name)
    pod_ip = next(iter((*wanted.addresses, *like)), "")
    targets = [_render_target(facts, address) for address in wanted.addresses]
    is_current = wanted == _read_endpoint(facts, name) and holds((live or {}).get("endpoints"), targets)
    if not is_current and (live or (pod_ip and facts.live("Service", name))):
        manifest = render_slice(facts.cluster, name, targets, wanted.epoch, live=live, pod_ip=pod_ip)
        yield Replace(manifest=manifest) if live else Create(manifest=manifest)


def _render_target(facts: Facts, address: str) -> Object:
    there = (pod for pod in facts.instance_pods if pod.ip == address and not pod.over)
    if (pod := max(there, key=lambda pod: pod.created, default=None)) is None:
        return render_target(address, None, "")
    zone = next((node.zone for node in facts.nodes if node.name == pod.node), "")
    return render_target(address, facts.live("Pod", pod.name), zone)


def _read_endpoint(facts: Facts, name: str) -> Endpoint | None:
    if (live := facts.live("EndpointSlice", name)) is None:
        return None
    addresses, epoch = read_slice(live)
    return Endpoint(addresses=tuple(sorted(addresses)), epoch=epoch)
