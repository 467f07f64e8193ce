"""HTTP requests to OIDC issuers and STS. Each has a timeout and a response size limit, and follows no redirect."""

import ssl
from collections.abc import Mapping
from typing import Final

import aiohttp

REQUEST_S: Final = 4.0
LONGEST: Final = 256 << 10  # bytes of an answer


class ServerSilent(Exception):
    """An OIDC issuer or AWS STS gave no usable response.

    The message is shown in a Kubernetes status condition, so it quotes nothing from the response.
    """


async def request(
    session: aiohttp.ClientSession,
    url: str,
    *,
    body: str | None = None,
    headers: Mapping[str, str] | None = None,
    trust: ssl.SSLContext | bool = True,
) -> tuple[int, bytes]:
    """Send a GET, or a POST with `body`, and return the status and body. Raise ServerSilent if the request fails."""
    try:
        async with session.request(
            "GET" if body is None else "POST",
            url,
            data=body,
            headers=headers,
            ssl=trust,
            allow_redirects=False,
            timeout=aiohttp.ClientTimeout(total=REQUEST_S),
        ) as response:
            answer = bytearray()
            async for piece in response.content.iter_any():
                answer += piece
                if len(answer) > LONGEST:
                    raise ServerSilent(f"{url} answers with more than {LONGEST} bytes")
            return response.status, bytes(answer)
    except TimeoutError:
        raise ServerSilent(f"{url} does not answer within {REQUEST_S:g} s") from None
    except aiohttp.ClientConnectorError as error:
        raise ServerSilent(f"{url} cannot be reached: {error}") from None
    except (aiohttp.ClientError, OSError, ValueError) as error:  # its text may have headers of the request
        raise ServerSilent(f"{url} does not answer as a web server ({type(error).__name__})") from None
