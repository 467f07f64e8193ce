"""Decide, once per reconciliation, the settings of the PgBouncer proxy and what to do with each of its pods."""

import hashlib
from dataclasses import dataclass, field

from borealis_engine.contract.proxy import ProxySettings

from borealis_operator.api.fields import section
from borealis_operator.api.names import instance_service, proxy_service, proxy_settings_name
from borealis_operator.api.pods.proxy import read_proxy_settings
from borealis_operator.plan.access.proxy.roster import Roster, plan_roster
from borealis_operator.plan.access.tls.assessment import TlsAssessment
from borealis_operator.plan.access.tls.server_secret import has_root
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.assessment import InstancesAssessment
from borealis_operator.render.secrets import service_host


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyAssessment:
    """The proxy's desired settings and pods in one pass. The defaults describe a cluster without a proxy."""

    facts: Facts
    password: str = field(default="", repr=False)  # in force; empty until the Secret has one
    settings: ProxySettings | None = None  # None until the cluster has an authority
    roster: Roster = field(default_factory=Roster)

    @property
    def host(self) -> str:
        """The host name of the proxy's Service; empty unless this cluster owns that Service.

        Publishing the name of an unrelated Service would make clients send their passwords to it.
        """
        cluster = self.facts.cluster
        service = proxy_service(self.facts.cluster.name)
        published = cluster.spec.proxy.enabled and self.facts.live("Service", service)
        return service_host(cluster, service) if published else ""


def assess_proxy(instances: InstancesAssessment, tls: TlsAssessment) -> ProxyAssessment:
    """Compute the proxy's desired settings, and the plan for its pods."""
    facts = instances.facts
    policy = instances.logins.policy
    spec = facts.cluster.spec.proxy
    if not spec.enabled:
        return ProxyAssessment(facts=facts)
    live = read_proxy_settings(facts.live("Secret", proxy_settings_name(facts.cluster.name)) or {})
    password = live.password if live else ""
    settings = ProxySettings(
        password=password or hashlib.sha256(f"proxy password/{facts.entropy}".encode()).hexdigest(),
        instances=_list_addresses(facts),
        peers=tuple(sorted(pod.ip for pod in facts.proxies if pod.ip and not pod.over)),
        authorities=tls.published,
        system_roots=tls.users_leaf is not None and not has_root(tls.users_leaf),
        tls_required=facts.cluster.spec.tls.required,
        token_roles=policy.token_roles if policy else (),
        pool_size=spec.pool_size,
        max_clients=spec.max_clients,
        borrow_timeout_s=spec.borrow_timeout_s,
        may_pause=bool((serverless := facts.cluster.spec.serverless) and serverless.pause_after_s),
    )
    roster = plan_roster(facts, heard=instances.storage.heard)
    return ProxyAssessment(facts=facts, password=password, settings=settings if tls.published else None, roster=roster)


def _list_addresses(facts: Facts) -> dict[str, str]:
    """Map each instance pod's IP to its Service's cluster IP, so that the proxy can find the writer.

    Terminating pods are included, because a writer keeps serving for a while after its pod is deleted.
    """
    found = dict[str, str]()
    for pod in sorted(facts.instance_pods, key=lambda pod: pod.name):
        if pod.ip and not pod.over:
            service = facts.live("Service", instance_service(facts.cluster.name, pod.instance)) or {}
            found[pod.ip] = section(service, "spec").get("clusterIP") or ""
    return found
