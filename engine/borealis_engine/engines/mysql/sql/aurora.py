"""Answers what drivers and tools that were written for Aurora MySQL ask a server.

The plugin declares the variables, and `plugin.edits` puts HOST_STATUS_QUERY into the queries that need it.
"""

import json
from collections.abc import Mapping
from typing import Final

from borealis_engine.contract.topology import Topology
from borealis_engine.engines.mysql.sql.schema import AGENT_ACCOUNT
from borealis_engine.engines.mysql.sql.session import Session, Sessions

HOST_STATUS: Final = "replica_host_status"
STATUS_VIEW: Final = "ro_replica_status"  # in the schema mysql, with the same rows
_ROWS: Final = (
    "select SERVER_ID, if(writes, 'MASTER_SESSION_ID', SERVER_ID) SESSION_ID, cast(null as double) CPU, "
    "cast(null as double) REPLICA_LAG_IN_MILLISECONDS, 1 IS_CURRENT, now(6) LAST_UPDATE_TIMESTAMP from {}"
    "json_table({}, "
    "'$[*]' columns (SERVER_ID varchar(100) charset utf8mb4 path '$[0]', writes int path '$[1]')) instances"
)
HOST_STATUS_QUERY: Final = _ROWS.format("", "@@borealis_instances")
# The view's definition also reaches servers that lack the variable: earlier releases, and replicas outside the cluster
_VIEW_QUERY: Final = _ROWS.format(
    "performance_schema.global_variables, ", "if(variable_name = 'borealis_instances', variable_value, '[]')"
)
_RETENTION: Final = "binlog retention hours"
# The DBCluster is the only source of the retention, so the first procedure can merely confirm it
_PROCEDURES: Final[Mapping[str, str]] = {
    "rds_set_configuration": f"""(name VARCHAR(100), value INT) NO SQL SQL SECURITY INVOKER
BEGIN
  DECLARE remedy VARCHAR(128) DEFAULT CONCAT(
    'the DBCluster determines how long the binlog is retained: ',
    COALESCE(CONCAT('set spec.binlogRetention to ', NULLIF(value, 0), 'h'), 'remove spec.binlogRetention')
  );
  IF NOT name <=> '{_RETENTION}' THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'the only name that Borealis accepts is "{_RETENTION}"';
  ELSEIF value > @@binlog_expire_logs_seconds DIV 3600 THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = remedy;
  ELSEIF COALESCE(value, 0) < @@binlog_expire_logs_seconds DIV 3600 THEN
    SIGNAL SQLSTATE '01000' SET MESSAGE_TEXT = remedy;
  END IF;
END""",
    "rds_show_configuration": f"""() NO SQL SQL SECURITY INVOKER
SELECT '{_RETENTION}' AS name, NULLIF(@@binlog_expire_logs_seconds DIV 3600, 0) AS value,
  'spec.binlogRetention of the DBCluster, in whole hours' AS description""",
}
_OBJECTS: Final[Mapping[str, str]] = {
    **{name: f"PROCEDURE mysql.{name}{rest}" for name, rest in _PROCEDURES.items()},
    STATUS_VIEW: f"VIEW mysql.{STATUS_VIEW} AS {_VIEW_QUERY}",
}
_PRESENT: Final = """
    select routine_name from information_schema.routines where routine_schema = 'mysql'
    union all select table_name from information_schema.views where table_schema = 'mysql'
"""


def list_instances(topology: Topology, *, is_writer: bool) -> list[tuple[str, int]]:
    """Return the name of each instance, with 1 for the writer and 0 for a reader.

    An instance reports its own change of role immediately. The operator notifies the others a moment later.
    """
    writers = {topology.instance} if is_writer else {topology.writer} - {topology.instance}
    names = sorted({topology.instance, topology.writer, *topology.readers} - {""})
    return [(name, int(name in writers)) for name in names]


async def show_topology(sessions: Sessions, topology: Topology, *, is_writer: bool) -> None:
    """Set @@aurora_server_id, @@innodb_read_only and the rows of replica_host_status."""
    instances = json.dumps(list_instances(topology, is_writer=is_writer), separators=(",", ":"))
    statement = "set global aurora_server_id = %s, global borealis_is_reader = %s, global borealis_instances = %s"
    await sessions.rows(statement, (topology.instance, not is_writer, instances))


async def create_objects(session: Session) -> None:
    """Create the routines and the view that the database lacks, in a session whose statements are logged."""
    present = {name for (name,) in await session.rows(_PRESENT)}
    for name, definition in _OBJECTS.items():
        if name not in present:
            await session.rows(f"CREATE DEFINER = {AGENT_ACCOUNT} {definition}")
