"""Reads how much of its range each sequence has used. The range is smaller if a narrower column gets its values."""

from typing import Any, Final

from borealis_engine.engines.postgres.sql.session import OWN_AGAIN, SqlAddress, rows, session
from borealis_engine.instance.sql_engine.statistics import SequenceBatch, SequenceUse

ENDLESS: Final = 10**15  # values that no application uses up
# DDL waits behind these locks, and DROP DATABASE behind the session
_BRIEFLY: Final = "set lock_timeout = '200ms'; set statement_timeout = '30s'; set jit = off; set enable_seqscan = off"
_FOLLOWING: Final = """
    select seqrelid::text from pg_sequence s where seqrelid >= %(first)s::oid
    order by s.seqrelid offset %(count)s limit 1
"""
# The narrowest column that gets the values of the sequence `seqrelid`: by a default, as an identity, or through a chain
# of foreign keys. Each subquery is a lookup in an index. With outdated statistics, a join would scan a catalog for each
# sequence, and OFFSET 0 keeps the planner from making one
_NARROWEST: Final = """
    with recursive fed (relation, number, refers) as (
        select adrelid, adnum::int, false
        from (select * from pg_depend where refclassid = 'pg_class'::regclass and refobjid = seqrelid offset 0) uses,
            lateral (select * from pg_attrdef where oid = objid offset 0) defaults
        where classid = 'pg_attrdef'::regclass
        union select refobjid, refobjsubid, false from pg_depend
        where classid = 'pg_class'::regclass and objid = seqrelid and deptype = 'i'
        union select conrelid, conkey[array_position(confkey, number::int2)], true
        from fed, lateral (
            select classid, objid from pg_depend
            where refclassid = 'pg_class'::regclass and refobjid = relation and refobjsubid = number offset 0
        ) dependents, lateral (select * from pg_constraint where oid = objid offset 0) keys
        where classid = 'pg_constraint'::regclass and confrelid = relation and number = any(confkey)
    )
    select case (select typoutput from pg_type where oid = atttypid) -- that of a domain is its base type's
            when 'int2out'::regproc then 32767 when 'int4out'::regproc then 2147483647 end as widest,
        case when refers then relation::regclass::text || '.' || quote_ident(attname) end as referrer
    from fed, lateral (select * from pg_attribute where attrelid = relation and attnum = number offset 0) attributes
    order by widest, refers, relation limit 1
"""
_BATCH: Final = f"""
    with bounded as materialized (
        select seqrelid, seqincrement > 0 as ascends,
            case when widest < greatest(seqmax, -1 - seqmin) then referrer end as referrer,
            greatest(seqmin, -widest - 1) as low, least(seqmax, widest) as high
        from (select * from pg_sequence where seqrelid >= %(first)s::oid order by seqrelid limit %(count)s) batch
            left join lateral ({_NARROWEST}) narrowest on true
        where not seqcycle and (select relpersistence <> 't' from pg_class where oid = seqrelid)
    )
    select seqrelid::regclass::text, ascends, low, high, pg_sequence_last_value(seqrelid), referrer
    from bounded where high::numeric - low between 1 and {ENDLESS} and seqrelid not in (
        select relation from pg_locks where locktype = 'relation'
            and mode in ('ShareRowExclusiveLock', 'AccessExclusiveLock')
            and database = (select oid from pg_database where datname = current_database())
    )
"""


async def read_sequences(sql_address: SqlAddress, database: str, first: str, count: int) -> SequenceBatch:
    """Return how much of their range up to `count` sequences have used, in OID order from the OID `first` on.

    An empty `first` starts at the lowest OID. Sequences that cycle, are unused or are locked are omitted.
    """
    given = {"first": first or "0", "count": count}
    async with session(sql_address, database) as connection:
        await connection.execute(f"{OWN_AGAIN}; {_BRIEFLY}".encode())
        if not await rows(connection, "select from pg_sequence limit 1"):  # saves loading five catalogs
            return SequenceBatch((), "")
        batch: list[Any] = await rows(connection, _BATCH, given)
        following = await rows(connection, _FOLLOWING, given)
    found = []
    for name, ascends, low, high, value, referrer in batch:
        if value is not None:
            start, end = (low, high) if ascends else (high, low)
            ratio = min((value - start) / (end - start), 1.0)
            found.append(SequenceUse(ratio, database, name, end, referrer or ""))
    return SequenceBatch(found, str(following[0][0]) if following else "")
