"""Python scripts that run inside pods. Each prints one line of JSON unless its comment says otherwise."""

ROWS = 100

# Arguments: URI of the writer endpoint, URI of the reader endpoint.
SQLALCHEMY = f"""
import json, sys, time
from sqlalchemy import Column, Integer, MetaData, String, Table, create_engine, func, select, text
writer, reader = (create_engine(url.replace("postgresql://", "postgresql+psycopg://")) for url in sys.argv[1:3])
notes = Table("notes", MetaData(), Column("id", Integer, primary_key=True), Column("text", String(80)))
notes.metadata.drop_all(writer)
notes.metadata.create_all(writer)
with writer.begin() as connection:
    connection.execute(notes.insert(), [{{"text": f"note {{n}}"}} for n in range({ROWS})])
end = time.monotonic() + 30
while True:
    try:
        with reader.connect() as connection:
            rows = connection.execute(select(func.count()).select_from(notes)).scalar()
            recovers = connection.execute(text("SELECT pg_is_in_recovery()")).scalar()
    except Exception as error:  # the table has not come yet
        rows, recovers = str(error), False
    if rows == {ROWS} or time.monotonic() > end:
        break
    time.sleep(0.01)
print(json.dumps({{"rows": rows, "reader_recovers": recovers}}))
"""

# Arguments: URI of the writer, then one for each reader. Prints for each reader the seconds until it sees a new row.
READ_EVERYWHERE = """
import json, sys, threading, time, uuid
import psycopg
mark, lags = uuid.uuid4().hex, {}
def watch(url):
    with psycopg.connect(url, autocommit=True) as connection:
        ready.wait()
        while time.monotonic() < end:
            try:
                if connection.execute("SELECT 1 FROM marks WHERE mark = %s", (mark,)).fetchone():
                    lags[url] = round(time.monotonic() - committed[0], 4)
                    return
            except psycopg.errors.UndefinedTable:
                pass
            if not committed:
                time.sleep(0.001)
end, committed, ready = time.monotonic() + 30, [], threading.Barrier(len(sys.argv) - 1)
threads = [threading.Thread(target=watch, args=(url,)) for url in sys.argv[2:]]
with psycopg.connect(sys.argv[1], autocommit=True) as connection:
    connection.execute("CREATE TABLE IF NOT EXISTS marks (mark text)")
    for thread in threads:
        thread.start()
    ready.wait()
    committed.append(time.monotonic())
    connection.execute("INSERT INTO marks VALUES (%s)", (mark,))
    committed[0] = time.monotonic()
for thread in threads:
    thread.join()
print(json.dumps([max(0.0, lag) for lag in lags.values()]))
"""

# Kills the postmaster of the pod with SIGKILL, as the kernel's OOM killer would; prints nothing.
KILL_POSTMASTER = """
import os, signal, sys
from pathlib import Path
def stat(pid):
    name, rest = Path(f"/proc/{pid}/stat").read_text().split("(", 1)[1].rsplit(")", 1)
    return name, int(rest.split()[1])
pids = {int(p.name): stat(p.name) for p in Path("/proc").iterdir() if p.name.isdigit()}
servers = {pid for pid, (name, _) in pids.items() if name == "postgres"}
masters = [pid for pid in servers if pids[pid][1] not in servers]
if len(masters) != 1:
    sys.exit(f"expected one postmaster, found {masters} among {pids}")
os.kill(masters[0], signal.SIGKILL)
"""

# Argument: URI of the writer's pod. Begins a transaction, prints `open`, waits for a line, commits, then opens another
# connection and inserts a row. Prints for both whether they succeeded.
HOLD_TRANSACTION = """
import json, sys
import psycopg
def attempt(work):
    try:
        work()
        return "done", ""
    except Exception as error:
        return "failed", f"{type(error).__name__}: {error}".strip()
url = sys.argv[1]
connection = psycopg.connect(url, connect_timeout=5)
connection.execute("CREATE TABLE IF NOT EXISTS held (id int)")
connection.commit()
connection.execute("INSERT INTO held VALUES (1)")
print("open")
sys.stdin.readline()
commit = attempt(connection.commit)
def insert():
    with psycopg.connect(url, connect_timeout=5) as other:
        other.execute("INSERT INTO held VALUES (2)")
again = attempt(insert)
print(json.dumps({"commit": commit[0], "commit_error": commit[1], "insert": again[0], "insert_error": again[1]}))
"""

# Argument: URI of the writer endpoint. Prints how many rows of HOLD_TRANSACTION exist.
COUNT_HELD = """
import sys
import psycopg
with psycopg.connect(sys.argv[1]) as connection:
    print(connection.execute("SELECT count(*) FROM held").fetchone()[0])
"""

# Argument: URI. Prints 1.
ONE = """
import sys
import psycopg
with psycopg.connect(sys.argv[1], connect_timeout=10) as connection:
    print(connection.execute("SELECT 1").fetchone()[0])
"""

# Arguments: URI, address to connect to ("": the address of the URI's host), file of the CA. Prints properties of the
# connection, or `error`.
VERIFY_FULL = """
import json, sys
import psycopg
words = dict(enumerate(sys.argv))
more = {"hostaddr": words[2]} if words.get(2) else {}
try:
    with psycopg.connect(
        words[1], connect_timeout=10, sslmode="verify-full", sslrootcert=words.get(3, "/tmp/ca.crt"), **more
    ) as connection:
        query = "SELECT ssl, version, pg_is_in_recovery() FROM pg_stat_ssl WHERE pid = pg_backend_pid()"
        ssl, version, recovers = connection.execute(query).fetchone()
        print(json.dumps({"ssl": ssl, "version": version, "recovers": recovers}))
except psycopg.Error as error:
    print(json.dumps({"error": str(error)}))
"""

# Argument: URI. Prints `ok`, or the error if no connection can be opened.
ATTEMPT = """
import sys
import psycopg
try:
    psycopg.connect(sys.argv[1], connect_timeout=10).close()
    print("ok")
except psycopg.Error as error:
    print(str(error).replace(chr(10), " "))
"""

# Arguments: name of a parameter, then one URI for each instance. Prints its value on each.
SHOW = """
import json, sys
import psycopg
def value(url):
    with psycopg.connect(url, connect_timeout=5) as connection:
        return connection.execute("SELECT current_setting(%s)", (sys.argv[1],)).fetchone()[0]
print(json.dumps([value(url) for url in sys.argv[2:]]))
"""

# Arguments: URI, number of threads. Runs queries in each thread until it is killed, with a new connection every 3 s.
BUSY = """
import sys, threading, time
import psycopg
def work():
    while True:
        try:
            with psycopg.connect(sys.argv[1], connect_timeout=5, autocommit=True) as connection:
                end = time.monotonic() + 3
                while time.monotonic() < end:
                    connection.execute("SELECT sum(sqrt(n)) FROM generate_series(1, 100000) n")
        except psycopg.Error:
            time.sleep(0.1)
for _ in range(int(sys.argv[2])):
    threading.Thread(target=work).start()
"""

# Argument: URI. Prints `open`, opens connections until a line arrives, then prints their number and the errors.
CONNECT = """
import collections, json, select, sys, time
import psycopg
errors, opened = collections.Counter(), 0
print("open")
while not select.select([sys.stdin], [], [], 0.5)[0]:
    try:
        with psycopg.connect(sys.argv[1], connect_timeout=5, autocommit=True) as connection:
            connection.execute("SELECT 1")
        opened += 1
    except psycopg.Error as error:
        errors[f"{type(error).__name__}: {error}".split(chr(10))[0]] += 1
print(json.dumps({"opened": opened, "errors": errors}))
"""

# Argument: URI of the writer endpoint. Commits a row and prints the flushed log position after it.
COMMITTED = """
import sys
import psycopg
with psycopg.connect(sys.argv[1], autocommit=True) as connection:
    connection.execute("CREATE TABLE IF NOT EXISTS pinned (id int)")
    connection.execute("INSERT INTO pinned VALUES (1)")
    print(connection.execute("SELECT pg_current_wal_flush_lsn()").fetchone()[0])
"""

# Argument: URI of the writer endpoint. Writes one log record of 700 MB, then commits a row; prints the seconds.
LARGE_RECORD = """
import sys, time
import psycopg
began = time.monotonic()
with psycopg.connect(sys.argv[1], autocommit=True) as connection:
    connection.execute("CREATE TABLE IF NOT EXISTS behind (id int)")
    connection.execute("SELECT pg_logical_emit_message(false, 'x', repeat('x', 700 * 1024 * 1024))")
    connection.execute("INSERT INTO behind VALUES (1)")
print(round(time.monotonic() - began, 1))
"""

# Argument: URI of one instance. Prints how many rows of LARGE_RECORD it sees.
COUNT_BEHIND = """
import sys
import psycopg
with psycopg.connect(sys.argv[1], connect_timeout=10) as connection:
    print(connection.execute("SELECT count(*) FROM behind").fetchone()[0])
"""

# Argument: URI of the writer endpoint. Writes 1 GB in one transaction and prints its error; `state` is empty if none.
# The rows are random: page images compress others, and so make room while the transaction runs.
FILL = """
import json, sys, time
import psycopg
began, state, said = time.monotonic(), "", ""
try:
    with psycopg.connect(sys.argv[1], autocommit=True) as connection:
        connection.execute("CREATE EXTENSION IF NOT EXISTS pgcrypto")
        connection.execute("CREATE TABLE wide AS SELECT gen_random_bytes(1000) FROM generate_series(1, 1000000)")
except psycopg.Error as error:
    state, said = error.sqlstate or type(error).__name__, str(error).strip()
print(json.dumps({"state": state, "said": said, "seconds": round(time.monotonic() - began, 1)}))
"""

# Arguments: any number of host:port. Prints for each whether a TCP connection opens within 3 s.
REACH = """
import json, socket, sys
from concurrent.futures import ThreadPoolExecutor
def reached(place):
    host, _, port = place.rpartition(":")
    try:
        socket.create_connection((host, int(port)), timeout=3).close()
    except OSError:
        return False
    return True
places = sys.argv[1:]
print(json.dumps(dict(zip(places, ThreadPoolExecutor(len(places)).map(reached, places)))))
"""

# Arguments: a key and its certificate as PEM, then any number of host:port. Runs in a pod of a cluster. Shakes hands at
# each place with that certificate (`given`), and with the pod's own one (`own`). A server of TLS 1.3 judges the client
# only after the client's handshake has ended. So it prints for each whether the server keeps the connection for 3 s.
SHAKE_HANDS = """
import json, os, socket, ssl, sys, tempfile
from concurrent.futures import ThreadPoolExecutor
def load(*files):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(*files)
    return context
def kept(context, place):
    host, _, port = place.rpartition(":")
    with context.wrap_socket(socket.create_connection((host, int(port)), timeout=20)) as secure:
        secure.settimeout(3)
        try:
            return bool(secure.recv(1))
        except TimeoutError:
            return True
        except (ssl.SSLError, ConnectionError):
            return False
with tempfile.NamedTemporaryFile("w") as given:
    print(sys.argv[1], file=given, flush=True)
    own = (os.path.join(os.environ["BOREALIS_TLS_DIR"], name) for name in ("tls.crt", "tls.key"))
    contexts, places = {"given": load(given.name), "own": load(*own)}, sys.argv[2:]
threads = ThreadPoolExecutor(2 * len(places))
begun = {name: threads.map(kept, [context] * len(places), places) for name, context in contexts.items()}
print(json.dumps({name: dict(zip(places, answers)) for name, answers in begun.items()}))
"""

# Arguments: number, port, then hosts. Keeps that many TLS handshakes open to each host, each of which sends one byte a
# second, and replaces those that the host ends. Prints `open` once each was tried, waits for a line, prints counts.
SLOW_HANDSHAKES = """
import asyncio, json, resource, sys
hello = bytes.fromhex("1603010200010001fc0303") + bytes(501)
number, port, hosts = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:]
limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
told = {"opened": 0, "ended": 0, "refused": 0}
async def trickle(reader, writer):
    for byte in hello:
        writer.write(bytes((byte,)))
        await writer.drain()
        try:
            async with asyncio.timeout(1):
                await reader.read(1)
                return
        except TimeoutError:
            pass
async def handshakes(host, tried):
    while True:
        try:
            async with asyncio.timeout(10):
                reader, writer = await asyncio.open_connection(host, port)
            told["opened"] += 1
            tried.set()
            try:
                await trickle(reader, writer)
            finally:
                writer.close()
            told["ended"] += 1
        except (OSError, TimeoutError):
            told["refused"] += 1
            tried.set()
        await asyncio.sleep(0.2)
async def main():
    events = [asyncio.Event() for _ in range(number * len(hosts))]
    tasks = [asyncio.create_task(handshakes(hosts[n % len(hosts)], event)) for n, event in enumerate(events)]
    for event in events:
        await event.wait()
    print("open", flush=True)
    await asyncio.to_thread(sys.stdin.readline)
    for task in tasks:
        task.cancel()
    print(json.dumps(told), flush=True)
asyncio.run(main())
"""

# Arguments: URI, statements. Waits a minute for a connection, and prints the first value of the last statement.
ASK = """
import sys, time, psycopg
end = time.monotonic() + 60
while True:
    try:
        connection = psycopg.connect(sys.argv[1], autocommit=True, connect_timeout=10)
        break
    except psycopg.OperationalError:
        if time.monotonic() > end:
            raise
        time.sleep(0.25)
print([connection.execute(statement) for statement in sys.argv[2:]][-1].fetchone()[0])
"""

# A Service refuses connections until kube-proxy has seen its new endpoint, which may be after the status shows it.
_MYSQL_CONNECT = """
import json, ssl, sys, time
from urllib.parse import unquote, urlsplit
import pymysql
uri = urlsplit(sys.argv[1])
login = {"port": uri.port, "user": uri.username, "password": unquote(uri.password), "database": uri.path[1:]}
def connect(host, ca):
    end = time.monotonic() + 10
    while True:
        try:
            return pymysql.connect(host=host, ssl=ssl.create_default_context(cadata=ca), autocommit=True, **login)
        except pymysql.OperationalError as error:
            if not isinstance(error.__context__, ConnectionRefusedError) or time.monotonic() > end:
                raise
            time.sleep(0.25)
"""

# Arguments: URI of MySQL's writer endpoint, host of the reader endpoint, the CA as PEM. Both certificates are verified.
MYSQL_CHECKSUMS = (
    _MYSQL_CONNECT
    + """
writer = connect(uri.hostname, sys.argv[3])
reader = connect(sys.argv[2], sys.argv[3])
def ask(connection, statement, *values):
    with connection.cursor() as cursor:
        cursor.execute(statement, values)
        return cursor.fetchone()[-1]
assert ask(reader, "SELECT WAIT_FOR_EXECUTED_GTID_SET(%s, 30)", ask(writer, "SELECT @@global.gtid_executed")) == 0
QUESTIONS = {
    "read_only": "SELECT @@super_read_only",
    "tls": "SHOW SESSION STATUS LIKE 'Ssl_version'",
    "checksum": "CHECKSUM TABLE borealis_ledger",
}
print(json.dumps({name: [ask(each, question) for each in (writer, reader)] for name, question in QUESTIONS.items()}))
"""
)

MYSQL_STATEMENTS = (
    _MYSQL_CONNECT
    + """
with connect(uri.hostname, sys.argv[2]).cursor() as cursor:
    for statement in sys.argv[3:]:
        cursor.execute(statement)
    print(*(row[0] for row in cursor.fetchall()))
"""
)
