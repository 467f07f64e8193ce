"""A context variable with the DBCluster that is being reconciled, which is added to log messages that name none."""

from contextvars import ContextVar
from typing import Final

CLUSTER: Final[ContextVar[str]] = ContextVar("cluster", default="")  # namespace/name
