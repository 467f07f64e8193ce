"""Care of a running cluster: a look at it, parameters by reload and by restart, passwords and TLS."""

import base64
import json
import tarfile
import threading
from functools import partial
from pathlib import Path
from typing import Any

import psycopg
import pytest
from borealis_local.local_cluster import LocalCluster
from borealis_manage.operations.status.load import Sampling, read_load
from psycopg.conninfo import conninfo_to_dict

from tests import dashboard
from tests.prometheus import scraping
from tests.proxy_clients import committing

from .upgrading import allow_replication

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

API = "/api/v1/namespaces/default"
MERGE = "application/merge-patch+json"
ROLLED, VALUE = "max_pred_locks_per_transaction", "65"  # PostgreSQL takes it at its start only
PAUSE_S = 15.0  # longest pause of writes, on a machine that also does other work


def condition(local: LocalCluster, kind: str) -> dict[str, Any]:
    """Return a condition of the current generation; empty if it is older."""
    status = local.status()
    told = {c["type"]: c for c in status.get("conditions", ())}.get(kind, {})
    live = local.client().request("GET", "/apis/borealis.dev/v1alpha1/namespaces/default/dbclusters/quickstart")
    return dict(told) if told.get("observedGeneration") == live["metadata"]["generation"] else {}


def show(local: LocalCluster, name: str, *, reader: bool = False) -> str:
    return local.ask(f"show {name}", reader=reader)[0]


def instances(local: LocalCluster) -> list[str]:
    return sorted(name for name in local.names("pods") if "-instance-" in name)


def secret(local: LocalCluster, name: str) -> dict[str, str]:
    data = local.client().request("GET", f"{API}/secrets/{name}")["data"]
    return {key: base64.b64decode(value).decode() for key, value in data.items()}


def connect(local: LocalCluster, folder: Path, **changes: str) -> psycopg.Connection[Any]:
    """Connect as an application in Kubernetes does: by the Service's name, with the Secret's values only."""
    master = secret(local, "quickstart-master")
    draft = folder / f"ca-{threading.get_ident()}"  # other threads may be reading ca.crt
    draft.write_text(master["ca.crt"])
    draft.replace(folder / "ca.crt")
    address = local.client().request("GET", f"{API}/services/quickstart")["spec"]["clusterIP"]
    usual = {
        "host": master["host"],
        "hostaddr": address,
        "user": master["username"],
        "password": master["password"],
        "dbname": master["dbname"],
        "sslmode": "verify-full",
        "sslrootcert": str(folder / "ca.crt"),
    }
    return psycopg.connect(**(usual | changes), connect_timeout=10)


def test_status_logs_and_report_tell_of_the_cluster_and_of_no_secret(healthy: LocalCluster) -> None:
    zones = json.loads(healthy.borealis("status", "quickstart", "-o", "json"))["zones"]
    assert [[each["behindBytes"] is not None for each in zone["copies"]] for zone in zones] == [[True, True]] * 3
    assert any(each["lagSeconds"] is not None for zone in zones for each in zone["instances"])

    uri = healthy.borealis("local", "uri")
    with psycopg.connect(uri) as connection, pytest.raises(psycopg.DataError):
        connection.execute(f"select '{'planted ' * 3000}'::int")  # the agent logs it in several pieces
    healthy.until(lambda: "planted" in healthy.borealis("logs"), "the writer's log lacks the statement")
    assert "WriterElected" in healthy.borealis("logs", "quickstart", "operator")

    healthy.borealis("report", "--file", str(healthy.scratch / "report.tar.gz"))
    with tarfile.open(healthy.scratch / "report.tar.gz") as archive:
        content = b"".join(archive.extractfile(each).read() for each in archive).decode()
    assert "Everything was collected" in content
    assert "ERROR:  22P02" in content
    assert "planted" not in content
    assert conninfo_to_dict(uri)["password"] not in content


def test_every_query_of_the_dashboard_and_every_alert_works_in_prometheus(healthy: LocalCluster, tmp_path) -> None:
    def shows_all() -> bool:
        print(faults := dashboard.find_faults(prometheus))  # noqa: T201 (pytest shows it after a failure)
        return not faults

    def list_health() -> set[str]:
        return {rule["health"] for group in prometheus.ask("rules")["groups"] for rule in group["rules"]}

    with scraping(healthy, tmp_path) as prometheus, healthy.ledger(), psycopg.connect(healthy.uri()) as sleeper:
        sleeper.pgconn.send_query(b"select pg_sleep(600)")  # the ledger's statements may all fall between two samples
        healthy.until(lambda: prometheus.query("count_over_time(borealis_instance_load[1m]) > 3"), "nothing is scraped")
        healthy.patch({"parameters": {"lock_timeout": "1h"}})  # so that the operator makes passes
        healthy.until(shows_all, "the dashboard has the faults that were printed last", seconds=30)
        assert prometheus.query("max_over_time(up[1m]) == 0") == []
        healthy.until(lambda: "unknown" not in list_health(), "the alert rules are not evaluated")
        assert list_health() == {"ok"}
        sleeper.cancel()
        sleeper.close()


def test_top_shows_statements_of_any_encoding_without_literals_until_it_is_off(healthy: LocalCluster) -> None:
    def await_sampling(wanted: Sampling) -> None:
        healthy.until(lambda: {each.sampling for each in read().instances} == {wanted}, f"not all say {wanted}")

    read = partial(read_load, healthy.client(), "quickstart")
    before = instances(healthy)
    shape = r"select pg_sleep(...), ?, ? as \udce4"
    healthy.ask("create database latin encoding 'LATIN1' locale 'C' template template0")
    with psycopg.connect(healthy.uri(), dbname="latin") as session:
        session.pgconn.send_query("select pg_sleep(600), 'plantéd', $a$planted$a$ /* planted */ as ä".encode("latin-1"))
        healthy.until(lambda: (load := read().recent) and shape in load.statements, "the statement is not sampled")
        session.cancel()
        session.close()
    shown = healthy.borealis("top", "-o", "json")
    names = {each["name"] for kind in ("waits", "users", "databases") for each in json.loads(shown)[kind]}
    assert {"Timeout:PgSleep", "borealis", "latin"} <= names
    assert ("plant" in shown, "borealis_admin" in shown) == (False, False)

    healthy.patch({"enablePerformanceInsights": False})
    await_sampling(Sampling.OFF)
    assert read().recent is None
    healthy.patch({"enablePerformanceInsights": None})
    await_sampling(Sampling.ON)
    assert instances(healthy) == before


def test_what_reloads_holds_everywhere_and_ends_no_session(healthy: LocalCluster, tmp_path: Path) -> None:
    before = instances(healthy)
    with connect(healthy, tmp_path) as session:
        healthy.patch({"parameters": {"work_mem": "9MB"}})
        healthy.until(lambda: show(healthy, "work_mem") == "9MB", "the writer did not take it")
        healthy.until(lambda: show(healthy, "work_mem", reader=True) == "9MB", "the reader did not take it")
        healthy.until(lambda: condition(healthy, "ParametersApplied").get("status") == "True", "it was not told")
        assert session.execute("show work_mem").fetchone() == ("9MB",)
    assert instances(healthy) == before
    assert healthy.borealis("local", "psql", "--reader", "--", "-Atc", "select pg_is_in_recovery()") == "t"


def test_extensions_are_made_as_asked_and_what_cannot_be_is_named(healthy: LocalCluster) -> None:
    def told() -> tuple[str, str]:
        found = condition(healthy, "ExtensionsReady")
        return found.get("reason", ""), found.get("message", "")

    healthy.patch({"extensions": [{"name": "postgres_fdw"}, {"name": "hstore", "database": "nowhere"}]})
    healthy.until(lambda: told()[0] == "ExtensionRefused", "it was not told")
    assert "hstore in nowhere: there is no database nowhere" in told()[1]
    healthy.patch({"extensions": [{"name": "postgres_fdw"}]})
    healthy.until(lambda: told()[0] == "Ready", f"it was not made: {told()}")
    healthy.ask("create server other foreign data wrapper postgres_fdw")
    healthy.patch({"extensions": None})

    healthy.until(lambda: "ExtensionsReady" not in str(healthy.status()["conditions"]), "the condition stayed")
    assert "postgres_fdw" in healthy.ask("select extname from pg_extension")


def test_what_takes_a_restart_rolls_under_load_and_loses_nothing(healthy: LocalCluster) -> None:
    before = instances(healthy)
    writer = healthy.status()["writer"]
    with healthy.ledger() as ledger:
        healthy.patch({"parameters": {ROLLED: VALUE, "wal_level": "logical"}})
        healthy.until(lambda: condition(healthy, "InstancesUpToDate").get("status") == "False", "no rollout began")
        healthy.until(lambda: not set(before) & set(instances(healthy)), "not all were restarted")
        healthy.until(lambda: condition(healthy, "InstancesUpToDate").get("status") == "True", "it did not end")
        result = ledger.audit()
    assert (result["lost"], result["doubled"], result["risen"]) == (0, 0, 0)
    assert result["acked"] > 0
    assert result["longest_gap"] < PAUSE_S
    assert healthy.status()["writer"] != writer
    assert show(healthy, ROLLED) == show(healthy, ROLLED, reader=True) == VALUE
    assert show(healthy, "wal_level") == show(healthy, "wal_level", reader=True) == "logical"
    assert condition(healthy, "ParametersApplied")["reason"] == "Applied"
    events = healthy.client().request("GET", f"{API}/events")["items"]
    reasons = [event["reason"] for event in events]
    assert reasons.count("InstanceRestarting") == len(before) - 1
    assert reasons.count("SwitchoverStarted") == reasons.count("RolloutCompleted") == 1


def test_a_value_that_postgresql_does_not_start_with_costs_nothing_but_itself(healthy: LocalCluster) -> None:
    healthy.patch({"parameters": {ROLLED: VALUE}})
    healthy.until(healthy.settled, "the operator has not carried out the change")
    healthy.until(lambda: condition(healthy, "ParametersApplied").get("reason") == "Applied", "it was not applied")
    healthy.until(lambda: condition(healthy, "InstancesUpToDate").get("status") == "True", "the rollout did not end")
    healthy.until(healthy.healthy, "the cluster has not settled")
    assert show(healthy, ROLLED) == VALUE
    before = instances(healthy)
    writer = healthy.status()["writer"]
    healthy.patch({"parameters": {"huge_pages": "on"}})  # this machine reserves no huge pages
    healthy.until(lambda: condition(healthy, "ParametersApplied").get("reason") == "ParameterRefused", "no refusal")
    assert "spec.parameters.huge_pages" in condition(healthy, "ParametersApplied")["message"]
    assert condition(healthy, "InstancesUpToDate")["status"] == "True"
    assert (set(instances(healthy)), healthy.status()["writer"]) == (set(before), writer)
    healthy.patch({"parameters": {"huge_pages": None}})
    healthy.until(lambda: condition(healthy, "ParametersApplied").get("reason") == "Applied", "it was not taken back")
    healthy.until(lambda: condition(healthy, "InstancesUpToDate").get("status") == "True", "the rollout did not end")
    healthy.until(lambda: show(healthy, ROLLED, reader=True) == VALUE, "the reader lost the other parameters")


def test_a_mistake_in_the_parameters_costs_no_slot_and_no_value(healthy: LocalCluster) -> None:
    def await_reason(reason: str) -> str:
        healthy.until(lambda: condition(healthy, "ParametersApplied").get("reason") == reason, f"it is not {reason}")
        return condition(healthy, "ParametersApplied")["message"]

    healthy.patch({"parameters": {"wal_level": "logical", "work_mem": "9MB"}})
    await_reason("Applied")
    healthy.until(lambda: healthy.settled() and healthy.healthy(), "the cluster has not settled")
    allow_replication(healthy)
    healthy.ask("create table captured (id int)")
    healthy.ask("select pg_create_logical_replication_slot('kept', 'test_decoding')")
    healthy.ask("insert into captured values (1)")
    healthy.until(lambda: healthy.status().get("replicationSlots"), "the status does not show the slot")

    healthy.patch({"parameters": {"wal_level": "logicl", "work_mem": "lots"}})
    message = await_reason("ParameterRefused")
    assert "(it remains 9MB)" in message
    assert "wal_level: remains logical, because the change would drop replication slots (kept)" in message
    healthy.borealis("stop", "quickstart")
    healthy.borealis("start", "quickstart")
    healthy.until(healthy.healthy, "the cluster does not start")
    healthy.borealis("failover", "quickstart")
    healthy.until(lambda: healthy.settled() and healthy.healthy(), "the cluster has not settled")

    healthy.ask("insert into captured values (2)")
    changes = "select right(data, 1) from pg_logical_slot_peek_changes('kept', null, null) where data like 'table%'"
    assert (healthy.ask(changes), show(healthy, "work_mem")) == (["1", "2"], "9MB")
    healthy.ask("select pg_drop_replication_slot('kept')")
    healthy.patch({"parameters": {"wal_level": "logical", "work_mem": None}})
    await_reason("Applied")


def test_verify_full_by_the_services_name_and_by_no_other(healthy: LocalCluster, tmp_path: Path) -> None:
    with connect(healthy, tmp_path) as session:
        row = session.execute("select ssl, version from pg_stat_ssl where pid = pg_backend_pid()").fetchone()
        assert row == (True, "TLSv1.3")
    with pytest.raises(psycopg.OperationalError, match="does not match host name"):
        connect(healthy, tmp_path, host="elsewhere.default.svc")
    assert secret(healthy, "quickstart-server-ca")["ca.crt"] == (tmp_path / "ca.crt").read_text()


def test_a_changed_password_is_in_force_and_a_bad_one_changes_nothing(healthy: LocalCluster, tmp_path: Path) -> None:
    def works(password: str) -> bool:
        try:
            connect(healthy, tmp_path, password=password).close()
        except psycopg.OperationalError:
            return False
        return True

    def write(password: str) -> None:
        data = {"password": base64.b64encode(password.encode()).decode()}
        healthy.client().request("PATCH", f"{API}/secrets/quickstart-master", {"data": data}, kind=MERGE)

    first = secret(healthy, "quickstart-master")["password"]
    write("a-better-password")
    healthy.until(lambda: works("a-better-password"), "it is not in force")
    assert not works(first)
    write("short")
    healthy.until(
        lambda: condition(healthy, "MasterUserSecretReady").get("reason") == "PasswordTooShort", "it was not told"
    )
    assert works("a-better-password")
    assert not works("short")
    write("a-better-password")
    healthy.until(lambda: condition(healthy, "MasterUserSecretReady").get("status") == "True", "it was not told")


def test_a_service_account_logs_in_until_its_mapping_is_removed(healthy: LocalCluster, tmp_path: Path) -> None:
    def admit(account: str) -> None:
        iam = {"roleMappings": [{"role": "web", "serviceAccount": account}]}
        healthy.patch({"enableIAMDatabaseAuthentication": True, "iam": iam})
        healthy.until(lambda: condition(healthy, "LoginsReady").get("status") == "True", "it is not in force")

    before = instances(healthy)
    healthy.client().apply({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "web"}}, "default")
    healthy.ask("create role web login")
    admit("web")
    token = healthy.borealis("token", "--user", "web")
    with connect(healthy, tmp_path, user="web", password=token) as session:
        admit("other")
        with pytest.raises(psycopg.OperationalError, match="LDAP authentication failed"):
            connect(healthy, tmp_path, user="web", password=token)
        assert session.execute("select current_user").fetchone() == ("web",)
    connect(healthy, tmp_path).close()
    assert instances(healthy) == before


def test_clients_of_the_proxy_outlast_a_switchover_and_a_killed_writer(healthy: LocalCluster, tmp_path: Path) -> None:
    def await_next_writer() -> None:
        healthy.until(lambda: healthy.status()["epoch"] > epoch and healthy.healthy(), "the writer has not changed")

    healthy.patch({"proxy": {"enabled": True}})
    healthy.until(lambda: condition(healthy, "ProxyReady").get("reason") == "Ready", "the proxy is not ready")
    address = conninfo_to_dict(healthy.borealis("uri", "--proxy"))["host"]
    enter = partial(connect, healthy, tmp_path, host=healthy.status()["proxyEndpoint"], hostaddr=str(address))
    epoch = healthy.status()["epoch"]
    with enter() as session:
        with committing(enter) as load:
            session.execute("select 1")  # begins a transaction
            healthy.patch({"failover": {"epoch": epoch}})
            healthy.until(lambda: condition(healthy, "SwitchoverReady").get("reason") == "OpenTransactions", "no wait")
            assert "borealis in " in condition(healthy, "SwitchoverReady")["message"]
            assert healthy.status()["epoch"] == epoch
            session.commit()
            await_next_writer()
            acked = len(load.acked)
            healthy.until(lambda: len(load.acked) > acked + 20 or load.errors, "the clients do not go on")
        assert load.errors == []
        assert sorted(healthy.ask("select id from proxied")) == sorted(load.acked)
        epoch = healthy.status()["epoch"]
        healthy.kill_server(healthy.status()["writer"])
        await_next_writer()
        assert session.execute("delete from proxied").rowcount == len(load.acked)
    healthy.patch({"proxy": None, "failover": None})
    healthy.until(lambda: not any("-proxy-" in name for name in healthy.names("pods")), "the proxy's pods stay")
    assert "proxy-uri" not in secret(healthy, "quickstart-master")
