"""The errors of the PostgreSQL side, by blame.

PostgresError
├── BinariesMissing    there is no usable PostgreSQL on this machine; the message names the remedy
├── PlaceUnusable      a directory from the environment is unusable; the message names the variable
├── CommandFailed      initdb, postgres --single or another program of PostgreSQL failed
├── AttachFailed       a data directory cannot be made from the image and the log, or does not follow
│   ├── DiskTooSmall   the disk does not hold what PostgreSQL needs to start
│   └── StandbyClosed  it follows, but admits no session before a transaction ends, or it is promoted
├── CaptureFailed      no image can be made of a data directory as it is
│   └── DirectoryDamaged   a page has a wrong checksum: the directory has to be made anew
├── DirectorySpent     a materializer gives up its directory, and goes on from its newest image
├── ServerDied         PostgreSQL ended, or did not answer in time
│   └── SessionLost    an agent's session was ended or cancelled; a new one tells whether PostgreSQL runs
├── PromotionFailed    the instance cannot become the writer
└── SpecInvalid        PostgreSQL cannot have roles and databases as specified
"""


class PostgresError(Exception):
    """The base of all errors of the PostgreSQL side."""


class BinariesMissing(PostgresError):
    """There is no usable PostgreSQL on this machine. The message names the remedy."""


class PlaceUnusable(PostgresError):
    """A directory from the environment is unusable for PostgreSQL. The message names the variable."""


class CommandFailed(PostgresError):
    """A program of PostgreSQL failed. The message contains its output."""


class AttachFailed(PostgresError):
    """A data directory cannot be made from the image and the log, or its PostgreSQL does not follow the volume."""


class DiskTooSmall(AttachFailed):
    """The disk does not hold what PostgreSQL needs to start."""


class StandbyClosed(AttachFailed):
    """PostgreSQL follows, but admits no session before a transaction of the writer ends, or it is promoted."""


class CaptureFailed(PostgresError):
    """No image can be made of a data directory as it is. The message names the file."""


class DirectoryDamaged(CaptureFailed):
    """A page of a data directory has a wrong checksum. The volume has a good one."""


class DirectorySpent(PostgresError):
    """A materializer gives up its directory, and goes on from its newest image."""


class ServerDied(PostgresError):
    """PostgreSQL ended, or did not answer in time."""


class SessionLost(ServerDied):
    """An established session was ended, or replay cancelled its statement. PostgreSQL may still run."""


class PromotionFailed(PostgresError):
    """The instance cannot become the writer."""


class SpecInvalid(PostgresError):
    """PostgreSQL cannot have the roles and databases that the specification asks for."""
