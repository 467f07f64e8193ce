"""A cluster of MySQL in local mode."""

from typing import Final

from borealis_engine.contract.engines import MYSQL
from borealis_engine.contract.status import Role
from borealis_manage.operations.access import Login

from benchmarks.local_cluster import LocalCluster
from benchmarks.mysql.server import FOLLOW_S, Server
from benchmarks.processes import BenchmarkFailed
from benchmarks.settling import await_idle

ASK_S: Final = 0.25  # each question for a status is a TLS handshake
IDLE_S: Final = 0.5
FILLER: Final = 1 << 20  # bytes of a row


class MysqlCluster(LocalCluster[Server]):
    """A cluster whose clients are PyMySQL and sysbench."""

    engine = MYSQL

    def describe(self, login: Login) -> Server:
        """Return a login as PyMySQL takes it."""
        return Server(host=login.host, port=login.port, user=login.user, name=login.database, password=login.password)

    def flushed(self) -> int:
        """Return the durable LSN as the writer's agent reports it; mysqld knows no LSN of the volume."""
        ends = [each.durable_lsn for each in self.statuses().instances() if each.role is Role.WRITER]
        if not ends:
            raise BenchmarkFailed(f"no instance reports that it is the writer: {self.status()}")
        return max(ends)

    def start_materializer(self) -> None:
        """Write so much log that the operator starts a materializer, as every cluster in use has one."""
        rows = [f"INSERT INTO filler VALUES (REPEAT('x', {FILLER}))"] * (MYSQL.worthwhile_log // FILLER + 1)
        self.database.ask("CREATE TABLE filler (payload longblob)", *rows, "DROP TABLE filler")
        self.await_materializer()

    def await_materializer(self) -> None:
        """Wait until the materializer has replayed all log of this moment, and has published any image that is due."""
        end, statuses = self.flushed(), self.statuses()
        self.until(
            lambda: any(each.replay_lsn >= end for each in statuses.materializers()),
            "the materializer stays behind",
            seconds=FOLLOW_S,
            pause=ASK_S,
        )
        await_idle(self, IDLE_S)
