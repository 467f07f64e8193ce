"""The plugin that every mysqld of Borealis loads, and its other half in the agent. `host.PluginHost` is the entry.

The plugin refuses statements that would give a replica other rows, takes tokens in place of passwords, and reports what
the audit log records. Its C passes these on; the rules are in Python. It also lets dumps with GTIDs load. A file
imports only lower layers:

    C:      plugin > statements | dumps | logins > session > channel > server > mysqld
    Python: host > gatekeeper | collector | tokens > refusals | records
            > definitions | commands | passwords > lexer | frames
"""

from pathlib import Path
from typing import Final

LIBRARY: Final = Path(__file__).with_name("libborealis-mysql-plugin.so")
