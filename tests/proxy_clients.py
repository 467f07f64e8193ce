"""Clients that commit prepared statements over connections that they never renew, as those of the proxy may."""

import itertools
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import psycopg

CLIENTS = 4
PACE_S = 0.02  # between two transactions of one client


@dataclass
class ProxiedLoad:
    """What the clients have seen so far."""

    acked: list[int] = field(default_factory=list)  # the rows of table `proxied` whose commit was acknowledged
    errors: list[psycopg.Error] = field(default_factory=list)  # each has ended its client


@contextmanager
def committing(connect: Callable[[], psycopg.Connection[Any]]) -> Iterator[ProxiedLoad]:
    """Create table `proxied`, and insert rows until the block ends."""
    load = ProxiedLoad()
    ids = itertools.count()
    done = threading.Event()

    def commit_rows() -> None:
        try:
            with connect() as session:
                while not done.wait(PACE_S):
                    session.execute("insert into proxied values (%s)", [row := next(ids)], prepare=True)
                    session.commit()
                    load.acked.append(row)
        except psycopg.Error as error:
            load.errors.append(error)

    with connect() as session:
        session.execute("create table proxied (id int primary key)")
    threads = [threading.Thread(target=commit_rows) for _ in range(CLIENTS)]
    for thread in threads:
        thread.start()
    try:
        yield load
    finally:
        done.set()
        for thread in threads:
            thread.join()
