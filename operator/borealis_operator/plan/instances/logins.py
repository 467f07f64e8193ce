"""Build the policy that maps token identities to database roles, and report whether every instance enforces it.

Invariants:
- The master user and Borealis's own roles never use token authentication, so no mapping locks them out.
- An unusable mapping is skipped and reported. Its role still rejects passwords, and the other mappings keep working.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from borealis_engine.contract.logins import (
    KEY_ID,
    MAPPINGS_FIELD,
    SECRET_KEY,
    IdentityKind,
    KubernetesIssuer,
    LoginPolicy,
    RoleMapping,
    default_audience,
    reduce_arn,
)
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.versions import Level

from borealis_operator.api.engine import AGENTS
from borealis_operator.api.iam import IamSpec
from borealis_operator.api.live import read_secret
from borealis_operator.plan.compatibility import find_older
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.settings import has_settings, list_reachable
from borealis_operator.render.secrets import server_hosts

LOGINS_READY: Final = "LoginsReady"
SHORTEST_KEY: Final = 20  # characters; each token lets its holder test guesses of the key
_OIDC: Final = (IdentityKind.OIDC_USER, IdentityKind.OIDC_GROUP)


@dataclass(frozen=True, slots=True, kw_only=True)
class LoginPlan:
    """The login policy of one pass, and the problems found in the role mappings."""

    policy: LoginPolicy | None = None  # None: all roles use passwords, with or without TLS
    flaws: tuple[tuple[str, str], ...] = ()  # a reason of the condition, and the problem with its remedy


def plan_logins(facts: Facts) -> LoginPlan:
    """Build the login policy from the usable role mappings, and collect the problems of the others."""
    spec = facts.cluster.spec
    key = facts.cluster.key
    issuer = facts.token_issuer
    if (iam := spec.iam) is None:
        return LoginPlan(policy=LoginPolicy(tls_required=True) if spec.tls.required else None)
    flaws = list[tuple[str, str]]()
    mappings = list[RoleMapping]()
    keys = dict[str, str]()
    for number, mapping in enumerate(iam.mappings, 1):
        if flaw := _find_flaw(facts, iam, mapping, keys):
            flaws.append((flaw[0], f"entry {number}: {flaw[1]}"))
        elif mapping.kind is IdentityKind.ACCESS_KEY:
            key_id, secret = _read_access_key(facts, mapping.name)
            keys[key_id] = secret
            mappings.append(replace(mapping, name=key_id))
        else:
            mappings.append(replace(mapping, name=_complete_name(mapping, key.namespace)))
    if issuer and isinstance(issuer, str):
        remedy = "upgrade the chart, whose ClusterRole may read them; instances keep the keys that they have"
        flaws.append(("KeysUnknown", f"the API server's keys for ServiceAccounts cannot be read ({issuer}); {remedy}"))
    roles = {*iam.unmapped_roles, *(each.role for each in iam.mappings)}
    policy = LoginPolicy(
        tls_required=spec.tls.required,
        token_roles=tuple(sorted(role for role in roles if not _is_reserved(facts, role))),
        mappings=tuple(mappings),
        audience=iam.audience or default_audience(key.namespace, key.name),
        kubernetes=issuer if isinstance(issuer, KubernetesIssuer) else None,
        oidc=iam.oidc if iam.list_names(*_OIDC) else None,
        sts_url=iam.sts_url if iam.list_names(IdentityKind.AWS) else "",
        # A Service's name without its namespace may mean another cluster too
        hosts=(*(host for host in server_hosts(facts.cluster) if "." in host), *iam.hostnames),
        access_keys=keys,
    )
    return LoginPlan(policy=policy, flaws=tuple(flaws))


def _is_reserved(facts: Facts, role: str) -> bool:
    spec = facts.cluster.spec
    return role == spec.master_username or role in AGENTS or role.startswith(spec.engine.reserved_prefix)


def _find_flaw(facts: Facts, iam: IamSpec, mapping: RoleMapping, keys: dict[str, str]) -> tuple[str, str] | None:
    """Return why an IAM role mapping is unusable, or None. `keys` holds the access keys of the preceding mappings."""
    if _is_reserved(facts, mapping.role):
        return "MappingInvalid", f"{mapping.role} is the master user or a role of the system; map a role of your own"
    if mapping.kind in _OIDC and iam.oidc is None:
        return "MappingInvalid", f"{mapping.kind} needs an issuer; set spec.iam.oidc.issuerURL"
    if mapping.kind is not IdentityKind.ACCESS_KEY:
        return None
    key_id, secret = _read_access_key(facts, mapping.name)
    if mapping.name not in facts.user_secrets:
        problem = "does not exist; create it in the namespace of the DBCluster"
    elif not re.fullmatch(r"[-\w]{1,128}", key_id, re.ASCII):
        problem = f"has no usable {KEY_ID}; use letters and digits, without a line break"
    elif not re.fullmatch(rf"[!-~]{{{SHORTEST_KEY},256}}", secret):
        problem = f"has no usable {SECRET_KEY}; use {SHORTEST_KEY} to 256 random characters, without a line break"
    elif keys.get(key_id, secret) != secret:
        problem = f"has the {KEY_ID} of an earlier entry, with another secret key; give each key an id of its own"
    else:
        return None
    return "SecretUnusable", f"Secret {mapping.name!r} with {KEY_ID} and {SECRET_KEY} {problem}"


def _read_access_key(facts: Facts, name: str) -> tuple[str, str]:
    secret = facts.user_secrets.get(name, {})
    return read_secret(secret, KEY_ID), read_secret(secret, SECRET_KEY)


def _complete_name(mapping: RoleMapping, namespace: str) -> str:
    """Return the name of a role mapping's identity in the form that the agent derives from a login token.

    A ServiceAccount is qualified with `namespace` if it has none, and an AWS ARN is normalized.
    """
    if mapping.kind is IdentityKind.SERVICE_ACCOUNT and "/" not in mapping.name:
        return f"{namespace}/{mapping.name}"
    return reduce_arn(mapping.name) if mapping.kind is IdentityKind.AWS else mapping.name


def login_conditions(facts: Facts, plan: LoginPlan, wanted: Settings) -> Iterator[Condition]:
    """Yield the LoginsReady condition, if the cluster has a login policy: whether every instance enforces it."""
    if (policy := plan.policy) is None:
        return
    pods = list_reachable(facts)
    current = [status for pod in pods if has_settings(pod, wanted) and (status := pod.instance_status)]
    faults = {f"{field}: {fault}" for status in current for field, fault in status.login_faults.items() if fault}
    remedy = (
        "has no certificate, so clients that require TLS cannot connect; see condition CertificatesReady, and "
        "delete the pod"
    )
    faults |= {f"{status.name} {remedy}" for status in current if status.ready and not status.tls}
    late = sorted({pod.name for pod in pods} - {s.name for s in current if not s.login_faults})
    if older := find_older(facts.instance_pods, Level.SECURITY):
        problem = "are of an earlier release, which takes no tokens and admits clients without TLS"
        yield _bad("EarlierRelease", [f"{', '.join(older)} {problem}; delete these pods one by one, the writer last"])
    elif wrong := [str(fault) for fault in facts.faults if fault.field.startswith("spec.iam")]:
        yield _bad("MappingInvalid", wrong)
    elif plan.flaws:
        yield _bad(plan.flaws[0][0], [f"{MAPPINGS_FIELD}: {problem}" for _, problem in plan.flaws])
    elif faults:
        yield _bad("CheckFailing", sorted(faults))
    elif late or not pods:
        yield _bad("Pending", [f"not in effect yet on {', '.join(late) or 'any instance'}"])
    else:
        tokens = f"{len(policy.mappings)} mappings are in effect, for the audience {policy.audience}"
        parts = (tokens if policy.audience else "", "all clients need TLS" if policy.tls_required else "")
        yield condition(LOGINS_READY, True, "Ready", "; ".join(filter(None, parts)))


def _bad(reason: str, problems: Sequence[str]) -> Condition:
    return condition(LOGINS_READY, False, reason, "; ".join(problems)[:1024])
