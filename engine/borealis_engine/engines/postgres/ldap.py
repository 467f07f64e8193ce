"""A minimal LDAP server, through which unmodified PostgreSQL lets the agent verify login tokens.

PostgreSQL binds anonymously, searches for the role, and binds with the name that it found and the client's password
(CheckLDAPAuth, libpq/auth.c). Each search finds a new name, `cn=ROLE,ou=ID`. PostgreSQL logs that name with the
backend's process ID, which links a session to the identity in its token. RFC 4511 defines the messages.

Invariant: a bind with a name succeeds only if its password was verified as a login token for the role in that name.
"""

import asyncio
import mmap
import re
import secrets
from pathlib import Path
from typing import Final

from borealis_engine.contract.logins import ROLE_NAME
from borealis_engine.instance.logins.attempts import CheckToken

LONGEST: Final = 1 << 17  # bytes of a message; PostgreSQL takes passwords of up to 64 KiB
_INTEGER = 0x02
_STRING = 0x04
_ENUMERATED = 0x0A
_SEQUENCE = 0x30
_BIND = 0x60
_BOUND = 0x61
_UNBIND = 0x42
_SEARCH = 0x63
_ENTRY = 0x64
_SEARCHED = 0x65
_SIMPLE = 0x80  # a bind by password
_EQUALS = 0xA3  # the filter (attribute=value)
_SUCCESS = 0
_INVALID_CREDENTIALS = 49
_LONG_FORM: Final = 0x80  # in the first byte of a length, whose other bits then count the bytes that follow
_NAME: Final = re.compile(rf"cn=({ROLE_NAME}),ou=[0-9a-f]{{16}}")


def has_ldap(program: str) -> bool:
    """Return whether `postgres` was built with LDAP. Without it, an `ldap` line in pg_hba.conf prevents startup."""
    with Path(program).open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
        return content.find(b"ldap_simple_bind_s\0") >= 0


async def answer_ldap(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, check: CheckToken) -> None:
    """Serve one LDAP connection until PostgreSQL unbinds. Raise ValueError or EOFError for an unexpected request."""
    while True:
        (_, number), (operation, request), *_ = _split(await _read_message(reader))
        if operation == _UNBIND:
            return
        if operation == _BIND:
            answers = [await _bind(request, check)]
        elif operation == _SEARCH:
            answers = _search(request)
        else:
            raise ValueError("the request is neither a bind nor a search")
        writer.write(b"".join(_element(_SEQUENCE, _element(_INTEGER, number) + answer) for answer in answers))
        await writer.drain()


async def _bind(request: bytes, check: CheckToken) -> bytes:
    _, (_, name), (method, password) = _split(request)
    if not name and not password:
        return _result(_BOUND, _SUCCESS)
    found = _NAME.fullmatch(name.decode())
    if not found or method != _SIMPLE:
        raise ValueError("the bind is not for a name that a search has found")
    attempt = await check(found[0], found[1], password.decode(errors="replace"))
    if attempt.refusal:
        whose = f" of {attempt.identity}" if attempt.identity else ""
        return _result(_BOUND, _INVALID_CREDENTIALS, f"token{whose} refused ({attempt.refusal}): {attempt.message}")
    return _result(_BOUND, _SUCCESS)


def _search(request: bytes) -> list[bytes]:
    *_, (kind, condition), _ = _split(request)
    if kind != _EQUALS:
        raise ValueError("the search is not for one role")
    _, (_, role) = _split(condition)
    name = f"cn={role.decode()},ou={secrets.token_hex(8)}".encode()
    return [_element(_ENTRY, _element(_STRING, name) + _element(_SEQUENCE, b"")), _result(_SEARCHED, _SUCCESS)]


def _result(operation: int, code: int, diagnostic: str = "") -> bytes:
    """Return an LDAPResult. PostgreSQL logs the `diagnostic`, and does not show it to the client."""
    parts = _element(_ENUMERATED, bytes([code])), _element(_STRING, b""), _element(_STRING, diagnostic.encode())
    return _element(operation, b"".join(parts))


def _element(tag: int, content: bytes) -> bytes:
    """Return one element in the basic encoding rules of ASN.1."""
    size = len(content)
    return bytes([tag]) + (bytes([size]) if size < _LONG_FORM else bytes([_LONG_FORM | 4]) + size.to_bytes(4)) + content


def _split(content: bytes) -> list[tuple[int, bytes]]:
    """Return tag and content of each element of a sequence. Raise ValueError if one is cut off."""
    elements = list[tuple[int, bytes]]()
    while content:
        tag, first = content[:2]
        begin = 2 + (first - _LONG_FORM if first >= _LONG_FORM else 0)
        end = begin + (int.from_bytes(content[2:begin]) if first >= _LONG_FORM else first)
        if end > len(content) or len(elements) > 16:
            raise ValueError("the sequence is cut off, or longer than any of LDAP")
        elements.append((tag, content[begin:end]))
        content = content[end:]
    return elements


async def _read_message(reader: asyncio.StreamReader) -> bytes:
    tag, size = await reader.readexactly(2)
    if size >= _LONG_FORM:
        size = int.from_bytes(await reader.readexactly(size - _LONG_FORM))
    if tag != _SEQUENCE or size > LONGEST:
        raise ValueError("the bytes are not an LDAP message")
    return await reader.readexactly(size)
