"""Compares the native library's readers of frames with Python's `Decoder`, on random streams and under the sanitizers.

C must take exactly those frames at the start of a stream that Python decodes and that qualify for the fast path, and
find the same values in them. Python's own shortcuts for acks and appends must agree with its `Decoder` too.
"""

import argparse
import ctypes
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from itertools import takewhile
from pathlib import Path
from random import Random

from borealis_engine.service.host.libc import LIBC, require_success
from borealis_engine.storage.disk.frames import parse_frame
from borealis_engine.volume import fastpath
from borealis_engine.volume.core.messages import Ack, Append, Envelope, Feed
from borealis_engine.volume.fastpath import layout
from borealis_engine.volume.proto.errors import ProtocolError
from borealis_engine.volume.proto.frames import HEADER_SIZE, MAGIC, PIECE, VERSION, Decoder, parse_append
from borealis_engine.volume.transport.wire import identity

from tests.native.frame_streams import EPOCH, FIELDS, GENERATION, MEMBER, START, STREAM, draw_stream
from tests.native.sanitized import FLAGS, HERE, UNCHECKED, find_runtime

LIBRARIES = ("-lcrypto", "-lzstd")


def has_native_version(frame: bytes) -> bool:
    version, kind = frame[len(MAGIC) : len(MAGIC) + 2]
    return version == (layout.COMPRESSED_SINCE if kind == layout.COMPRESSED_APPEND else VERSION)


def decode(stream: bytes) -> Iterator[tuple[Envelope, int]]:
    """Yield each frame of the native library's version with its end, up to the first other or malformed one."""
    decoder = Decoder()
    start = 0
    at = 0
    with suppress(ProtocolError):
        while at < len(stream):
            piece = stream[at : at + (decoder.missing or HEADER_SIZE)]  # a header alone never takes a shortcut
            at += len(piece)
            for envelope in decoder.receive_data(piece):
                if not has_native_version(stream[start:at]):
                    return
                yield envelope, at
                start = at


def compare_acks(library: ctypes.CDLL, stream: bytes, step: int) -> int:
    fit = list(takewhile(lambda each: isinstance(each[0].message, Ack) and each[0].sender == MEMBER, decode(stream)))
    acks = (layout.PeerAck * layout.PEER_ACKS)()
    taken = library.read_acks(stream, len(stream), step, identity(MEMBER), acks)
    assert taken == (fit[-1][1] if fit else 0), f"C takes {taken} bytes"
    for ack, (envelope, _) in zip(acks, fit, strict=False):
        assert (ack.generation, ack.epoch, ack.flush, ack.beat, ack.feeding) == (envelope.generation, *envelope.message)
    return taken


def compare_appends(library: ctypes.CDLL, stream: bytes, step: int) -> int:
    flush = START
    durable = START
    beat = 0
    wanted = 0
    written = []
    for (generation, _, recipient, append), end in decode(stream):
        if not isinstance(append, Append) or not durable <= append.durable <= flush or len(append.data) > PIECE:
            break
        if end - wanted > FIELDS + PIECE:  # compression has enlarged it
            break
        if (generation, recipient, append.epoch, append.stream) != (GENERATION, MEMBER, EPOCH, STREAM):
            break
        if append.data:
            if append.lsn != flush:
                break
            written.append((flush, append.data))
            beat = append.beat
        flush = flush + len(append.data)
        durable = append.durable
        wanted = end
    terms = layout.NodeTerms(generation=GENERATION, epoch=EPOCH, stream=STREAM, flush=START, durable=START)
    progress = layout.NodeProgress()
    with open(require_success(LIBC.memfd_create(b"journal", 0)), "rb", buffering=0) as file:
        terms.fd, terms.file_limit, terms.member = file.fileno(), 1 << 30, identity(MEMBER)
        taken = library.read_appends(stream, len(stream), step, ctypes.byref(terms), ctypes.byref(progress))
        journal = memoryview(file.read())
        at = 0
        found = []
    while frame := parse_frame(journal, at, bytes(terms.nonce), 0):
        found.append((frame.lsn, bytes(frame.payload)))
        at = frame.end
    assert taken == wanted, f"C takes {taken} bytes instead of {wanted}"
    assert (found, at) == (written, len(journal))
    assert (max(START, progress.durable, progress.announced), progress.beat) == (durable, beat)
    return taken


def compare_feeds(library: ctypes.CDLL, stream: bytes, step: int) -> int:
    log = b""
    durable = START
    wanted = 0
    for (*_, feed), end in decode(stream):
        if not isinstance(feed, Feed) or feed.history is not None:
            break
        if not START + len(log) == feed.lsn < feed.lsn + len(feed.data) <= feed.durable:
            break
        log = log + feed.data
        durable = max(durable, feed.durable)
        wanted = end
    state = layout.FollowerState(first=START, passed=START, scanned=START, durable=START)
    taken = library.read_feeds(stream, len(stream), step, ctypes.byref(state))
    assert taken == wanted, f"C takes {taken} bytes instead of {wanted}"
    assert (ctypes.string_at(state.log, state.scanned - START), state.durable) == (log, durable)
    return taken


def compare_shortcuts(frame: bytes) -> None:
    wanted = [envelope for envelope, _ in decode(frame)]
    found = []
    with suppress(ProtocolError):
        found = Decoder().receive_data(frame)
    assert not found or not has_native_version(frame) or found == wanted, (
        "the frame is decoded only if it comes at once"
    )
    if parsed := parse_append(frame, GENERATION, MEMBER):
        *fields, beat, data = parsed
        assert [each.message for each in wanted] == [Append(*fields, bytes(data), beat)], "only parse_append takes it"


COMPARISONS = {Ack: compare_acks, Append: compare_appends, Feed: compare_feeds}


def run_case(library: ctypes.CDLL, seed: int) -> bool:
    """Compare the decoders on the stream of a seed. Return whether C has taken all of it."""
    dice = Random(seed)
    kind = dice.choice([*COMPARISONS])
    frames = draw_stream(dice, kind)
    for frame in frames:
        compare_shortcuts(frame)
    stream = b"".join(frames)
    step = dice.choice((len(stream), dice.randint(1, len(stream)), dice.randint(1, 100))) + len(stream) // 400
    return COMPARISONS[kind](library, stream, step) == len(stream)


def run_cases(library: ctypes.CDLL, seeds: range, seconds: float) -> str:
    """Run cases until the seeds or the time are used up, and return a summary."""
    until = time.monotonic() + seconds
    cases = 0
    whole = 0
    for seed in takewhile(lambda _: time.monotonic() < until, seeds):
        try:
            cases, whole = cases + 1, whole + run_case(library, seed)
        except Exception as error:
            error.add_note(f"again with: python -m tests.native.fuzzing --first {seed} --cases 1")
            raise
    return f"{cases} cases agree; C took {whole} streams whole"


def main() -> int:
    """Compile the readers, and run the cases in a second process, which starts with ASan's runtime."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=0, help="seed of the first case")
    parser.add_argument("--cases", type=int, default=1 << 40)
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--sources", type=Path, default=fastpath.FILE.parent, help="folder of the C files")
    parser.add_argument("--library", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.library:
        seeds = range(given.first, given.first + given.cases)
        sys.stdout.write(run_cases(ctypes.CDLL(given.library), seeds, 60 * given.minutes) + "\n")
        return 0
    with tempfile.TemporaryDirectory() as folder:
        library = f"{folder}/decoders.so"
        sources = (HERE / "decoders.c", "broadcast.c", "crc.c", "node.c", "tail.c")
        compiler = ["gcc", *FLAGS.split(), "-g", "-fPIC", "-shared", "-I.", "-o", library, *sources, *LIBRARIES]
        subprocess.run(compiler, cwd=given.sources, check=True)
        command = [sys.executable, "-m", __spec__.name, *sys.argv[1:], f"--library={library}"]
        return subprocess.call(command, env=os.environ | {"LD_PRELOAD": find_runtime(), "ASAN_OPTIONS": UNCHECKED})


if __name__ == "__main__":
    sys.exit(main())
