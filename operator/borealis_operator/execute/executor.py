"""Execute the actions of a plan in order. All of the operator's writes, including statuses, go through here.

A Kubernetes API failure aborts the pass. An unreachable agent or a failure to post an Event does not. The next pass
plans any remaining work again.
"""

import asyncio
import contextlib
import logging
import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from typing import assert_never

from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import Claim, Turn
from borealis_engine.contract.topology import Topology

from borealis_operator.api.cluster import ClusterReference
from borealis_operator.api.errors import (
    AgentError,
    AlreadyExists,
    Conflict,
    KubeDown,
    KubeError,
    NameTaken,
    NotFound,
    OperatorError,
    StateBroken,
)
from borealis_operator.api.fields import Manifest
from borealis_operator.api.names import INSTANCE, TLS_ROLES, reader_service, tls_name, writer_service
from borealis_operator.api.pods.serverless import ANNOTATION_REFUSED
from borealis_operator.execute.certificates import make_certificates, make_gateway_pair, make_successor
from borealis_operator.kube.port import Kube
from borealis_operator.observe.port import Agents
from borealis_operator.plan import actions as do
from borealis_operator.plan.facts import Pod
from borealis_operator.render.autoscaling import AUTOSCALER
from borealis_operator.render.budgets import BUDGET
from borealis_operator.render.certificates import render_replacement
from borealis_operator.render.endpoints import ENDPOINT_KINDS
from borealis_operator.render.gateway import render_gateway_secret
from borealis_operator.render.objects import render_event
from borealis_operator.render.policies import POLICY
from borealis_operator.render.secrets import render_master

log = logging.getLogger(__name__)
type Ask = (
    do.AskPromotion
    | do.AskResignation
    | do.AskBacktrack
    | do.AskResync
    | do.AskFinalBackup
    | do.AskDeparture
    | do.AskCutover
    | do.AskPause
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Executor:
    """Executes planned actions against the Kubernetes API and the agents."""

    kube: Kube
    agents: Agents

    async def execute(
        self, cluster: ClusterReference, actions: Sequence[do.Action], *, now: float
    ) -> OperatorError | None:
        """Execute one cluster's actions in order. `now` is the timestamp for Events, in seconds since 1970.

        If an action that later ones do not depend on is rejected, execution continues and the first such error is
        returned. Other errors are raised. PodDisruptionBudget errors have the lowest priority: the budgets are written
        first, but the database works without them.
        """
        refusals: list[OperatorError] = []
        of_budgets: list[OperatorError] = []
        for action in actions:
            log_action(cluster, action)
            try:
                await self._do(cluster, action, now)
            except Conflict, KubeDown:
                raise
            except (KubeError, NameTaken) as error:
                if not stands_alone(action):
                    raise
                log.warning(
                    "could not write a Kubernetes object, will retry: %s", error, extra={"cluster": str(cluster.key)}
                )
                (of_budgets if _written_kind(action) == BUDGET else refusals).append(_blame(cluster, action, error))
        return next(iter(refusals + of_budgets), None)

    async def _do(self, cluster: ClusterReference, action: do.Action, now: float) -> None:  # noqa: PLR0912
        match action:
            case do.Create() | do.Apply() | do.Replace() | do.Patch() | do.Delete():
                await self._write(cluster.key.namespace, action)
            case do.MakeCertificates():
                for secret in make_certificates(action, now):
                    await self._put_secret(secret, action.live.get(secret["metadata"]["name"]))
            case do.MakeSuccessor():
                await self._put_secret(make_successor(action, now), action.live)
            case do.MakeGatewayCertificate():
                await self._create(render_gateway_secret(action.cluster, make_gateway_pair(cluster.uid, now)))
            case do.MakeMaster():
                await self._create(render_master(action.cluster, secrets.token_urlsafe(24)))
            case do.Announce():
                await self._announce(cluster, action, now)
            case do.PushVolume() | do.SetClaim() | do.SetDatabase() | do.SetProxySettings():
                await self._ask(action)
            case (
                do.AskPromotion()
                | do.AskResignation()
                | do.AskBacktrack()
                | do.AskResync()
                | do.AskFinalBackup()
                | do.AskDeparture()
                | do.AskCutover()
                | do.AskPause()
            ):
                await self._ask(action)
            case do.Resize():
                await self._resize(cluster.key.namespace, action)
            case do.InOrder():
                for part in action.parts:
                    log_action(cluster, part)
                    await self._do(cluster, part, now)
            case do.SetSettings():
                await asyncio.gather(*(self._set_settings(pod, action.settings) for pod in action.pods))
            case do.SetTopologies():
                await asyncio.gather(*(self._set_topology(pod, topology) for pod, topology in action.topologies))
            case do.SetTurns():
                await asyncio.gather(*(self._set_turn(pod, turn) for pod, turn in action.turns))
            case _:
                assert_never(action)

    async def _write(self, namespace: str, action: do.Create | do.Apply | do.Replace | do.Patch | do.Delete) -> None:
        match action:
            case do.Create():
                await self._create(action.manifest, action.fallback)
            case do.Apply():
                await self.kube.apply(action.manifest)
            case do.Replace():
                await self.kube.replace(action.manifest)
            case do.Patch():
                await self._patch(namespace, action)
            case do.Delete():
                with contextlib.suppress(NotFound):
                    await self.kube.delete(action.kind, namespace, action.name, uid=action.uid)
            case _:
                assert_never(action)

    async def _announce(self, cluster: ClusterReference, action: do.Announce, now: float) -> None:
        """Post an Event on the DBCluster. A failure is logged and does not abort the pass."""
        name = f"{cluster.key.name}.{secrets.token_hex(8)}"
        event = render_event(cluster, name, action.reason, action.message, warning=action.warning, now=now)
        try:
            await self.kube.create(event)
        except KubeError as error:
            log.warning("could not post event %s for cluster %s: %s", action.reason, cluster.key, error)

    async def _create(self, manifest: Manifest, fallback: Manifest | None = None) -> None:
        """Create an object that the cluster lacks. Raise NameTaken if an unrelated object has its name."""
        try:
            await self.kube.create(manifest)
        except AlreadyExists as error:
            raise NameTaken(manifest["kind"], manifest["metadata"]["name"]) from error
        except KubeError as error:
            if fallback and not isinstance(error, Conflict | KubeDown):
                await self._create(fallback)
            raise

    async def _patch(self, namespace: str, action: do.Patch) -> None:
        try:
            await self.kube.patch(action.kind, namespace, action.name, action.body, status=action.status)
        except KubeError as error:
            if action.optional:
                log.info("could not update %s %s/%s: %s", action.kind, namespace, action.name, error)
            elif action.kind == "DBCluster" or not isinstance(error, NotFound):
                raise

    async def _resize(self, namespace: str, action: do.Resize) -> None:
        refused = ""
        try:
            await self.kube.resize(namespace, action.pod, INSTANCE, action.requests)
        except Conflict, KubeDown:
            raise
        except KubeError as error:
            refused = str(error)[:500]
        if refused != action.refused:
            body = {"metadata": {"annotations": {ANNOTATION_REFUSED: refused or None}}}
            await self._patch(namespace, do.Patch(kind="Pod", name=action.pod, body=body, optional=True))

    async def _ask(self, action: Ask | do.PushVolume | do.SetClaim | do.SetDatabase | do.SetProxySettings) -> None:  # noqa: PLR0912
        try:
            match action:
                case do.PushVolume():
                    await self.agents.push_volume(action.pod.uid, action.config)
                case do.SetClaim():
                    claim = Claim(size=action.size, frees_orphans=action.frees_orphans)
                    await self.agents.set_claim(action.pod.uid, claim)
                case do.AskPromotion():
                    await self.agents.promote(action.pod.uid, succeeds=action.succeeds, predecessor=action.predecessor)
                case do.AskResignation():
                    await self.agents.resign(action.pod.uid, action.successor)
                case do.AskBacktrack():
                    await self.agents.backtrack(action.pod.uid, action.request)
                case do.AskResync():
                    await self.agents.resync(action.pod.uid, action.request)
                case do.AskDeparture() | do.AskCutover():
                    await self.agents.change_version(action.pod.uid, action.request)
                case do.AskFinalBackup():
                    await self.agents.finish_backup(action.pod.uid)
                case do.AskPause():
                    await self.agents.pause(action.pod.uid, action.order)
                case do.SetDatabase():
                    await self.agents.set_database(action.pod.uid, action.database)
                case do.SetProxySettings():
                    await self.agents.proxies.set_settings(action.pod.uid, action.settings)
                case _:
                    assert_never(action)
        except AgentError as error:
            log.warning("request %s to pod %s failed: %s", type(action).__name__, action.pod.name, error)

    async def _set_settings(self, pod: Pod, settings: Settings) -> None:
        try:
            await self.agents.set_settings(pod.uid, settings)
        except AgentError as error:
            log.warning("could not send the parameters to pod %s: %s", pod.name, error)

    async def _set_turn(self, pod: Pod, turn: Turn) -> None:
        try:
            await self.agents.set_turn(pod.uid, turn)
        except AgentError as error:
            log.warning("could not send pod %s its rank among the failover candidates: %s", pod.name, error)

    async def _set_topology(self, pod: Pod, topology: Topology) -> None:
        try:
            await self.agents.set_topology(pod.uid, topology)
        except AgentError as error:
            log.warning("could not send the cluster topology to pod %s: %s", pod.name, error)

    async def _put_secret(self, secret: Manifest, live: Manifest | None) -> None:
        await (self.kube.replace(render_replacement(secret, live)) if live else self._create(secret))


def stands_alone(action: do.Action) -> bool:
    """Return whether later actions may still run if the API server rejects this one, such as a pod over quota."""
    match action:
        case do.Create() | do.Apply() | do.Replace():
            return bool(action.manifest["kind"] != "ConfigMap")  # the rest of the pass relies on the volume's ConfigMap
        case do.Delete():
            return action.kind in (AUTOSCALER, POLICY, BUDGET, "Secret", *ENDPOINT_KINDS)
        case do.MakeCertificates():
            needed = (tls_name(action.cluster.name, role) for role in action.roles if role in TLS_ROLES)
            return all(name in action.live for name in needed)  # no pod starts without these Secrets
        case do.MakeSuccessor() | do.MakeGatewayCertificate() | do.MakeMaster() | do.InOrder():
            return True
        case do.Patch():
            return action.kind != "DBCluster"
        case _:
            return False


def _written_kind(action: do.Action) -> str:
    """Return the kind of the manifest that an action writes; empty if it has none."""
    return str(action.manifest["kind"]) if isinstance(action, do.Create | do.Apply | do.Replace) else ""


def _blame(cluster: ClusterReference, action: do.Action, error: OperatorError) -> OperatorError:
    """Return the error to report for a Kubernetes write that the API server rejected.

    The error becomes StateBroken, which makes the cluster not ready, if applications cannot connect without the object:
    the writer's Service, or the writer's or readers' EndpointSlice. A failure to write a custom endpoint or an
    instance's Service is reported as an ordinary error.
    """
    if not isinstance(action, do.Create | do.Replace):
        return error
    kind = action.manifest["kind"]
    name = action.manifest["metadata"]["name"]
    if kind in ENDPOINT_KINDS and name not in (writer_service(cluster.key.name), reader_service(cluster.key.name)):
        taken = f"{kind} {name!r} exists already and is not this cluster's; remove or rename it"
        return KubeError(f"endpoint {name} is not kept: {taken if isinstance(error, NameTaken) else error}")
    if isinstance(error, NameTaken | NotFound):
        return error
    if (kind, name) == ("Service", writer_service(cluster.key.name)):
        return StateBroken(f"endpoint {name} has no Service: {error}")
    if kind != "EndpointSlice":
        return error
    return StateBroken(
        f"endpoint {name} does not lead to the right pods; let the operator write its "
        f"EndpointSlice (on OpenShift that takes create on endpointslices/restricted): {error}"
    )


def log_action(cluster: ClusterReference, action: do.Action) -> None:
    """Log an action. Routine status updates and configuration pushes are logged only at debug level."""
    extra = {"cluster": str(cluster.key), "epoch": cluster.epoch}
    match action:
        case do.Create() | do.Apply() | do.Replace():
            name = action.manifest["metadata"]["name"]
            verb = {do.Create: "creating", do.Apply: "applying", do.Replace: "replacing"}[type(action)]
            log.info("%s %s %s", verb, action.manifest["kind"], name, extra=extra)
        case do.Delete():
            log.info("deleting %s %s", action.kind, action.name, extra=extra)
        case do.Announce():
            log.info("%s: %s", action.reason, action.message, extra=extra)
        case (
            do.AskPromotion()
            | do.AskResignation()
            | do.AskBacktrack()
            | do.AskResync()
            | do.AskDeparture()
            | do.AskCutover()
            | do.AskFinalBackup()
            | do.SetDatabase()
        ):
            log.info(
                "sending request %s to pod %s",
                type(action).__name__,
                action.pod.name,
                extra={**extra, "node": action.pod.name},
            )
        case do.Patch(kind="Snapshot"):
            log.info(
                "updating the status of Snapshot %s (phase: %s)",
                action.name,
                action.body["status"].get("status", "unchanged"),
                extra=extra,
            )
        case do.MakeCertificates():
            log.info("issuing TLS certificates for these components: %s", ", ".join(action.roles), extra=extra)
        case do.MakeSuccessor():
            log.info("creating a new certificate authority", extra=extra)
        case do.SetSettings():
            log.info("sending the parameters to pods %s", ", ".join(pod.name for pod in action.pods), extra=extra)
        case _:
            log.debug("executing action %s", type(action).__name__, extra=extra)
