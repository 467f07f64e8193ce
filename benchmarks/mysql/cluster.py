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

    def await_materializer(self) -> None:
        """Wait until the materializer has replayed all log of this moment, and has published any image that is due."""
        end, statuses = self.flushed(), self.statuses()
        self.until(
            lambda: any(each.replay_lsn >= end for each in statuses.materializers()),
            "the materializer stays behind", seconds=FOLLOW_S, pause=ASK_S,
        )  # fmt: skip
        await_idle(self, IDLE_S)
