"""A cluster of MySQL in local mode."""

from borealis_engine.contract.engines import MYSQL
from borealis_manage.operations.access import Login

from benchmarks.cluster import MeasuredCluster
from benchmarks.mysql.server import Server


class MysqlCluster(MeasuredCluster[Server]):
    """A cluster whose clients are PyMySQL and sysbench."""

    engine = MYSQL

    def describe(self, login: Login) -> Server:
        """Return a login as PyMySQL takes it."""
        return Server(host=login.host, port=login.port, user=login.user, name=login.database, password=login.password)
