"""`borealis global` against an API server. Each namespace is a region, whose operator the tests play."""

import base64
import json
import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from borealis_engine.contract.regions import GatewayStatus, Mandate, PeerStatus, RegionReport, RelayState, Tip
from borealis_manage.cli.regions import view
from borealis_manage.errors import InvalidArgument, RequestFailed
from borealis_manage.operations import backups, clusters, creation, waiting
from borealis_manage.operations.inheritance import inherit
from borealis_manage.operations.regions import joining, members, standing, switchovers, takeovers
from borealis_manage.operations.regions.standing import read_gateway

pytestmark = pytest.mark.slow
READY = {"type": "Ready", "status": "True", "reason": "Serving", "message": ""}
SINCE = {"lastTransitionTime": "2026-03-01T12:00:00Z"}


class Region:
    """A namespace whose DBCluster `shop` has a pretended operator."""

    def __init__(self, namespace):
        self.home = namespace
        self.client = namespace.client
        self.name = namespace.name
        self.certificate = f"certificate of {self.name}"

    def read(self):
        return self.client.find(clusters.cluster_path(self.name, "shop"))

    def asked(self):
        return self.read()["spec"].get("global")

    def peers(self):
        return {each["region"]: (each["address"], each["certificate"]) for each in self.asked()["peers"]}

    def entry(self):
        return f"{self.name}:7403", self.certificate

    def change(self, **spec):
        clusters.change_spec(self.client, self.read(), spec)

    def begin_deletion(self):
        self.home.hold("shop", "borealis.dev/test")
        self.client.delete(clusters.cluster_path(self.name, "shop"), self.read()["metadata"]["uid"])

    def set_password(self, password, secret="shop-master"):
        data = {"password": base64.b64encode(password.encode()).decode()}
        self.client.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": secret}, "data": data}, self.name)

    def secret(self):
        return self.client.find(f"/api/v1/namespaces/{self.name}/secrets/shop-global-password")

    def report(self, primary, term, **more):
        """Write the status of a region that has seen its spec, and knows this mandate."""
        live = self.read()
        asked = live["spec"]["global"]
        writes = primary == asked["region"] and "switchingTo" not in more
        peers = [each["region"] for each in asked.get("peers", ())]
        known = {
            "region": asked["region"],
            "primary": primary,
            "term": term,
            "switchingTo": None,
            "role": "primary" if writes else "secondary",
            "state": "primary" if writes else "following",
            "address": f"{self.name}:7403",
            "certificate": self.certificate,
            "peers": [{"region": each, "state": "primary" if each == primary else "following"} for each in peers],
        }
        status = {"global": known | more, "writer": "one-abcde" if writes else "", "conditions": [READY | SINCE]}
        status |= {"observedGeneration": live["metadata"]["generation"], "readerEndpoint": "shop-ro", "port": 5432}
        self.home.report("DBCluster", "shop", status="available", **status)

    def obey(self):
        """Report what the spec asks for as done."""
        if self.read() and (asked := self.asked()):
            self.report(asked.get("primary", asked["region"]), asked.get("term", 1))


@pytest.fixture
def eu(home):
    home.report("DBCluster", "shop", engineVersion="17")
    region = Region(home)
    region.set_password("the first password")
    return region


@pytest.fixture
def new_region(home, served):
    """Return a function that makes a namespace without a DBCluster."""

    def make():
        namespace = type(home)(served)
        namespace.client.delete(clusters.cluster_path(namespace.name, "shop"), namespace.uid)
        return Region(namespace)

    return make


@pytest.fixture
def meanwhile(monkeypatch):
    """Return a function that sets what happens whenever a command waits: each step once, and the last one for ever."""

    def arrange(*steps):
        ahead = list(steps)
        clock = SimpleNamespace(monotonic=time.monotonic, sleep=lambda _: ahead.pop(0)() if ahead[1:] else ahead[0]())
        monkeypatch.setattr(waiting, "time", clock)

    return arrange


@pytest.fixture
def add(run, eu, meanwhile):
    """Return a function that adds a region, while both operators obey."""

    def add_region(region, name, *words, **how):
        meanwhile(lambda: (eu.obey(), region.obey()))
        names = ("--region", "eu", "--to-region", name, "--timeout", "20")
        return run("global", "add", "shop", "--to-namespace", region.name, *names, *words, **how)

    return add_region


@pytest.fixture
def us(add, eu, new_region):
    """Return a secondary of `eu` that serves."""
    region = new_region()
    add(region, "us")
    region.set_password("the first password")
    eu.obey()
    return region


@pytest.fixture
def run_in(borealis, served):
    return lambda region, *words, **how: borealis("--kubeconfig", served.kubeconfig, "-n", region.name, *words, **how)


def test_a_secondary_has_the_database_and_the_password_of_its_primary_but_not_its_backup(add, eu, new_region):
    eu.change(readers=2, parameters={"work_mem": "8MB"}, backup={"url": "s3://eu/shop"}, logStore={"url": "s3://eu/l"})
    said = add(us := new_region(), "us", "--set", "storage.size=20Gi")
    spec = us.read()["spec"]
    assert (spec["engineVersion"], spec["readers"], spec["parameters"]) == ("17", 2, {"work_mem": "8MB"})
    assert (spec["storage"]["size"], {"backup", "logStore"} & spec.keys()) == ("20Gi", set())
    assert "not inherited: spec.backup, " in said.stderr
    assert "shop serves in us, and follows eu" in said.stdout
    assert (eu.peers(), us.peers()) == ({"us": us.entry()}, {"eu": eu.entry()})
    assert (us.asked()["primary"], us.asked()["term"], us.asked().get("gateway")) == ("eu", 1, None)
    secret = us.secret()
    assert spec["masterUserSecret"]["name"] == secret["metadata"]["name"]
    assert base64.b64decode(secret["data"]["password"]) == b"the first password"
    assert secret["metadata"]["ownerReferences"][0]["uid"] == us.read()["metadata"]["uid"]


def test_an_interrupted_add_goes_on_and_keeps_its_names_and_addresses(run, eu, new_region):
    us = new_region()
    words = ("global", "add", "shop", "--to-namespace", us.name, "--timeout", "0")
    first = run(*words, "--region", "eu", "--address", "eu.example.org:443", code=1)
    assert "Run the same command to resume" in first.stderr
    assert us.read() is None
    eu.obey()
    run(*words, "--to-region", "us", code=1)
    assert "peers" not in eu.asked()
    for _ in range(2):
        us.obey()
        run(*words, "--no-wait")
        eu.obey()
        assert (eu.peers(), us.peers()) == ({"us": us.entry()}, {"eu": ("eu.example.org:443", eu.certificate)})


def test_add_again_passes_on_a_new_certificate_and_password_but_changes_no_secret_of_the_user(add, eu, us):
    eu.certificate = "a new one"
    eu.obey()
    eu.set_password("the second password")
    add(us, "us")
    assert us.peers() == {"eu": eu.entry()}
    assert base64.b64decode(us.secret()["data"]["password"]) == b"the second password"
    us.set_password("of the user", "mine")
    us.change(masterUserSecret={"name": "mine"})
    assert "Secret mine" in add(us, "us", code=1).stderr


def test_further_secondaries_learn_of_each_other_if_they_are_named(add, eu, us, new_region):
    assert "us will not learn of ap" in add(ap := new_region(), "ap").stderr
    assert (set(us.peers()), set(ap.peers())) == ({"eu"}, {"eu", "us"})
    assert "warning" not in add(ap, "ap", "--peer", f"namespace={us.name}").stderr
    assert us.peers() == {"eu": eu.entry(), "ap": ap.entry()}
    assert "has a region us elsewhere" in add(new_region(), "us", code=1).stderr


@pytest.mark.parametrize("option", ["--address", "--to-address"])
def test_add_succeeds_only_once_each_region_hears_the_other(run, eu, us, option):
    deaf, other = (us, "eu") if option == "--address" else (eu, "us")
    deaf.report("eu", 1, peers=[{"region": other, "state": "unreachable"}])
    said = run("global", "add", "shop", "--to-namespace", us.name, "--timeout", "0", code=1).stderr
    assert f"({option} names another address)" in said


@pytest.mark.parametrize("option", ["--address", "--to-address"])
@pytest.mark.sampled
def test_a_new_address_replaces_the_one_in_use_only_if_the_gateway_answers_there(run, eu, us, meanwhile, option):
    witness, moved, region = (us, eu, "eu") if option == "--address" else (eu, us, "us")
    words = ("global", "add", "shop", "--to-namespace", us.name, option)

    def addresses():
        return witness.peers()[region][0], members.read_member(moved.client, "shop").named_address

    meanwhile(lambda: witness.report("eu", 1, peers=[{"region": region, "state": "unreachable"}]))
    said = run(*words, "wrong.invalid:1", "--timeout", "0.5", code=1).stderr
    assert addresses() == (moved.entry()[0], "")
    assert f"{option}: region" in said
    assert f"at wrong.invalid:1, so the address stays {moved.entry()[0]}" in said
    witness.obey()
    meanwhile(Mock(side_effect=KeyboardInterrupt))
    run(*words, "wrong.invalid:1", "--no-wait", code=130)
    assert addresses() == (moved.entry()[0], "")
    meanwhile(witness.obey)
    run(*words, "right.invalid:1")
    assert addresses() == ("right.invalid:1", "right.invalid:1")
    run(*words, "")
    assert addresses() == (moved.entry()[0], "")


def test_a_switchover_to_a_region_that_is_stopped_or_being_deleted_is_refused(run, eu, us):
    words = ("global", "switchover", "shop", "--to-namespace", us.name, "--no-wait")
    us.change(stopped=True)
    assert "--to: region us is stopped" in run(*words, code=1).stderr
    us.change(stopped=False)
    us.begin_deletion()
    assert "--to: region us is being deleted" in run(*words, code=1).stderr
    for operation, state in (("stop", "stopped"), ("delete", "being deleted")):
        eu.report("eu", 1, peers=[{"region": "us", "state": "following", "operation": operation}])
        assert f"region us is {state}" in run("global", "switchover", "shop", "--no-wait", code=1).stderr
    assert request_of(eu) == (None, None)


def test_a_switchover_names_the_settings_that_its_target_does_not_share(run, eu, us):
    words = ("global", "switchover", "shop", "--to-namespace", us.name, "--no-wait")
    assert "warning" not in run(*words).stderr
    eu.change(parameters={"work_mem": "8MB"}, backup={"url": "s3://eu/shop"})
    assert "region us differs in spec.parameters, spec.backup," in run(*words).stderr


def test_a_primary_whose_deletion_waits_can_switch_over(run, eu, us, meanwhile):
    eu.begin_deletion()
    meanwhile(lambda: (eu.obey(), eu.home.hold("shop")), lambda: us.report("us", 2))
    said = run("global", "switchover", "shop", "--to-namespace", us.name, "--timeout", "20").stdout
    assert "region us is the primary of shop, in term 2" in said


def test_a_region_can_leave_a_primary_whose_deletion_waits(run_in, eu, us, meanwhile):
    eu.begin_deletion()
    meanwhile(us.obey)
    run_in(us, "global", "remove", "shop", "--peer", f"namespace={eu.name}", "--timeout", "20")
    assert (eu.peers(), us.asked()) == ({}, None)


def test_a_stopped_region_does_not_call_the_others_unreachable(run, eu, us):
    eu.report("eu", 1, peers=[{"region": "us", "state": "unreachable"}])
    eu.home.report("DBCluster", "shop", status="stopped")
    said = " ".join(run("global", "status").stdout.split())
    assert "in term 1, and is stopped" in said
    assert "eu primary stopped - - us secondary - - -" in said
    assert "does not answer" not in said


def test_add_does_not_blame_the_spec_that_it_has_corrected(us, meanwhile):
    refusal = {"type": "Reconciled", "status": "False", "reason": next(iter(creation.REFUSALS)), "message": "old"}
    us.home.report("DBCluster", "shop", conditions=[refusal | SINCE])
    us.change(readers=3)
    meanwhile(us.obey)
    assert joining.await_secondary(members.read_member(us.client, "shop"), Mock(), 20).known.state == "following"


def test_add_opens_no_gateway_if_it_cannot_read_the_password(add, eu, new_region):
    eu.client.request("DELETE", f"/api/v1/namespaces/{eu.name}/secrets/shop-master")
    add(new_region(), "us", code=1)
    assert eu.asked() is None


def test_add_refuses_before_it_changes_anything(add, eu, new_region):
    us = new_region()
    for words, remedy in (
        (["--set", "databaseName=other"], "spec.databaseName"),
        (["--set", "nonsense=1"], "the secondary cannot be made"),
        (["--to-address", "nowhere"], "--to-address"),
        (["--address", "eu:99999"], "--address"),
        (["--address", "eu_west:7403"], "--address"),
        (["--to-region", "eu"], "choose another name"),
        (["--to-region", "U S"], "lower case"),
        (["--to-namespace", eu.name], "--to-context"),
    ):
        assert remedy in add(us, "us", *words, code=1).stderr
    assert (eu.asked(), us.read(), us.secret()) == (None, None, None)
    us.home.put("DBCluster", "shop")
    assert "is not a secondary" in add(us, "us", code=1).stderr
    us.change(**{"global": {"region": "us", "peers": [{"region": "eu", "address": "a:1", "certificate": "other"}]}})
    assert "is not a peer region of" in add(us, "us", code=1).stderr
    peers = [{"region": f"r{number}", "address": "a:1", "certificate": "c"} for number in range(5)]
    eu.change(**{"global": {"region": "eu", "peers": peers}})
    assert "has 5 secondaries" in add(new_region(), "us", code=1).stderr


def test_a_secondary_of_an_encrypted_cluster_needs_its_own_key(eu, new_region):
    eu.home.put("DBCluster", "safe", engineVersion="17", storageEncrypted=True, kmsKeyId="secret://eu-key")
    primary = members.read_member(eu.client, "safe")
    client = new_region().client
    with pytest.raises(InvalidArgument, match="kms-key-id"):
        joining.plan_join(primary, client, [], joining.JoinRequest())
    request = joining.JoinRequest(spec={"storageEncrypted": True, "kmsKeyId": "secret://us-key"})
    plan = joining.plan_join(primary, client, [], request)
    assert plan.secondary.spec["kmsKeyId"] == "secret://us-key"
    assert [side.region for side in plan.sides] == ["region-1", "region-2"]


@pytest.mark.parametrize(("local", "kind"), [(True, None), (False, "LoadBalancer")])
def test_gateways_get_a_load_balancer_between_two_kubernetes_unless_both_are_local(
    eu, new_region, meanwhile, local, kind
):
    us = new_region()

    class Elsewhere(str):
        """The same server, by an address that compares as another."""

        __slots__ = ()

        def __eq__(self, other):
            return False

        def __ne__(self, other):
            return True

        __hash__ = str.__hash__

    client = replace(us.client, server=Elsewhere(us.client.server), local=local)
    meanwhile(lambda: (eu.obey(), us.obey()))
    joining.join(
        joining.plan_join(members.read_member(eu.client, "shop"), client, [], joining.JoinRequest()), print, 20
    )
    assert [each.asked().get("gateway", {}).get("type") for each in (eu, us)] == [kind, kind]


def test_a_gateway_that_is_exposed_is_not_reached_at_its_cluster_ip(run, add, eu, us):
    service = {"metadata": {"name": "shop-gateway"}, "spec": {"ports": [{"port": 7403}]}}
    address = eu.client.apply({"apiVersion": "v1", "kind": "Service", **service}, eu.name)["spec"]["clusterIP"]
    eu.change(**{"global": {"gateway": {"type": "LoadBalancer"}}})
    eu.report("eu", 1, address=f"{address}:7403")
    said = run("global", "add", "shop", "--to-namespace", us.name, "--timeout", "0", code=1).stderr
    assert "waiting for an address of Service shop-gateway" in said
    assert "--address: name a node" in add(us, "us", "--service-type", "NodePort", code=1).stderr


def test_a_cluster_that_has_left_joins_again_only_under_its_name(run, eu, new_region, meanwhile):
    meanwhile(lambda: eu.report("old", 4, region="old"))
    said = run("global", "add", "shop", "--to-namespace", new_region().name, "--timeout", "20", code=1).stderr
    assert ("give --region old" in said, eu.asked()) == (True, None)


def request_of(region):
    return region.asked().get("primary"), region.asked().get("term")


def test_a_repeated_switchover_joins_the_first_one_at_each_step(run, eu, us):
    for step in (lambda: None, lambda: eu.report("eu", 2, switchingTo="us"), lambda: eu.report("us", 2)):
        run("global", "switchover", "shop", "--to", "us", "--no-wait")
        step()
        run("global", "switchover", "shop", "--no-wait")
        assert (request_of(eu), request_of(us)) == (("us", 2), ("eu", 1))
    assert "region us is the primary of shop, in term 2" in run("global", "switchover", "shop").stdout
    assert "only the primary can hand over" in run("global", "switchover", "shop", "--to", "eu", code=1).stderr


def test_a_switchover_that_was_given_up_fails_and_gets_a_new_term_the_next_time(run, eu, us, meanwhile):
    meanwhile(lambda: eu.report("eu", 2, switchingTo="us"), lambda: eu.report("eu", 2))
    assert "was abandoned" in run("global", "switchover", "shop", code=1).stderr
    run("global", "switchover", "shop", "--no-wait")
    assert request_of(eu) == ("us", 3)


def test_with_the_place_of_the_successor_it_compares_passwords_and_waits_for_the_writer(run, eu, us, meanwhile):
    words = ("global", "switchover", "shop", "--to-namespace", us.name, "--timeout", "20")
    us.set_password("another password", "shop-global-password")
    assert "another master password" in run(*words, code=1).stderr
    assert "is region us, not ap" in run(*words, "--to", "ap", code=1).stderr
    assert request_of(eu) == (None, None)
    us.set_password("the first password", "shop-global-password")
    us.report("eu", 6)
    meanwhile(eu.obey, us.obey)
    run(*words)
    assert (request_of(eu), request_of(us), us.read()["status"]["writer"]) == (("us", 7), ("us", 7), "one-abcde")


def test_a_switchover_is_taken_back_until_it_is_granted(run, eu, us, meanwhile):
    cancel = ("global", "switchover", "shop", "--cancel", "--timeout", "20")
    assert "has no request" in run(*cancel).stdout
    run("global", "switchover", "shop", "--no-wait")
    eu.report("eu", 2, switchingTo="us")
    meanwhile(eu.obey)
    assert "stays the primary of shop, in term 3" in run(*cancel).stdout
    run("global", "switchover", "shop", "--no-wait")
    meanwhile(lambda: eu.report("us", 4))
    assert "there is nothing to cancel" in run(*cancel, code=1).stderr
    assert request_of(eu) == ("us", 4)


def test_a_request_is_decided_anew_if_the_cluster_has_changed_since_it_was_read(eu, us):
    stale = members.read_member(eu.client, "shop")
    eu.report("us", 5)
    switchovers.request_switchover(stale, "us", None)
    assert request_of(eu) == (None, None)


def test_a_failover_says_what_it_may_lose_and_needs_consent(run_in, us, meanwhile):
    assert "`borealis global switchover shop --to us`" in run_in(us, "global", "failover", "shop", code=1).stderr
    us.report("eu", 1, state="disconnected", peers=[{"region": "eu", "state": "unreachable"}])
    contact = f"{datetime.now(UTC) - timedelta(hours=3):%Y-%m-%dT%H:%M:%SZ}"
    us.home.report("DBCluster", "shop", replication={"lagSeconds": 0.5, "lagBytes": 2048, "lastContact": contact})
    said = run_in(us, "global", "failover", "shop", code=1).stderr
    assert "the last 3 h (2.0 KiB" in said
    assert ("switchover" in said, request_of(us)) == (False, ("eu", 1))
    for words in (["--allow-data-loss"], ["--allow-data-loss"], []):
        run_in(us, "global", "failover", "shop", "--no-wait", *words)
        assert (*request_of(us), us.asked()["allowDataLossInTerm"]) == ("us", 2, 2)
    meanwhile(us.obey)
    assert "us is the primary of shop, in term 2" in run_in(us, "global", "failover", "shop").stdout


def test_a_region_without_a_copy_neither_fails_over_nor_leaves(run_in, us):
    us.home.report("DBCluster", "shop", status="creating")
    for words in (["failover", "shop", "--allow-data-loss"], ["remove", "shop"]):
        assert "has no copy of the database" in run_in(us, "global", *words, code=1).stderr
    assert (request_of(us), set(us.peers())) == (("eu", 1), {"eu"})


@pytest.mark.parametrize("heard", [None, "eu"], ids=["unheard", "awaited-by-the-others"])
def test_a_cluster_that_is_made_anew_from_a_primarys_manifest_does_not_pass_for_the_primary(run, eu, us, heard):
    eu.home.report("DBCluster", "shop", status="creating", **{"global": {"role": "secondary", "primary": heard}})
    before = eu.asked()
    assert "a secondary without a database" in run("global", "status").stdout
    for words in (["switchover", "--to", "us"], ["switchover", "--cancel"]):
        assert "has no database" in run("global", *words, "shop", "--no-wait", code=1).stderr
    for words in (["failover", "--allow-data-loss", "--no-wait"], ["remove"]):
        assert "has no copy of the database" in run("global", *words, "shop", code=1).stderr
    assert eu.asked() == before


def test_the_deletion_of_a_primary_says_that_no_region_writes(run, run_in, us):
    assert "global failover" not in run_in(us, "delete", "shop", "--yes", "--no-wait").stderr
    assert "`borealis global failover shop`" in run("delete", "shop", "--yes", "--no-wait").stderr


def test_the_others_forget_a_region_before_it_becomes_a_cluster_of_its_own(run, run_in, eu, us, meanwhile):
    assert "is the primary of us" in run("global", "remove", "shop", code=1).stderr
    assert "move the writer first" in run_in(us, "global", "remove", "shop", "--region", "eu", code=1).stderr
    seen = []

    def look_at(region):
        seen.append((set(eu.peers()), set(us.peers()), us.asked().get("allowDataLossInTerm")))
        region.obey()

    meanwhile(lambda: look_at(eu), lambda: look_at(us))
    for _ in range(2):
        run_in(us, "global", "remove", "shop", "--peer", f"namespace={eu.name}", "--timeout", "20")
        assert (seen, us.asked()) == ([(set(), {"eu"}, None), (set(), set(), 2)], None)


def test_a_lost_region_is_forgotten_with_the_old_request_that_names_it(run, eu, us):
    run("global", "switchover", "shop", "--no-wait")
    assert "is to become it" in run("global", "remove", "shop", "--region", "us", code=1).stderr
    eu.report("eu", 3)
    assert "has no peer now" in run("global", "remove", "shop", "--region", "us").stderr
    assert (eu.peers(), request_of(eu), set(us.peers())) == ({}, ("eu", 3), {"eu"})


@pytest.fixture
def read_only(us, monkeypatch):
    """Take away the right to change the DBCluster of `us`."""
    change = clusters.change_cluster

    def refuse(client, cluster, **parts):
        if cluster["metadata"]["namespace"] == us.name:
            raise RequestFailed(403, "forbidden")
        return change(client, cluster, **parts)

    monkeypatch.setattr(clusters, "change_cluster", refuse)


def test_a_switchover_that_has_happened_never_reads_as_one_that_has_not(run, eu, us, read_only, meanwhile):
    words = ("global", "switchover", "shop", "--to-namespace", us.name)
    run(*words, "--no-wait")
    eu.obey()
    said = run(*words, "--timeout", "0", code=1).stderr
    assert ("Region us stays the primary" in said, "--cancel" in said) == (True, False)
    meanwhile(lambda: us.report("us", 2))
    assert "does no harm: forbidden" in run(*words).stderr


def test_a_region_that_cannot_be_changed_is_not_forgotten(eu, us, read_only):
    leaver, other = (members.read_member(each.client, "shop") for each in (us, eu))
    with pytest.raises(RequestFailed):
        takeovers.remove(takeovers.plan_removal(leaver, [other], ""), Mock(), 0)
    assert set(eu.peers()) == {"us"}


def test_add_warns_that_a_bound_holds_commits_until_the_first_secondary_follows(add, eu, new_region):
    eu.change(**{"global": {"region": "eu", "maxRpo": "20s"}})
    eu.obey()
    assert "commits will wait until us follows" in add(new_region(), "us").stderr
    assert "commits will wait" not in add(new_region(), "ap").stderr


def test_the_status_prefers_the_figures_of_the_gateway(run, eu, us, capsys):
    eu.home.report("DBCluster", "shop", replication={"peers": [{"region": "us", "lagSeconds": 2, "lagBytes": 70}]})
    shown = json.loads(run("global", "status", "-o", "json").stdout)
    assert [shown[key] for key in ("role", "term", "atStakeSeconds", "lagBytes", "fresh")] == [
        "primary",
        1,
        2,
        70,
        False,
    ]
    assert "us       secondary   following   2.0 s   70 B" in run("global", "status").stdout
    eu.report("eu", 1, peers=[{"region": "us", "state": "unreachable"}])
    assert "it is not known how many" in run("global", "status").stdout
    about = {"engine": "postgresql", "major": "17", "encrypted": False}
    report = RegionReport(region="eu", mandate=Mandate(), state=RelayState.PRIMARY, **about)
    cut = PeerStatus(name="eu", report=report, trouble="no route")
    gateway = GatewayStatus(lag_s=0.5, lag_bytes=9, silent_s=40.0, peers=(cut,))
    seen = standing.assess(members.read_member(us.client, "shop"), gateway, datetime.now(UTC))
    assert (seen.state, seen.at_stake_seconds, seen.lag_bytes, seen.hears_primary) == ("disconnected", 40.5, 9, False)
    view.show_standing(seen)
    assert "us secondary disconnected - - " in " ".join(capsys.readouterr().out.split())


def test_a_secondary_names_another_one_that_has_more_of_a_lost_primarys_log(us):
    def hear(region, end, state=RelayState.DISCONNECTED, trouble=""):
        about = {"engine": "postgresql", "major": "17", "encrypted": False, "tip": Tip(end=end)}
        report = RegionReport(region=region, mandate=Mandate(primary="eu"), state=state, **about)
        return PeerStatus(name=region, report=report, trouble=trouble)

    def assess(*peers):
        gateway = GatewayStatus(tip=Tip(end=50), peers=peers)
        return standing.assess(members.read_member(us.client, "shop"), gateway, datetime.now(UTC))

    others = hear("same", 50), hear("more", 60), hear("most", 70), hear("parted", 80, RelayState.DIVERGED)
    seen = assess(hear("eu", 90, RelayState.PRIMARY, "no route"), *others)
    assert seen.ahead == ("most", "more")
    assert "region most is further ahead" in view.describe_stake(seen)
    assert assess(hear("eu", 90, RelayState.PRIMARY), *others).ahead == ()


def test_the_other_commands_know_a_secondary(run_in, us):
    for words in (["sql", "shop"], ["failover", "shop"], ["backtrack", "shop", "--undo"]):
        assert "is a secondary here" in run_in(us, *words, code=1).stderr
    assert run_in(us, "list").stdout.split()[-2:] == ["us", "secondary"]
    assert " 1/2 " in run_in(us, "list").stdout
    assert "in region eu" in run_in(us, "status").stdout
    assert "global" not in inherit(us.read()["spec"])
    us.change(backup={"url": "s3://us/shop"})
    us.report("eu", 1, backupUid="after-a-rebuild")
    assert backups.find_store(lambda: us.client, "shop", "", "").uid == "after-a-rebuild"


def test_a_gateway_is_read_by_its_name_alone():
    status = GatewayStatus(elected_under=7)
    member = Mock(**{"known.gateway": "shop-gateway", "client.namespace": "default"})
    member.client.lines.return_value = [status.to_json()]
    assert read_gateway(member) == status
