"""Pods log in with the token of their ServiceAccount, which Kubernetes has signed, or with the Secret of a role."""

import json
import time
from collections.abc import Iterator
from typing import Any

import pytest
import yaml

from e2e.database import Database
from e2e.images import Images
from e2e.kind import Kind
from e2e.process import ROOT, wait_until
from e2e.report import Scenario
from e2e.user import User
from e2e.volume import fetch_metrics
from e2e.workload import ClientPod, manifest

ACCOUNTS = ("web", "other")
ROLE = "app_web"
REFUSED = f'LDAP authentication failed for user "{ROLE}"'
# Arguments: host, and a token if it is not the pod's own.
LOG_IN = f"""
PGPASSWORD=${{2:-$(cat /token/token)}} psql -Atc "select current_user" \\
  "host=$1 user={ROLE} dbname=postgres sslmode=verify-full sslrootcert=/ca/ca.crt" 2>&1
"""


@pytest.fixture
def pods(cluster: Kind, published: Images, client: ClientPod, quickstart: Database) -> Iterator[list[ClientPod]]:
    """Yield a pod for each of two ServiceAccounts, with a token for the quickstart, which has ROLE."""
    client.ask(quickstart.url(), f"create role {ROLE} login", "select 1")
    for account in ACCOUNTS:
        cluster.kubectl("create", "serviceaccount", account)
        cluster.kubectl("apply", "-f", "-", stdin=json.dumps(_pod(cluster, published.client, account, quickstart)))
    cluster.kubectl("wait", "--for=condition=Ready", "pod", *ACCOUNTS, "--timeout=50s")
    yield [ClientPod(kind=cluster, pod=account) for account in ACCOUNTS]
    quickstart.patch_spec({"enableIAMDatabaseAuthentication": None, "iam": None})
    cluster.kubectl("delete", "pods,serviceaccounts", *ACCOUNTS, "--wait=false")


def test_service_accounts(scenario: Scenario, user: User, quickstart: Database, pods: list[ClientPod]) -> None:
    """A pod logs in by its ServiceAccount, and another is refused; a changed mapping holds within seconds."""
    web, other = pods
    before = quickstart.pod_uids()
    _map(quickstart, web.pod)
    for host in (quickstart.name, f"{quickstart.name}-ro"):
        assert _log_in(web, host) == ROLE
    assert REFUSED in _log_in(other, quickstart.name)
    assert 'logins_refused_total{reason="wrong_role"} 1.0' in fetch_metrics(quickstart, quickstart.status()["writer"])
    assert _log_in(other, quickstart.name, user.run("token", quickstart.name, "--user", ROLE).strip()) == ROLE

    scenario.seconds = _map(quickstart, other.pod)
    assert REFUSED in _log_in(web, quickstart.name)
    assert _log_in(other, quickstart.name) == ROLE
    assert quickstart.pod_uids() == before


def test_declared_roles(scenario: Scenario, cluster: Kind, published: Images, quickstart: Database) -> None:
    """A pod uses the Secret of its DatabaseRole, and cannot enter another tenant's database."""
    _, *declared = yaml.safe_load_all((ROOT / "examples" / "tenants.yaml").read_text())
    for each in declared:
        each["spec"] |= {"clusterName": quickstart.name, "deletionPolicy": "Delete"}
    pod = json.loads(manifest(cluster, published.client, name="shop"))
    start = time.monotonic()
    source = {"secretKeyRef": {"name": "shop-role", "key": "uri"}}
    pod["spec"]["containers"][0].setdefault("env", []).append({"name": "URI", "valueFrom": source})
    cluster.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all([*declared, pod]))
    try:
        cluster.kubectl("wait", "--for=condition=Ready", "databases,databaseroles", "--all", "--timeout=50s")
        scenario.seconds = time.monotonic() - start
        cluster.kubectl("wait", "--for=condition=Ready", "pod/shop", "--timeout=50s")
        shop = ClientPod(kind=cluster, pod="shop")
        assert shop.shell('psql "$URI" -Atqc "create table t (i int)" -c "select count(*) from t"').strip() == "0"
        assert "permission denied" in shop.shell('psql "${URI%/*}/billing" -c "select 1" 2>&1', check=False)
    finally:
        cluster.kubectl("delete", "pod", "shop", "--wait=false")
        cluster.kubectl("delete", "databases,databaseroles", "--all", "--timeout=50s")


def _pod(cluster: Kind, image: str, account: str, database: Database) -> dict[str, Any]:
    pod: dict[str, Any] = json.loads(manifest(cluster, image, name=account))
    token = {
        "path": "token",
        "audience": f"borealis.dev/{database.namespace}/{database.name}",
        "expirationSeconds": 900,
    }
    pod["spec"]["serviceAccountName"] = account
    pod["spec"]["volumes"] = [
        {"name": "token", "projected": {"sources": [{"serviceAccountToken": token}]}},
        {"name": "ca", "secret": {"secretName": f"{database.name}-server-ca"}},
    ]
    pod["spec"]["containers"][0]["volumeMounts"] = [{"name": name, "mountPath": f"/{name}"} for name in ("token", "ca")]
    return pod


def _map(database: Database, account: str) -> float:
    """Let this ServiceAccount alone log in as ROLE. Return the seconds until that is in force."""
    began = time.monotonic()
    mappings = [{"role": ROLE, "serviceAccount": account}]
    database.patch_spec({"enableIAMDatabaseAuthentication": True, "iam": {"roleMappings": mappings}})
    generation = database.raw()["metadata"]["generation"]

    def in_force() -> bool:
        condition = database.condition("LoginsReady")
        return (condition["status"], condition.get("observedGeneration")) == ("True", generation)

    wait_until("LoginsReady", in_force, timeout=60)
    return time.monotonic() - began


def _log_in(pod: ClientPod, host: str, token: str = "") -> str:
    return pod.shell(LOG_IN, host, token, check=False).strip()
