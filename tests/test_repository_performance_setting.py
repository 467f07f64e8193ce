"""Production's setting: its tables' text, the budget of its disks, its flushes and the distance between its zones."""

import os
import subprocess
import sys

import pytest
from borealis_engine.volume.proto.pages import EXTENT, pack_pages

from benchmarks import accounts
from benchmarks.production import budget, disks, zones

DELAY_S = 0.2
ECHO = """
import socket
with socket.create_server(("127.0.0.1", 0)) as listener:
    print(listener.getsockname()[1], flush=True)
    line, _ = listener.accept()
    while data := line.recv(1 << 16):
        line.sendall(data)
"""
CLIENT = """
import os, socket, sys, time
line, sent, began = socket.create_connection(("127.0.0.1", sys.argv[1])), os.urandom(1 << 20), time.monotonic()
line.sendall(sent)
assert line.makefile("rb").read(len(sent)) == sent
print(time.monotonic() - began, line.getpeername()[1])
"""
FLUSHES = """
import ctypes, os, sys, time
RWF_DSYNC = 2
vector = (ctypes.c_char_p * 2)(b"x", 1)  # a struct iovec
file, began = os.open(sys.argv[1], os.O_CREAT | os.O_WRONLY), time.monotonic()
os.fsync(file), os.fdatasync(file)
assert ctypes.CDLL(None).pwritev64v2(file, vector, 1, ctypes.c_long(0), RWF_DSYNC) == 1
print(time.monotonic() - began)
"""


@pytest.fixture(scope="module")
def separated(tmp_path_factory):
    with zones.separating(tmp_path_factory.mktemp("zones"), flush_s=DELAY_S, round_trip_s=DELAY_S) as found:
        yield found


@pytest.mark.parametrize("zone", ["a", "b"])
def test_only_a_connection_to_another_zone_passes_the_relay(separated, zone):
    serving = {**os.environ, **separated.assign("server", "a")}
    with subprocess.Popen([sys.executable, "-c", ECHO], env=serving, stdout=subprocess.PIPE, text=True) as server:
        port = server.stdout.readline().strip()
        asking = {**os.environ, **separated.assign("client", zone)}
        seconds, peer = subprocess.check_output([sys.executable, "-c", CLIENT, port], env=asking, text=True).split()
    assert peer == port if zone == "a" else float(seconds) >= DELAY_S


def test_each_kind_of_flush_is_delayed(separated, tmp_path):
    command = [sys.executable, "-c", FLUSHES, tmp_path / "file"]
    assert float(subprocess.check_output(command, env={**os.environ, **separated.environment})) >= 3 * DELAY_S


@pytest.mark.parametrize(("reads", "writes"), [(9000, 0), (9000, 600), (600, 9000), (9000, 9000), (1400, 1700)])
def test_reads_and_writes_share_one_budget_and_can_use_all_of_it(reads, writes):
    done = 3000, 3000
    for _ in range(2):
        done = tuple(map(min, (reads, writes), budget.divide(3000, *done), strict=True))
    assert sum(done) == pytest.approx(3000, rel=0.05)


def test_the_limits_stay_the_same_while_both_directions_are_far_below_them():
    assert budget.divide(3000, 300, 310) == budget.divide(3000, 310, 300)


def test_a_disks_counters_are_read():
    assert disks.parse_counters("  10 1 4000 7  20 2 8000 9 0 0 0") == (10, 20, 2_048_000, 4_096_000)


def test_accounts_have_pgbenchs_keys_and_branches_and_a_text_each() -> None:
    rows = [line.split(b"\t") for batch in accounts.render_rows(2, 84) for line in batch.splitlines()]
    assert [(int(aid), int(bid)) for aid, bid, _, _ in rows] == [(n + 1, n // 100_000 + 1) for n in range(200_000)]
    assert {len(row[3]) for row in rows} == {84}
    assert len({row[3] for row in rows[:10_000]}) == 10_000


def test_the_text_compresses_about_three_to_one() -> None:
    text = accounts.make_text()[: EXTENT // 8]
    assert 2.5 < len(text) / len(pack_pages(text)[0]) < 3.5
