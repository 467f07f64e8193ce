"""Lets the agent make the writes that a writer needs, even after wraparound protection has stopped assigning XIDs.

PostgreSQL stops 3 million IDs before wraparound, and keeps those for repairs in single-user mode (varsup.c). Borealis
has no such mode, so the preloaded library gives one of them to a transaction of the agent. See
docs/design/commit-and-failover.md#when-promotions-keep-failing.

Invariant: users get no ID of that reserve, and the agent leaves more than 2 million.
"""

from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from typing import Final

import psycopg

from borealis_engine.engines.postgres.sql.session import Session

OLDEST_AGE: Final = (1 << 31) - 2_100_000  # `hold_catalog_rows` of preload/internals.c relies on this bound
# No such directory exists. Its name is a request to preload/slots.c, and without the library nothing happens
_TAKE_RESERVED: Final = f"""
    select pg_ls_dir('borealis-reserved-transaction-id', true, false)
    where (select max(age(datfrozenxid)) from pg_database) < {OLDEST_AGE}
"""


async def with_transaction_id[T](connection: Session, work: Callable[[], Awaitable[T]], *, atomic: bool = False) -> T:
    """Call `work`, even if wraparound protection has stopped PostgreSQL from assigning transaction IDs.

    If PostgreSQL refuses an XID, `work` is called again in a transaction that gets one of the XIDs reserved for
    single-user mode. With `atomic`, the first call also runs in a transaction. `work` must not open a transaction block
    itself, because a subtransaction gets no reserved XID.
    """
    try:
        async with connection.transaction() if atomic else nullcontext():
            return await work()
    except psycopg.errors.ProgramLimitExceeded as error:
        if error.diag.source_function != "GetNewTransactionId":
            raise
    async with connection.transaction():
        await connection.execute(_TAKE_RESERVED)
        return await work()
