"""Static facts about each SQL engine, for the operator and the CLI. An engine's behaviour is in `sql_engine`."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final

from borealis_engine.contract import mysql_parameters
from borealis_engine.contract.settings import FIXED, OWN


@dataclass(frozen=True, slots=True, kw_only=True)
class EngineProfile:
    """The names, versions and conventions of one SQL engine."""

    name: str  # the value of `spec.engine` and of BOREALIS_ENGINE, and the name of the clients' port
    aliases: tuple[str, ...]  # other values of `spec.engine` that mean the same
    title: str  # the product name, for messages
    versions: tuple[str, ...]  # the supported major versions, oldest first
    usual: str  # the newest version chosen by default; a later one is chosen only if no other is installed
    os_user: str  # the OS user that runs the server, if the agent is root and this user exists
    runs_as_root: bool = False  # the server may run as root if no other user can read its libraries
    port: int  # to which clients connect
    client_speaks_first: bool = False  # so a connection that ends without a byte was only a probe
    scheme: str  # of connection URIs
    default_database: str  # to which clients connect if the spec names no database
    reserved_prefix: str  # no database and no user may begin with it
    reserved_names: frozenset[str]  # no database and no user may have one of them
    own_parameters: Mapping[str, str] = field(hash=False, repr=False)  # that Borealis sets itself, with the reasons
    fixed_parameters: Mapping[str, str] = field(hash=False, repr=False)  # the values of some of them
    worthwhile_log: int  # bytes of log that take a few seconds to replay, and so justify a new page image
    fetch_s: float  # seconds for which replay waits when a chunk of pages is missing

    def choose_version(self, available: Collection[str]) -> str:
        """Return the major version to use when the user names none.

        This is the newest `available` version that is not newer than the engine's default, `usual`. If all available
        versions are newer, it is the oldest of them.
        """
        end = self.versions.index(self.usual) + 1
        return next(each for each in (*reversed(self.versions[:end]), *self.versions[end:]) if each in available)


POSTGRESQL: Final = EngineProfile(
    name="postgresql",
    aliases=("aurora-postgresql",),
    title="PostgreSQL",
    versions=("15", "16", "17", "18", "19"),
    usual="18",
    os_user="postgres",
    port=5432,
    client_speaks_first=True,
    scheme="postgresql",
    default_database="postgres",
    reserved_prefix="pg_",
    reserved_names=frozenset(
        {"postgres", "public", "none", "current_user", "session_user", "user", "template0", "template1"}
    ),
    own_parameters=OWN,
    fixed_parameters=FIXED,
    worthwhile_log=64 << 20,
    fetch_s=0.0003,  # its log names the pages, so an instance fetches many together
)
MYSQL: Final = EngineProfile(
    name="mysql",
    aliases=("aurora-mysql",),
    title="MySQL",
    versions=("8.4", "9.7"),
    usual="8.4",
    os_user="mysql",
    runs_as_root=True,
    port=3306,
    scheme="mysql",
    default_database="",  # a session needs none
    reserved_prefix="mysql.",
    reserved_names=frozenset({"mysql", "information_schema", "performance_schema", "sys"}),
    own_parameters=mysql_parameters.OWN,
    fixed_parameters=mysql_parameters.FIXED,
    worthwhile_log=8 << 20,  # a replica repeats the writer's work, and a small transaction has 300 bytes
    fetch_s=0.003,  # its log names rows, so each page is a request of its own
)
DEFAULT_ENGINE: Final = POSTGRESQL  # where a spec or a pod's environment names none
ENGINES: Final[Mapping[str, EngineProfile]] = {  # by name and by alias
    name: engine for engine in (POSTGRESQL, MYSQL) for name in (engine.name, *engine.aliases)
}
