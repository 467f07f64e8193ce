"""What the imports of all SQL engines share: their phases, their options, and the steps that the command calls."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final, Protocol

from borealis_engine.contract.text import abridge

from borealis_manage.errors import CommandError, InvalidArgument, InvalidState, NotInstalled, Unavailable
from borealis_manage.phrases import Action, Argument

SCHEMA: Final = "borealis_import"  # the schema in the target that stores the import's state
APPLICATION: Final = "borealis import"
AWAY_S: Final = 120.0  # how long a server may be unreachable during a wait, as in a failover
CLOSE_S: Final = 15.0  # a target that catches up within this time is considered current
NAMED: Final = 10  # the maximum number of list items in a message
FROM = Argument("from")
TO = Argument("to")
INSIDE = Argument("from-inside")
DUMP = Argument("dump")
LEAVE_OUT = Argument("leave-out")
TIMEOUT = Argument("timeout")
IMPORT = Action("import")
ACCEPT = Action("import", argument=Argument("accept-differences"))
SEE_HELP: Final = ("see ", Action("import", argument=Argument("help")))
RESTART: Final = ("run ", Action("import abort"), ", and import into a new cluster")
STOP_WRITES: Final = "stop all that writes to the source, and run the cut-over again"


class ServerUnreachable(Unavailable):
    """A server could not be reached, or closed the connection."""


class Phase(IntEnum):
    """The phase that an import has reached. It is stored in the target database by name, not by number."""

    SCHEMA = 1  # PostgreSQL: the target has roles and schema. MySQL: the import owns the target's databases
    STARTED = 2  # rows may be copied. A subscription runs, if there is one; its slot must never be made again
    REHEARSED = 3  # the last rehearsal of the cut-over has succeeded
    COPIED = 4  # PostgreSQL: the target also has all that is not replicated
    VERIFIED = 5  # the rows are complete, and no more changes are replicated
    DONE = 6
    ABORTED = 7


@dataclass(frozen=True, slots=True, kw_only=True)
class BeginOptions:
    """The options for starting or resuming an import."""

    by_dump: bool
    leave_out: list[str]
    accept_differences: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class CutoverOptions:
    """What a cut-over checks, and how long it waits for the last changes."""

    verify: bool
    ignore_sessions: bool
    accept_differences: bool
    seconds: float


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportOutline:
    """The summary of an import that the command prints."""

    name: str
    phase: Phase
    databases: list[str]  # of the target; empty if the user has named none
    replicated: int  # the number of replicated tables
    notes: list[str]
    from_file: bool = False  # then there is no cut-over


class Importer(Protocol):
    """The import from one source into one target. Each step can be interrupted, and raises CommandError if it fails."""

    @property
    def when_interrupted(self) -> str:
        """The warning to print when the command is interrupted."""

    @property
    def when_caught_up(self) -> str:
        """The message to print when the target has caught up, which explains how later changes are applied."""

    def begin(self, options: BeginOptions) -> ImportOutline:
        """Copy the accounts and the schema, unless an earlier run has already done so."""

    def await_rehearsal(self) -> Phase:
        """Wait until the rows are copied, do a trial run of the cut-over, and return the import's phase."""

    def keep_following(self) -> Phase:
        """Keep applying the source database's changes until the import ends.

        Return immediately if the target server replicates without this command, as PostgreSQL's subscription does.
        """

    def read_outline(self) -> ImportOutline:
        """Return the import's phase and summary."""

    def check_replication(self) -> str:
        """Describe the replication's progress, or return "" if there is no replication. Fail if it has stopped."""

    def check_schema(self) -> None:
        """Raise CommandError if the import is in progress, and the source's schema has changed since it was copied."""

    def read_time(self, phase: Phase) -> str:
        """Return when the cut-over took place, or when its trial run did if `phase` is REHEARSED.

        Return "" for the import of a dump file, which has no cut-over.
        """

    def cut_over(self, options: CutoverOptions) -> list[str]:
        """Finish the import: copy the remaining data, verify it against the source, and return any warnings."""

    def abort(self) -> None:
        """Abort the import, and remove the objects that it created on the source."""


def name_some(items: Sequence[str]) -> str:
    """Join the first few items for a message, followed by "and N more" if there are others."""
    return abridge(items, NAMED)


def explain_busy() -> CommandError:
    """Return the error that reports that another command is already working on this import."""
    return InvalidState(
        ("another ", IMPORT, " is already running on the target"), remedy="wait for it, or end it", reason="Busy"
    )


def explain_not_started() -> CommandError:
    """Return the error for an import that has not copied the schema yet."""
    return InvalidState("the import has not started yet", remedy=("run ", IMPORT, " again"), reason="NotStarted")


def explain_no_connection(label: str, cause: str) -> ServerUnreachable:
    """Return the error for a failed connection. `label` is "source" or "target"."""
    return ServerUnreachable(f"cannot connect to the {label} ({cause})", remedy="check its address, user and password")


def explain_newer_record(cause: Exception) -> CommandError:
    """Return the error for import state in the target that is unreadable because a later release wrote it."""
    return NotInstalled(f"cannot read the record of the import ({cause})", remedy="use the release that began it")


def explain_late_argument(argument: Argument, value: str = "") -> CommandError:
    """Return the error for an option that is accepted only when an import is first started."""
    given = Argument(argument.name, value and repr(value))
    return InvalidArgument(
        ("this import began without ", given), field=argument, remedy=("do not give it, or ", *RESTART)
    )


def require_no_writers(writers: Sequence[str]) -> None:
    """Raise CommandError unless `writers`, the sessions that may still write on the import's source, is empty."""
    if writers:
        raise InvalidState(
            f"the source has sessions that may write ({name_some(writers)})",
            remedy=(f"{STOP_WRITES}; add ", Argument("ignore-sessions"), " if they only read"),
            reason="SourceInUse",
        )


def require_same_source(recorded: str, found: str) -> None:
    """Raise CommandError if the import began with another source."""
    if found != recorded:
        raise InvalidArgument(
            (f"the target imports {recorded}, but ", FROM, f" leads to {found}"),
            field=FROM,
            remedy=("correct ", FROM),
            reason="OtherSource",
        )


def require_abortable(phase: Phase) -> None:
    """Raise CommandError if it is too late to abort, because the cut-over has already verified the data."""
    if phase in (Phase.VERIFIED, Phase.DONE):
        raise InvalidState(
            "the target is complete, so nothing can be aborted",
            remedy=(Action("import cutover"), " cleans up"),
            reason="Complete",
        )
