"""The requests that the plugin (questions.c) sends to the gatekeeper."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import IntFlag, StrEnum
from typing import Final, Self

from borealis_engine.engines.mysql.plugin import frames

LONGEST: Final = (1 << 20) + (66 << 10)  # maximum size of a request in bytes: LONGEST_VETTED, REMEMBERED and the rest
SHORT: Final = 2 << 10  # statements up to this length are parsed on the event loop, in about a millisecond


class Topic(StrEnum):
    """The point in a statement's execution at which the plugin asks."""

    TEXT = "text"  # before parsing; the answer is a list of edits
    STATEMENT = "statement"  # before execution
    WRITE = "write"  # a table was opened for writing, under other settings than the transaction has logged
    DEFINITION = "definition"  # DDL has committed, and still has its metadata locks


class SessionFact(IntFlag):
    """What only the plugin knows about the asking session."""

    LAX = 1  # innodb_strict_mode is off
    HAS_SET_INSERT_ID = 2
    ALTERS_DATABASE = 4  # it has the ALTER privilege on its current database
    ALTERS_ALL = 8  # it has the global ALTER privilege
    ALTERS_BY_COPY = 16  # old_alter_table is on


@dataclass(frozen=True, slots=True, kw_only=True)
class Question:
    """A query to check, with the session settings needed to parse it."""

    topic: Topic
    client: int  # the id of the session that waits; 0 for the topic TEXT
    database: str
    charset: str
    sql_mode: str
    facts: SessionFact
    temporary: bytes  # the latest statements that have defined temporary tables, separated by zero bytes
    query: bytes
    statement: str  # the query as a text

    @classmethod
    def parse(cls, fields: Sequence[bytes]) -> Self:
        """Parse the fields of a frame. Raise ValueError if they are malformed."""
        topic, client, database, charset, sql_mode, facts, temporary, query = fields
        return cls(
            topic=Topic(topic.decode()),
            client=int(client),
            database=database.decode(),
            charset=charset.decode(),
            sql_mode=frames.decode_sql_mode(int(sql_mode)),
            facts=SessionFact(int(facts)),
            temporary=temporary,
            query=query,
            statement=frames.decode_query(query, charset.decode(), "replace"),
        )

    def may_alter(self, database: str) -> bool:
        """Return whether the session is known to have the ALTER privilege on all tables of `database`."""
        is_current = database == self.database
        return (SessionFact.ALTERS_DATABASE if is_current else SessionFact.ALTERS_ALL) in self.facts

    async def compute[**P, T](self, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Call `work`, whose cost grows with the question's length. For a long question, call it in a thread."""
        if len(self.query) + len(self.temporary) <= SHORT:
            return work(*args, **kwargs)
        return await asyncio.to_thread(work, *args, **kwargs)
