"""The PostgreSQL-specific LD_PRELOAD library, loaded ahead of the generic one in `borealis_engine.instance.preload`.

Each C file may include only the files listed after the next `>`. The last two groups belong to the generic library:

    answers | logins | slots | sequences | page_checksums | prepared_transactions | advisory_locks > wal_cache
    > local_commits > hint_bits | wal_level | mailbox | light_checkpoints | dba | write_protection
    > boundaries | vacuum_counters | layout_proof | slot_table | mailbox_table > startup_listing > internals | errors
    > agent_request | closing | lease | pressure > preload
"""

from pathlib import Path
from typing import Final

LIBRARY: Final = Path(__file__).with_name("libborealis-postgres.so")
