"""The commands of all runbooks and the requests of their remedies, run by a user who may edit one namespace.

The cluster is healthy. tests/remedies/catalogue.yaml names the tests in which each remedy meets its fault.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pymysql
import pytest

from tests.remedies import read_catalogue
from tests.remedies.runbooks import PROGRAM, list_all_commands
from tests.remedies.user import serving_user

from .test_sessions import Application, running_shop

pytestmark = [pytest.mark.cluster, pytest.mark.slow]
CATALOGUE = read_catalogue()
COMMANDS = {  # each with what the catalogue says about it
    command: {
        key: rule[key] for part, rule in CATALOGUE["commands"].items() if re.search(part, command) for key in rule
    }
    for command in list_all_commands()
}
REFUSED = {  # on MySQL: the statement, and what its error says to do instead
    "alter table bare add id serial": (
        "create table new like bare; alter table new add id serial; insert into new (v) select v from bare;"
        "rename table bare to old, new to bare"
    ),
    "alter table keyed add c int default (connection_id())": (
        "alter table keyed add c int; alter table keyed alter column c set default (connection_id());"
        "update keyed set c = connection_id()"
    ),
    "create table days (t timestamp, d date as (date(t)) stored)": (
        "create table days (t datetime, d date as (date(t)) stored, s timestamp, e date as (date(s)) virtual)"
    ),
    "create table moods (e enum('😀')) select '😀' e": (
        "create table moods (e enum('😀')); insert into moods select '😀'"
    ),
    "set default_week_format = 3": "select week(now(), 3)",
    "set div_precision_increment = 9": "select cast(1 as decimal(20, 9)) / 3",
}


@pytest.fixture(scope="module")
def shop(binaries):
    if not shutil.which("kubectl"):
        pytest.skip("kubectl is not installed")
    with running_shop("postgresql") as local, serving_user(local.client(), local.scratch / "user"):
        local.borealis("snapshot", "create", "shop", "before")
        yield local


def fill(command, values):
    return re.sub(r"\b[A-Z]+\b", lambda word: values.get(word[0], word[0]), command)


def run_shell(shop, command, *, administrator=False):
    """Return whether a command succeeds, and its output. A healthy cluster logs nothing that a `grep` looks for."""
    pod = shop.client().request("GET", "/api/v1/namespaces/default/pods/shop-storage-0")
    values = {"NAME": "shop", "NAMESPACE": "default", "SECRET": "shop-master", "SNAPSHOT": "before"}
    values |= {"POD": pod["metadata"]["name"], "NODE": pod["spec"]["nodeName"]}
    env = {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "HOME": str(shop.scratch),
        "KUBECONFIG": str(shop.state / "kubeconfig" if administrator else shop.scratch / "user"),
    }
    words = ["bash", "-eo", "pipefail", "-c", fill(command, values).partition(" | grep ")[0]]
    done = subprocess.run(
        words, env=env, cwd=shop.scratch, input="", capture_output=True, text=True, timeout=120, check=False
    )
    return done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("command", ["kubectl get nodes", "kubectl --namespace borealis-system get pods"])
def test_the_user_is_no_administrator(shop, command):
    assert "Forbidden" in run_shell(shop, command)[1]


@pytest.mark.parametrize("command", [each for each, rule in COMMANDS.items() if "action" not in rule])
def test_a_command_of_a_runbook_runs(shop, command):
    rule = COMMANDS[command]
    line = command if PROGRAM.match(command) else f"borealis sql NAME -c {shlex.quote(command)}"
    succeeds, output = run_shell(shop, line, administrator=rule.get("administrator", False))
    assert succeeds == ("error" not in rule), output
    assert rule.get("error", "") in output
    shop.until(lambda: shop.settled() and shop.healthy(1), "the command has harmed the cluster")


@pytest.mark.parametrize(
    "name", [name for name, action in CATALOGUE["actions"].items() if {"spec", "request"} & {*action}]
)
def test_the_request_of_a_remedy_is_admitted(shop, name):
    action = CATALOGUE["actions"][name]
    patch = shlex.quote(json.dumps({"spec": action.get("spec")}))
    command = action.get("request") or f"kubectl patch dbcluster NAME --type merge -p {patch}"
    dry_run = "" if command.startswith("kubectl get") else " --dry-run=server"
    succeeds, output = run_shell(shop, command + dry_run, administrator=action.get("administrator", False))
    assert succeeds, output
    assert not re.search("unknown field|no change", output), output


def test_sessions_are_closed_to_a_user_who_may_not_read_secrets(shop, monkeypatch):
    monkeypatch.setattr("tests.remedies.user.READABLE", ("dbclusters", "pods", "services"))
    for flags in ("", "--terminate all --yes"):
        succeeds, output = run_shell(shop, f"borealis sessions NAME {flags}")
        assert not succeeds
        assert "secrets/shop-master" in output


@pytest.mark.mysql
def test_the_remedies_of_mysqls_refusals_work_for_an_application(mysql_binaries):
    with running_shop("mysql") as local:
        web = Application(local.uri())
        web.run("create table bare select 1 v", "create table keyed (k int key) select 1 k")
        web.run("create trigger kept after delete on bare for each row do 0")
        web.run("alter table keyed drop primary key, add id int auto_increment key")
        for statement, remedy in REFUSED.items():
            with pytest.raises(pymysql.NotSupportedError, match="Borealis refuses"):
                web.run(statement)
            web.run(*remedy.split(";"))
        numbering = "alter table é modify k int auto_increment, algorithm = copy"
        web.run("create table é (k int key)", "set names dec8")
        with pytest.raises(pymysql.NotSupportedError, match="run SET NAMES utf8mb4"):
            web.run(numbering.encode("latin-1"))
        web.run("set names utf8mb4", numbering)
        web.run("create table last (i int key)")
        web.close()
        local.until(lambda: local.ask("show tables like 'last'", reader=True), "replay has stopped")
        for query in ("select id from bare", "select concat(id, c) from keyed", "select e from moods"):
            assert local.ask(query, reader=True) == local.ask(query)
