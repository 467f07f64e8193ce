"""Computes a digest of one table's definition, without taking a metadata lock.

Invariant: it covers only what affects the table's rows and the results of statements, and not how mysqld prints that.
"""

import asyncio
import hashlib
import re
from typing import Final

from borealis_engine.engines.mysql.sql.session import Row, Session

METHOD: Final = 1  # increase it with any change of the digest: a writer and its replicas may run different releases
# The first column of each is an expression. The default of a TIMESTAMP is shown in the time zone of the last DDL, and
# that of a CHAR with or without padding. A default expression is not always shown after CREATE TABLE ... SELECT.
_QUERIES: Final = (
    """
    select generation_expression,
        if(extra like 'DEFAULT_GENERATED%%' or data_type = 'timestamp', '', rtrim(column_default)),
        column_name, ordinal_position, column_type, collation_name, is_nullable, extra, srs_id
    from information_schema.columns where table_schema = %s and table_name = %s
    """,
    "select '', table_collation from information_schema.tables where table_schema = %s and table_name = %s",
    """
    select expression, index_name, seq_in_index, column_name, sub_part, non_unique, index_type
    from information_schema.statistics where table_schema = %s and table_name = %s
    """,
    """
    select '', constraint_name, referenced_table_name, update_rule, delete_rule
    from information_schema.referential_constraints where constraint_schema = %s and table_name = %s
    """,
    """
    select check_clause, constraint_name, enforced from information_schema.table_constraints
    join information_schema.check_constraints using (constraint_schema, constraint_name)
    where table_schema = %s and table_name = %s and constraint_type = 'CHECK'
    """,
    """
    select concat_ws(' ', partition_expression, partition_description), partition_name, subpartition_name
    from information_schema.partitions where table_schema = %s and table_name = %s
    """,
)
# A replica may have parsed mysqld's rendering of an expression, and then renders that again
_RENDERING: Final = re.compile(r"\b_[a-z0-9]+(?=\\?')|charset \w+|[\s()\\`\"]|[^\x00-\x7f]")


async def digest_table(session: Session, database: str, table: str) -> str:
    """Return the digest of a table's definition, or an empty string if there is no such table."""
    parts = list[list[Row]]()
    for query in _QUERIES:
        parts.append(await session.rows(query, (database, table)))
        if not parts[0]:
            return ""
    return await asyncio.to_thread(_digest, parts)


def _digest(parts: list[list[Row]]) -> str:
    normalized = [sorted(repr((_RENDERING.sub("", text or ""), *rest)) for text, *rest in rows) for rows in parts]
    return hashlib.blake2b(repr(normalized).encode(), digest_size=8).hexdigest()
