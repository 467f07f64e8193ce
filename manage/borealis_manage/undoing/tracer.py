"""Commands the tracer, the engine's program that reads the log and runs a private server (`contract.tracing`)."""

import subprocess
import sys
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO, Final

from borealis_engine.contract.jobs import JobFailed, JobMessage
from borealis_engine.contract.tracing import (
    FRAME_HEAD,
    NOT_EXACT,
    TRACER,
    LoggedTransaction,
    NearbyTransactions,
    PrivateServerAddress,
    TraceCommand,
    TraceFrame,
    TraceStep,
    TransactionChoice,
)

from borealis_manage.errors import NotExact, OperationFailed

EXIT_S: Final = 10.0  # for the tracer to stop its server


class TracerClient:
    """One tracer. A command's frames must be read to their end before the next command."""

    def __init__(self, commands: IO[bytes], frames: IO[bytes], log: Path, show: Callable[[str], None]) -> None:
        self._commands = commands
        self._frames = frames
        self._log = log
        self._show = show
        self._result = b""

    def choose_transactions(self, choice: TransactionChoice) -> tuple[list[LoggedTransaction], NearbyTransactions]:
        """Return the chosen transactions in the order of their commits, at least one, and those that resemble them."""
        frames = self._ask(TraceCommand(step=TraceStep.CHOOSE, choice=choice))
        chosen = [LoggedTransaction.from_json(body) for _, _, body in frames]
        return chosen, NearbyTransactions.from_json(self._result)

    def trace_changes(self) -> Iterator[tuple[int, bytes]]:
        """Yield the changes of the chosen transactions in the order of the log, each with its transaction's number."""
        return ((number, body) for _, number, body in self._ask(TraceCommand(step=TraceStep.TRACE)))

    def advance(self, position: int) -> PrivateServerAddress:
        """Have the private server replay the log up to a position."""
        deque(self._ask(TraceCommand(step=TraceStep.ADVANCE, position=position)), maxlen=0)
        return PrivateServerAddress.from_json(self._result)

    def follow_tables(self, tables: Iterable[tuple[str, str]]) -> Iterator[tuple[int, bytes] | LoggedTransaction]:
        """Stop the private server, and yield what other transactions have done since the first chosen one.

        Another call, with the same tables, yields what has been committed since this one.
        """
        for kind, number, body in self._ask(TraceCommand(step=TraceStep.FOLLOW, tables=tuple(tables))):
            yield (number, body) if kind == TraceFrame.CHANGES else LoggedTransaction.from_json(body)

    def follow_files(self, files: Iterable[int]) -> Iterator[bytes]:
        """Yield PostgreSQL's entries of LATER_STEP in the same way, also those of the chosen transactions."""
        return (body for _, _, body in self._ask(TraceCommand(step=TraceStep.FOLLOW, files=tuple(files))))

    def _ask(self, command: TraceCommand) -> Generator[tuple[int, int, bytes]]:
        with suppress(BrokenPipeError):  # its last frame says why it has exited
            self._commands.write(f"{command.to_json()}\n".encode())
            self._commands.flush()
        while True:
            kind, number, size = FRAME_HEAD.unpack(self._read(FRAME_HEAD.size))
            body = self._read(size)
            if kind == TraceFrame.DONE:
                self._result = body
                return
            if kind == TraceFrame.FAILURE:
                raise _parse_failure(body.decode())
            if kind == TraceFrame.PROGRESS:
                self._show(body.decode())
            else:
                yield kind, number, body

    def _read(self, size: int) -> bytes:
        data = self._frames.read(size)
        if len(data) < size:
            last = self._log.read_text(errors="replace").splitlines()[-1:] or ["it was killed"]
            raise OperationFailed(f"the reading of the log has failed ({last[0]})", remedy="run the command again")
        return data


def _parse_failure(line: str) -> Exception:
    message = JobMessage.parse(line)
    assert message is not None
    assert message.error is not None
    return NotExact(message.text) if message.error["code"] == NOT_EXACT else JobFailed(message.text, **message.error)


@contextmanager
def open_tracer(folder: Path, show: Callable[[str], None]) -> Iterator[TracerClient]:
    """Start a tracer, and stop it after the block. Its server's messages may quote rows, so they go into `folder`."""
    log = folder / "tracer.log"
    with log.open("wb") as errors:
        process = subprocess.Popen(
            [sys.executable, "-m", TRACER], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors
        )
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        yield TracerClient(process.stdin, process.stdout, log, show)
    finally:
        with suppress(BrokenPipeError):
            process.stdin.close()
        process.stdout.close()
        try:
            process.wait(EXIT_S)
        except subprocess.TimeoutExpired:
            process.kill()  # its server dies with it
            process.wait()
