"""Reads an instance's binlog with mysqlbinlog, as a consumer of changes does."""

import re
import subprocess

from borealis_engine.testing.programs import find_programs
from borealis_local.local_cluster import LocalCluster
from borealis_manage.mysql_uri import parse_mysql_uri

EXECUTED = "select @@global.gtid_executed"


def render_consumer(endpoint: str, known: str, *options: str, client: str = "mysql-9.7") -> list[str]:
    """Return the command that reads the binlog at the URI `endpoint` after the GTIDs `known`."""
    uri = parse_mysql_uri(endpoint)
    login = [f"--host={uri.host}", f"--port={uri.port}", f"--user={uri.user}", f"--password={uri.password}"]
    source = ["--read-from-remote-source=BINLOG-DUMP-GTIDS", f"--exclude-gtids={known}", "--to-last-log"]
    program = str(find_programs(client) / "mysqlbinlog")
    return [program, "--no-defaults", *login, *source, "--verify-binlog-checksum", *options, ""]


def list_gtids(output: bytes) -> list[str]:
    return re.findall(r"GTID_NEXT= '([-0-9a-f]+:\d+)'", output.decode(errors="replace"))


def check_binlog(local: LocalCluster, known: str, *, reader: bool = False, client: str = "mysql-9.7") -> list[str]:
    """Check that a consumer gets each transaction after the GTIDs `known` exactly once, and return their GTIDs."""
    [executed] = local.ask(EXECUTED, reader=reader)
    command = render_consumer(local.uri(reader=reader), known, client=client)
    done = subprocess.run(command, capture_output=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
    received = list_gtids(done.stdout)
    assert len(received) == len(set(received))
    assert local.ask(f"select gtid_subtract('{executed}', '{known},{','.join(received)}')") == [""]
    return received
