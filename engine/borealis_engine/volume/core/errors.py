"""The exceptions of the log protocol's state machines, classified by cause.

CoreError
├── Misuse          the I/O layer called a state machine in the wrong state, or passed log out of order
└── SafetyViolated  an operation was refused because it would break an invariant of the volume; always a bug
"""


class CoreError(Exception):
    """Base class of the errors that the log protocol's state machines raise."""


class Misuse(CoreError):
    """The I/O layer called the state machine in the wrong state, or passed log out of order."""


class SafetyViolated(CoreError):
    """An operation would break an invariant of the volume. The node that detects it takes itself out of service."""
