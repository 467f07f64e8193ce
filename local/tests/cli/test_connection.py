"""Which Kubernetes the top-level commands talk to."""

import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from borealis_local.cli import background, commands
from borealis_local.cli.connection import connect
from borealis_local.errors import CommandError
from borealis_local.state import ENV_STATE, LOCAL_CONTEXT, State

pytestmark = pytest.mark.slow


@pytest.fixture
def state(monkeypatch: pytest.MonkeyPatch) -> Iterator[State]:
    """Yield local mode in the default directory; the default kubeconfig calls the same server `home`."""
    with tempfile.TemporaryDirectory(prefix="blc") as home:
        made = State(root=Path(home))
        background.start(made, operator=False)
        Path(home, ".kube").mkdir()
        Path(home, ".kube/config").write_text(made.kubeconfig.read_text().replace(LOCAL_CONTEXT, "home"))
        monkeypatch.setenv("HOME", home)
        monkeypatch.delenv("KUBECONFIG", raising=False)
        monkeypatch.delenv(ENV_STATE, raising=False)
        monkeypatch.setattr(commands, "default_directory", lambda *_, **__: made.root)
        yield made
        background.stop(made)


def test_what_the_user_names_comes_first(state: State, monkeypatch: pytest.MonkeyPatch) -> None:
    assert connect(None, "").place.startswith("local mode")
    named = connect(state.root, "home")
    assert (named.place.split()[:2], named.local) == (["context", "home"], False)
    assert named.items("/api/v1/nodes")
    with pytest.raises(CommandError, match=r"absent.*--context"):
        connect(state.root, "absent")

    monkeypatch.setenv("KUBECONFIG", str(state.kubeconfig))
    assert connect(None, "").place.startswith(f"context {LOCAL_CONTEXT}")
    background.stop(state)
    assert connect(state.root, "").place.startswith("local mode")

    monkeypatch.delenv("KUBECONFIG")
    with pytest.raises(CommandError, match=r"context home .* does not answer"):
        connect(None, "").items("/api/v1/nodes")
