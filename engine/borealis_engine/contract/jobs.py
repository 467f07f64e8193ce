"""Jobs: pods that run one task inside Kubernetes on behalf of the CLI or the console.

A job reads its request from the environment, and writes one `JobMessage` in each line of its log.
Invariant: a message has no readable row and no password, because more users may read logs than Secrets.

See docs/design/undo.md#jobs.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Self

ENV_JOB_REQUEST: Final = "BOREALIS_JOB_REQUEST"  # JSON
ENV_JOB_LOGINS: Final = "BOREALIS_JOB_LOGINS"  # a folder with CLUSTER.password and CLUSTER.crt for each cluster
LABEL_JOB: Final = "borealis.dev/job"  # its value is the kind of job


def job_label(cluster: str) -> str:
    """Return the pod label that lets a job pod, run for the CLI or console, through the cluster's NetworkPolicy."""
    return f"job.borealis.dev/{cluster}"


class MessageKind(StrEnum):
    """The type of a message that a job pod prints for the CLI or console. A result or a failure comes last."""

    PROGRESS = "progress"
    RESULT = "result"
    FAILURE = "failure"


@dataclass(frozen=True, slots=True)
class JobMessage:
    """A message from a job pod to the CLI or console that started it, sent as one line of the pod's log."""

    kind: MessageKind
    text: str  # JSON if the message is a result
    error: Mapping[str, str] | None = None  # of a failure: code, remedy and reason

    def render(self) -> str:
        """Return the log line, without a trailing newline."""
        return json.dumps({"job": self.kind, "text": self.text, "error": self.error})

    @classmethod
    def parse(cls, line: str) -> Self | None:
        """Return the message of a line; None for any other output, such as a traceback."""
        try:
            found = json.loads(line)
            return cls(MessageKind(found["job"]), found["text"], found["error"])
        except KeyError, TypeError, ValueError:
            return None


class JobFailed(Exception):
    """A job failed with an error to show to the user. `code` names a class of `borealis_manage.errors`."""

    def __init__(self, problem: str, *, code: str = "OperationFailed", remedy: str = "", reason: str = "") -> None:
        super().__init__(problem)
        self.message = JobMessage(MessageKind.FAILURE, problem, {"code": code, "remedy": remedy, "reason": reason})
