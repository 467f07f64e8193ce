"""The server plugin that every mysqld loads, and its counterpart in the agent. The entry point is `host.PluginHost`.

The plugin refuses statements that would make replicas diverge, accepts tokens in place of passwords, and reports events
for the audit log. The C code forwards these to the agent; the rules are in Python. The plugin also lets ordinary client
programs run without administrator privileges. Each source file may import only the files listed after the next `>`:

    C:      plugin > statements | rewrites | logins | conversions > writes > questions | privileges
            > adjustments | session > innodb | histograms | channel | words > server > mysqld
    Python: host > gatekeeper | collector | tokens > vetting | edits > row_order | selections | transactions
            > present | refusals | keys | grants | logged_text | records
            > definitions | questions | commands | passwords > lexer | frames
"""

from pathlib import Path
from typing import Final

LIBRARY: Final = Path(__file__).with_name("libborealis-mysql-plugin.so")
