"""Formats MySQL's identifiers and the names of its XA transactions, for the agent and the `borealis` command."""

import re
from typing import Final

PLAIN_XID: Final = re.compile(r"[\w.:-]+", re.ASCII)


def quote_name(*parts: str) -> str:
    """Quote a possibly qualified name, such as database and table, for a statement without parameters."""
    return ".".join("`" + part.replace("`", "``") + "`" for part in parts)


def render_xid(format_id: int, gtrid_length: int, hex_data: str) -> str:
    """Format a row of XA RECOVER CONVERT XID: a simple name unchanged, any other XID in the syntax of XA statements."""
    data = bytes.fromhex(hex_data.removeprefix("0x"))
    name = data[:gtrid_length]
    branch = data[gtrid_length:]
    if not branch and format_id == 1 and PLAIN_XID.fullmatch(name.decode("latin-1")):
        return name.decode()
    return f"X'{name.hex()}',X'{branch.hex()}',{format_id}"
