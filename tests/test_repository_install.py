"""What the chart installs: the admission policy as its file has it, two operators of which a drain leaves one."""

import json
import shutil
import subprocess
from typing import Any

import pytest
from borealis_operator.api.catalogue import ENV_CLUSTER_DOMAIN, ENV_OPENSHIFT
from borealis_operator.api.pods.classes import ENV_INSTANCE_CLASSES, parse_classes
from borealis_operator.render.mesh import EXCLUSIONS, render_mesh_annotations

from tests.repository import ROOT, load_yaml

CHART = ROOT / "helm" / "borealis"
POLICY = CHART / "policies" / "deletion-protection.yaml"
POLICIES = {"ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"}
pytestmark = pytest.mark.skipif(not shutil.which("helm"), reason="helm is not installed")


def helm(*values: str, version: str = "1.34.0") -> subprocess.CompletedProcess[str]:
    words = [word for value in values for word in ("--set", value)]
    command = ["helm", "template", "borealis", str(CHART), "--kube-version", version, *words]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)


def rendered(*values: str) -> dict[str, Any]:
    """Return what the chart renders, by kind; of several documents of a kind the last one."""
    done = helm(*values)
    assert done.returncode == 0, done.stderr
    return {d["kind"]: d for d in load_yaml(done.stdout)}


def environment(deployment: dict[str, Any]) -> dict[str, str]:
    """Return the plain variables of the operator's container."""
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    return {e["name"]: e["value"] for e in container["env"] if "value" in e}


def test_the_policy_is_what_its_file_says() -> None:
    wanted = {d["kind"]: d for d in load_yaml(POLICY.read_text())}
    found = rendered()
    assert set(wanted) == POLICIES
    assert {kind: found[kind] for kind in wanted} == wanted
    assert (
        wanted["ValidatingAdmissionPolicyBinding"]["spec"]["policyName"]
        == (wanted["ValidatingAdmissionPolicy"]["metadata"]["name"])
    )


def test_the_policy_can_be_left_out() -> None:
    assert not POLICIES & set(rendered("deletionProtectionPolicy.enabled=false"))


def test_a_kubernetes_without_policies_is_told_what_to_set() -> None:
    done = helm(version="1.29.0")
    assert done.returncode != 0
    assert "deletionProtectionPolicy.enabled=false" in done.stderr
    assert helm("deletionProtectionPolicy.enabled=false", version="1.29.0").returncode == 0


def test_a_drain_leaves_one_of_two_operators() -> None:
    found = rendered()
    assert found["Deployment"]["spec"]["replicas"] == 2
    assert found["PodDisruptionBudget"]["spec"]["minAvailable"] == 1
    labels = found["Deployment"]["spec"]["template"]["metadata"]["labels"].items()
    assert found["PodDisruptionBudget"]["spec"]["selector"]["matchLabels"].items() <= labels


@pytest.mark.parametrize("value", ["operator.replicas=1", "operator.podDisruptionBudget.enabled=false"])
def test_no_budget_stands_in_the_way_of_a_drain_where_it_helps_nobody(value: str) -> None:
    assert "PodDisruptionBudget" not in rendered(value)


def test_on_openshift_no_user_is_named() -> None:
    usual = rendered()["Deployment"]
    there = rendered("openshift=true")["Deployment"]
    assert usual["spec"]["template"]["spec"]["securityContext"]["runAsUser"] == 10001
    assert set(there["spec"]["template"]["spec"]["securityContext"]) == {"runAsNonRoot", "seccompProfile"}
    assert (environment(usual).get(ENV_OPENSHIFT), environment(there)[ENV_OPENSHIFT]) == (None, "true")


def test_the_operator_bypasses_a_service_mesh_as_the_pods_of_clusters_do() -> None:
    key = EXCLUSIONS[1].replace(".", "\\.")
    pod = rendered(f"operator.podAnnotations.{key}=443\\,6443")["Deployment"]["spec"]["template"]
    assert render_mesh_annotations({EXCLUSIONS[1]: "443,6443"}).items() < pod["metadata"]["annotations"].items()


def test_the_operators_spread_without_the_anti_affinity_that_autopilot_refuses() -> None:
    spec = rendered()["Deployment"]["spec"]
    (spread,) = spec["template"]["spec"]["topologySpreadConstraints"]
    assert spread["labelSelector"] == spec["selector"]
    assert "affinity" not in spec["template"]["spec"]


@pytest.mark.parametrize(
    ("has_zones", "domains"),
    [("false", ["kubernetes.io/hostname"]), ("true", ["kubernetes.io/hostname", "topology.kubernetes.io/zone"])],
)
def test_the_operators_spread_across_zones_only_where_nodes_have_them(has_zones: str, domains: list[str]) -> None:
    pod = rendered(f"operator.spreadAcrossZones={has_zones}")["Deployment"]["spec"]["template"]["spec"]
    assert [each["topologyKey"] for each in pod["topologySpreadConstraints"]] == domains


def test_the_cluster_domain_reaches_the_operator() -> None:
    assert environment(rendered("clusterDomain=k8s.example")["Deployment"])[ENV_CLUSTER_DOMAIN] == "k8s.example"


def test_instance_classes_reach_the_operator() -> None:
    assert ENV_INSTANCE_CLASSES not in environment(rendered()["Deployment"])
    found = rendered("instanceClasses.db\\.tiny.cpu=250m", "instanceClasses.db\\.tiny.memory=512Mi")
    classes = environment(found["Deployment"])[ENV_INSTANCE_CLASSES]
    assert json.loads(classes) == {"db.tiny": {"cpu": "250m", "memory": "512Mi"}}
    assert parse_classes(classes)["db.tiny"].memory == "512Mi"


@pytest.mark.parametrize(
    "wrong",
    [
        "instanceClasses.db\\.tiny.cpu=250m",
        "instanceClasses.db\\.tiny.gpu=1",
        "instanceClasses.DB.cpu=1",
        "monitoring.alerts.kind=Rule",
        "monitoring.alert.enabled=true",
        "monitoring.podMonitors.interval=soon",
        "deletionProtectionPolicy=true",
        "operator.podDisruptionBudget.minAvailable=2",
    ],
)
def test_schema_refuses_what_the_chart_does_not_know(wrong: str) -> None:
    done = helm(wrong)
    assert done.returncode != 0
    assert "specifications of the schema" in done.stderr
