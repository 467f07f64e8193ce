"""Reads the stream of statuses that each pod serves at `names.EVENTS`, for the operator and for other pods."""

from collections.abc import AsyncIterable, AsyncIterator, Callable

from borealis_engine.contract.names import CONTROL_PORT


def render_url(address: str, path: str) -> str:
    """Return the HTTPS URL of `path` on the control port of the instance pod at `address`."""
    return f"https://{f'[{address}]' if ':' in address else address}:{CONTROL_PORT}{path}"


async def read_statuses[T](lines: AsyncIterable[bytes], parse: Callable[[bytes], T]) -> AsyncIterator[T]:
    """Yield a status for each line. A repeated line is not parsed again, but yields the previous object."""
    last: tuple[bytes, T] | None = None
    async for line in lines:
        if line.strip():
            if last is None or line != last[0]:
                last = line, parse(line)
            yield last[1]
