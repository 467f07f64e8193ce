"""What `borealis status` says is true in each state of a cluster."""

import json

import pytest


def view(run, *words):
    return " ".join(run("status", *words).stdout.split())


def test_a_secondary_offers_no_backtrack_and_no_proxy_and_counts_all_its_readers(run, shop):
    shop.status |= {
        "global": {"region": "us", "role": "secondary", "primary": "eu"},
        "writer": "",
        "proxyEndpoint": "p",
    }
    shop.condition("ProxyReady", "Secondary", "")
    shop.objects["dbinstances"][0]["status"]["role"] = "reader"
    said = view(run)
    assert "Backtrack only in the primary" in said
    assert "p:5432 (runs only in the primary)" in said
    assert "3 of 3 ready" in said
    assert " 3/3" in view(run, "-A")
    assert " 3/3 " in run("list").stdout


@pytest.mark.parametrize("phase", ["stopping", "stopped"])
def test_a_stopped_cluster_cannot_be_taken_to_the_present(run, shop, phase):
    shop.status |= {"status": phase, "writer": ""}
    assert json.loads(run("status", "shop", "-o", "json").stdout)["backtrack"]["latest"] == ""
    said = view(run)
    assert ("to its stop" in said, "commits need" in said) == (True, False)


@pytest.mark.parametrize("serves", [True, False])
def test_a_deleted_cluster_has_commits_and_backtracks_only_while_it_has_a_writer(run, shop, serves):
    shop.cluster["metadata"]["deletionTimestamp"] = "2026-03-01T12:00:00Z"
    shop.status["writer"] *= serves
    said = view(run)
    assert ("commits need" in said, "to now" in said) == (serves, serves)


@pytest.mark.parametrize(
    ("kind", "step"), [("adoption", "electing"), ("upgrade-check", "rehearsing"), ("resync", "copying")]
)
def test_work_in_the_background_is_shown_and_is_no_warning(run, shop, kind, step):
    shop.status["operation"] = {"kind": kind, "step": step}
    assert f"Operation {kind} ({step})" in view(run)
    assert json.loads(run("status", "shop", "-o", "json").stdout)["health"] == "ok"


@pytest.mark.parametrize(("reason", "headline"), [("WraparoundNear", "1 warning"), ("WraparoundStop", "is failing")])
def test_a_danger_is_shown_with_the_operators_remedy(run, shop, reason, headline):
    shop.condition("TransactionIdsSufficient", reason, "application a. Remedy: b holds it. Remedy: end it")
    assert headline in view(run)
    [finding] = json.loads(run("status", "shop", "-o", "json").stdout)["findings"]
    assert (finding["subject"], finding["remedy"]) == (reason, "end it")


def test_the_operation_is_shown_with_all_that_waits(run, shop):
    assert "Operation" not in view(run)
    waiting = [
        {"kind": "stop", "reason": "OperationInProgress", "message": "a backtrack runs"},
        {"kind": "of-a-later-release", "reason": "Refused", "message": "no"},
    ]
    shop.status["operation"] = {
        "kind": "backtrack",
        "step": "applying",
        "since": "2026-03-01T12:00:00Z",
        "waiting": waiting,
    }
    said = view(run)
    assert "Operation backtrack (applying, since 2026-03-01T12:00:00Z)" in said
    assert "Waiting stop (a backtrack runs) Refused of-a-later-release (no)" in said
    assert json.loads(run("status", "shop", "-o", "json").stdout)["operation"] == shop.status["operation"]
    assert "reason: OperationInProgress" in view(run, "shop", "-o", "yaml")


def run_earlier_release(shop, *pods):
    message = f"all pods can communicate with each other; these run an earlier release: {', '.join(pods)}"
    shop.condition("PodsCompatible", "EarlierRelease", message, status="True")


@pytest.mark.parametrize(
    ("entry", "remedy"),
    [
        ({"state": "available"}, "`borealis maintenance apply shop` replaces them"),
        (
            {"state": "scheduled", "applyTime": "2026-03-08T03:00:00Z"},
            "the maintenance window at 2026-03-08T03:00:00Z or `borealis maintenance apply shop` replaces them",
        ),
        ({"state": "applying"}, "the operator is replacing them"),
        (None, "set engine.images of the chart to this release, and run `borealis maintenance apply shop`"),
    ],
    ids=["available", "scheduled", "applying", "the chart names the old image"],
)
def test_pods_of_an_earlier_release_are_named_with_what_replaces_them(run, shop, entry, remedy):
    assert "earlier release" not in view(run) + view(run, "-A")
    pods = [f"shop-storage-{number}" for number in range(5)]
    run_earlier_release(shop, *pods)
    upgrade = {"action": "upgrade", "description": "engine image e:2", "pods": pods}
    shop.status["pendingMaintenance"] = [upgrade | entry] if entry else []
    names = "storage-0, storage-1, storage-2 and 2 more"
    assert f"Release 5 pods run an earlier release than the operator ({names}) {remedy}" in view(run)
    assert "earlier release" in view(run, "-A")
    shown = json.loads(run("status", "shop", "-o", "json").stdout)
    assert (shown["health"], shown["earlierRelease"]) == ("ok", {"pods": pods, "remedy": remedy})


def test_a_terminating_pod_of_an_earlier_release_needs_no_remedy(run, shop):
    run_earlier_release(shop, "shop-storage-0")
    assert "1 pod runs an earlier release" in view(run)
    shop.objects["pods"][0]["metadata"]["deletionTimestamp"] = "2026-03-01T12:00:00Z"
    assert "earlier release" not in view(run)
