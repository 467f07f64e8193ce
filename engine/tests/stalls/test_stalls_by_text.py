"""No statement, message or script stalls the event loop. A regular expression does that from any thread."""

import asyncio
import json
import os
from contextlib import AsyncExitStack, contextmanager

import pytest
from borealis_engine.contract.audit import AuditRules, LogExport
from borealis_engine.engines.mysql import mysqld
from borealis_engine.engines.mysql.plugin.frames import SIZE
from borealis_engine.engines.mysql.plugin.questions import Question
from borealis_engine.engines.mysql.plugin.records import ReportParser, parse_report
from borealis_engine.engines.mysql.plugin.row_order import RowOrder
from borealis_engine.engines.mysql.plugin.vetting import ClusterTerms, StatementCheck
from borealis_engine.engines.mysql.sql import active_sessions as mysql_sessions
from borealis_engine.engines.postgres.audit.collector import HEAD, JsonLog
from borealis_engine.engines.postgres.hba import report_plaintext
from borealis_engine.engines.postgres.proxy.logins import LoginParser
from borealis_engine.engines.postgres.serverlog import RedoFailure, ServerLog
from borealis_engine.engines.postgres.sql import active_sessions as postgres_sessions
from borealis_engine.instance.agent.monitoring.history.load import LoadHistory
from borealis_engine.instance.sql_engine.setup import Admission
from borealis_engine.instance.sql_engine.values import ActiveSession
from borealis_engine.offsite.audit.trail import LogTrail
from borealis_engine.service.host.log_reader import READ
from borealis_engine.testing.stalls import without_stall

pytestmark = pytest.mark.long
AUDIT = AuditRules(classes=("ddl", "read"), roles=("app",), retention_days=1)
# Beginnings of what the parsers look for. Each is repeated, and never ends
PIECES = (
    "a", " ", "'", '"', "\\", "$a", "$a$ $b", "(", "/*", "1,", "é", "\n", "://a:",
    "password ", "password='", "password $a$", "identified by ", "alter role ", " at or near ", 'identity="',
    "set_var(", 'pg_hba.conf rejects connection for host "", user "',
)  # fmt: skip


def repeat(piece, size):
    return f"password no encryption {piece * (size // len(piece.encode()))}!"


def read_server_text(text):
    """Do what `PostgresServer.start` does with each piece of the log."""
    RedoFailure().read(text)
    report_plaintext(text, Admission())


@contextmanager
def open_pipe():
    pipe, other_end = os.pipe()
    try:
        yield pipe
    finally:
        os.close(pipe)
        os.close(other_end)


def read_json_log(piece):
    trail = LogTrail(LogExport(audit=AUDIT), cluster="c", instance="i", print_lines=len)
    common = {"timestamp": "2026-05-04 03:02:01.000 UTC", "pid": 1, "user": "app"}
    text = repeat(piece, HEAD // 2)
    messages = (
        {"error_severity": "ERROR", "message": repeat(piece, 2 * HEAD), "func_name": "exec_stmt_raise"},
        {"error_severity": "ERROR", "message": " at or near x", "statement": text, "func_name": "scanner_yyerror"},
        {"error_severity": "LOG", "message": f"AUDIT: SESSION,1,1,DDL,DO,,,{text}", "func_name": "log_audit_event"},
    )
    with open_pipe() as pipe:
        reader = JsonLog(pipe, trail, read_server_text, lambda: None)
        for message in messages:
            reader._pass_on(json.dumps(common | message, separators=(",", ":"), ensure_ascii=False).encode() + b"\n")


def read_text_log(piece):
    with open_pipe() as pipe:
        ServerLog(pipe, read_server_text, lambda: None)._pass_on(repeat(piece, READ).encode())


def read_mysql_report(piece):
    text = repeat(piece, 256 << 10)
    fields = [each.encode() for each in ("statement", "1", "1", "0", "", "app", "", "", "update", "utf8mb4", text)]
    report = parse_report(b"".join(SIZE.pack(len(field)) + field for field in fields))
    assert ReportParser("s", str, reads=True).parse(report)
    mysqld.find_complaint(mysqld.hide_passwords(text))


def read_proxy_log(piece):
    LoginParser().parse("now", "LOG", f"C-0x1: {repeat(piece, 2048)}")  # PgBouncer cuts a message off there


@pytest.mark.parametrize("read", [read_json_log, read_text_log, read_mysql_report, read_proxy_log])
async def test_a_log_of_long_messages(read):
    for piece in PIECES:
        await without_stall(asyncio.to_thread(read, piece))


@pytest.mark.parametrize("engine", [postgres_sessions, mysql_sessions])
async def test_a_sample_of_many_sessions_with_long_statements(engine):
    async def sample(sessions):
        LoadHistory().add(sessions, engine.hide_literals, now=0)

    for piece in PIECES:
        text = repeat(piece, 1000).encode()
        sessions = [ActiveSession.decode("CPU", b"%d" % each, b"app", b"%d" % each + text) for each in range(10_000)]
        await without_stall(sample(sessions))


class Catalog:
    """The answers of a server whose table has a TIMESTAMP column, and a long check."""

    async def rows(self, query, params=None):
        if "check_clause" in query:
            return [("a+" * 30_000,)] * 5
        if "column_key" in query:
            return [("at", "timestamp", "", 0, "")]
        return [(1,)] if "@@" in query else []


TERMS = "+a" * 250_000  # half of what the plugin sends at most


@pytest.mark.parametrize(
    "statement",
    [
        f"create table t (a int, at timestamp, check (a{TERMS}))",
        f"alter table t add check (a{TERMS})",
        "alter table t modify at timestamp",
        f"create table t as select a{TERMS} from s",
        f"set innodb_ft_enable_stopword = on, @a = a{TERMS}",
    ],
    ids=["create", "alter", "a long present check", "select", "set"],
)
async def test_the_check_of_a_long_mysql_statement(statement):
    question = Question.parse([b"statement", b"1", b"app", b"utf8mb4", b"0", b"0", b"", statement.encode()])
    async with AsyncExitStack() as held:
        order = RowOrder(Catalog(), question, held)
        answer = await without_stall(StatementCheck(Catalog(), question, ClusterTerms(), order).decide())
    assert "refuses" not in answer
