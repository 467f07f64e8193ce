"""Decide where the two endpoints lead: the writer endpoint to one address at most, and never back to an older epoch.

An operator that was frozen and still believes in an old writer finds a higher epoch on the live slice, and leaves the
slice alone.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from borealis_engine.contract.status import Role

from borealis_operator.api.fields import Manifest
from borealis_operator.api.live import read_slice
from borealis_operator.api.names import reader_service, writer_service
from borealis_operator.plan.actions import Action, Create, Replace
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.cut_off import is_cut_off
from borealis_operator.render.endpoints import render_slice


@dataclass(frozen=True, slots=True, kw_only=True)
class Endpoint:
    """Addresses of one endpoint, sorted, and the epoch in which they hold."""

    addresses: tuple[str, ...]
    epoch: int


def heard_epoch(pods: Sequence[Pod]) -> int:
    """Return the highest epoch that any instance reports; a live slice with a higher one is newer than our facts."""
    return max((status.epoch for p in pods if (status := p.instance_status)), default=0)


def decide_writer_endpoint(live: Endpoint | None, writer: Pod | None, pods: Sequence[Pod]) -> Endpoint:
    """Return the writer endpoint.

    A writer that does not answer this operator may still serve its clients. So its address stays until a higher epoch
    appears, or until its pod is known to be gone or in another role.
    """
    before = live or Endpoint(addresses=(), epoch=0)
    status = writer.instance_status if writer else None
    if writer and status and status.epoch >= before.epoch:
        return Endpoint(addresses=(writer.ip,) if status.ready else (), epoch=status.epoch)
    if before.epoch > heard_epoch(pods) > 0:
        return before
    doubtful = {p.ip for p in pods if p.ip and not p.over and p.agent.suspect}
    return Endpoint(addresses=tuple(a for a in before.addresses if a in doubtful), epoch=before.epoch)


def decide_reader_endpoint(
    live: Endpoint | None, writer: Endpoint, pods: Sequence[Pod], *, leaving: Collection[str] = ()
) -> Endpoint:
    """Return the reader endpoint: every ready reader that follows, or where the writer endpoint leads if there is none.

    `leaving` are names of pods that are about to be deleted.
    """
    if live and live.epoch > heard_epoch(pods) > 0:
        return live
    there = [p for p in pods if p.ip and not p.terminating and p.name not in leaving]
    ready = sorted(p.ip for p in there if p.serves(Role.READER) and not is_cut_off(p, pods) and not p.replay_error)
    return Endpoint(addresses=tuple(ready) or writer.addresses, epoch=writer.epoch)


def endpoint_steps(facts: Facts, *, leaving: Collection[str]) -> Iterator[Action]:
    """Write the EndpointSlices that lead elsewhere than they should.

    A slice is made only for the cluster's own Service: it would add the database to any Service of that name.
    """
    names = (writer_service(facts.cluster.name), reader_service(facts.cluster.name))
    live = [_read_endpoint(facts.live("EndpointSlice", name)) for name in names]
    to_writer = decide_writer_endpoint(live[0], facts.writer, facts.instance_pods)
    to_readers = decide_reader_endpoint(live[1], to_writer, facts.instance_pods, leaving=leaving)
    for name, before, after in zip(names, live, (to_writer, to_readers), strict=True):
        if after == before or (before is None and not (after.addresses and facts.live("Service", name))):
            continue
        old = facts.live("EndpointSlice", name)
        manifest = render_slice(facts.cluster, name, after.addresses, after.epoch, live=old)
        yield Replace(manifest=manifest) if old else Create(manifest=manifest)


def _read_endpoint(live: Manifest | None) -> Endpoint | None:
    if live is None:
        return None
    addresses, epoch = read_slice(live)
    return Endpoint(addresses=tuple(sorted(addresses)), epoch=epoch)
