"""The command behaves as kubectl's users expect: flags, credentials, errors, its name as a plugin, and completion."""

import json
import os
import socket
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
import typer
import yaml
from borealis_local.state import read_identity
from borealis_manage.cli.main import Borealis, app

pytestmark = pytest.mark.long
PROGRAMS = Path(sys.executable).parent
FORBIDDEN = 'dbclusters.borealis.dev is forbidden: User "ann" cannot list resource "dbclusters" in the namespace "a"'


def write_kubeconfig(path, cluster, user):
    config = {
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "test", "user": user}],
    }
    path.write_text(yaml.safe_dump(config))
    return path


@pytest.mark.parametrize(
    "line", ["-n {} -o json snapshot list", "snapshot --namespace={} list -ojson", "-n{} snapshot --output=json ls"]
)
def test_shared_flags_may_stand_anywhere(borealis, served, home, line):
    home.put("Snapshot", "first", clusterName="shop")
    shown = borealis("--kubeconfig", served.kubeconfig, *line.format(home.name).split()).stdout
    assert [each["metadata"]["namespace"] for each in json.loads(shown)["items"]] == [home.name]


def test_a_wrong_word_behind_a_flag_is_named(borealis):
    assert "Did you mean 'create'" in borealis("-n", "a", "craete", code=2).stderr
    assert "No such option: --context" in borealis("--context", "a", "local", "down", code=2).stderr


def test_the_flag_comes_before_the_variables(borealis, served, tmp_path, monkeypatch):
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "other"))
    monkeypatch.setenv("BOREALIS_STATE", str(tmp_path))
    borealis("list", "--kubeconfig", served.kubeconfig)
    assert "does not exist: correct --kubeconfig" in borealis("list", "--kubeconfig", tmp_path / "x", code=1).stderr


def test_credentials_may_come_from_a_plugin(borealis, served, tmp_path):
    cluster = yaml.safe_load(served.kubeconfig.read_text())["clusters"][0]["cluster"]
    version = "client.authentication.k8s.io/v1"

    def run(token, program="echo", code=0):
        answer = json.dumps({"apiVersion": version, "kind": "ExecCredential", "status": {"token": token}})
        user = {"exec": {"apiVersion": version, "command": program, "args": [answer]}}
        return borealis("list", "--kubeconfig", write_kubeconfig(tmp_path / "config", cluster, user), code=code).stderr

    run(read_identity(served).token)
    assert "does not accept your credentials: log in again" in run("expired", code=1)
    assert "false has given no credentials for context test" in run("", "false", code=1)


@pytest.mark.parametrize(
    ("code", "body", "told"),
    [
        (404, "404 page not found\n", "lacks Borealis's CRDs: install its chart"),
        (404, '{"message": "the server could not find the requested resource"}', "lacks Borealis's CRDs"),
        (403, json.dumps({"message": FORBIDDEN}), f"{FORBIDDEN}: ask an administrator"),
    ],
    ids=["no group", "no kind", "no right"],
)
def test_a_refusal_is_one_sentence_with_its_remedy(borealis, tmp_path, code, body, told):
    class Refusing(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response_only(code)
            self.end_headers()
            self.wfile.write(body.encode())

    with HTTPServer(("127.0.0.1", 0), Refusing) as server:
        config = write_kubeconfig(tmp_path / "config", {"server": f"http://127.0.0.1:{server.server_port}"}, {})
        threading.Thread(target=server.handle_request, daemon=True).start()
        (line,) = borealis("sql", "shop", "--kubeconfig", config, code=1).stderr.splitlines()
    assert told in line


def test_a_server_that_is_away_is_one_sentence(borealis, tmp_path):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        server = f"http://127.0.0.1:{closed.getsockname()[1]}"
        told = borealis("list", "--kubeconfig", write_kubeconfig(tmp_path / "config", {"server": server}, {}), code=1)
    remedy = "check the network, or choose another --context"
    assert told.stderr == f"borealis: context test ({server}) does not answer (Connection refused): {remedy}\n"


def test_as_a_plugin_help_and_remedies_say_kubectl(run, monkeypatch):
    monkeypatch.setattr(sys, "argv", ["/usr/bin/kubectl-borealis"])
    assert "  kubectl borealis snapshot create shop" in run("snapshot", "create", "--help").stdout
    told = run("sql", "none", code=1).stderr
    assert (told.startswith("kubectl borealis: "), "see `kubectl borealis list -A`" in told) == (True, True)


def test_late_groups_are_listed_with_their_own_summaries():
    root = typer.main.get_command(app)
    for name, late in Borealis.late.items():
        own = root.get_command(None, name).get_short_help_str(80)
        assert own == (late.summary or own) != ""


@pytest.mark.parametrize(
    ("words", "listed", "unneeded"),
    [
        ((), "ledger", {"borealis_local"}),
        (("clone",), "--timeout", {"borealis_local", "borealis_engine.contract.status", "borealis_manage.cli.sql"}),
        (("local",), "kubeconfig", {"aiohttp", "celpy", "borealis_manage.cli.status"}),
    ],
    ids=["all", "clone", "local"],
)
def test_a_command_loads_nothing_slow_that_it_does_not_need(words, listed, unneeded):
    code = "import sys\nfrom borealis_manage.cli.main import main\ntry: main()\nfinally: print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", code, *words, "--help"], capture_output=True, text=True, check=True)
    shown, _, modules = done.stdout.rstrip().rpartition("\n")
    assert listed in shown
    assert (unneeded | {"psycopg", "kubernetes", "obstore"}).intersection(modules.split()) == set()


def test_bash_and_kubectl_complete_names(borealis, served, home):
    variables = {**os.environ, "PATH": f"{PROGRAMS}:{os.environ['PATH']}", "KUBECONFIG": str(served.kubeconfig)}
    home.put("Snapshot", "first", clusterName="shop")

    def ask(*words):
        return subprocess.run(words, env=variables, capture_output=True, text=True, timeout=60, check=True).stdout

    script = borealis("completion", "bash").stdout
    press = (
        f'COMP_WORDS=(borealis -n {home.name} delete s); COMP_CWORD=4; _borealis_completion borealis; echo "$COMPREPLY"'
    )
    assert ask("bash", "-c", f"{script}\n{press}") == "shop\n"
    words = ("snapshot", "restore", "--state", served.root, "-n", home.name, "")
    assert ask(PROGRAMS / "kubectl_complete-borealis", *words) == "first\n"
    for shell in ("zsh", "fish"):
        assert f"_BOREALIS_COMPLETE=complete_{shell}" in borealis("completion", shell).stdout
