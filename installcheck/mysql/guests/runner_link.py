"""A suite's end of the socket to `installcheck.mysql.suites`."""

import json
import os
import socket

_RUNNER = socket.socket(fileno=int(os.environ["RUNNER_SOCKET"]))


def report(test: str, outcome: str, error: str = "") -> None:
    """Tell the runner that a test has passed, has failed or was skipped."""
    _RUNNER.sendall(json.dumps([test, outcome, error]).encode() + b"\n")


def compare(test: str) -> None:
    """Wait until the runner has compared reader and writer."""
    report(test, "")
    _RUNNER.recv(1)
