"""An application of psycopg or asyncpg: transactions of prepared statements, until SIGTERM. It never repeats one.

Arguments: the driver, a URI, and the ledger's book. One client keeps its connection, and one logs in each time.
"""

import asyncio
import itertools
import json
import signal
import sys
import time
import uuid

import psycopg

INSERT = "INSERT INTO borealis_ledger (run, id) VALUES ({}, {})"
RUN = uuid.uuid4().hex
numbers = itertools.count()


class Psycopg:
    async def open(self, url):
        self.connection = await psycopg.AsyncConnection.connect(url)

    async def commit(self, number):
        await self.connection.execute(INSERT.format("%s", "%s"), (RUN, number), prepare=True)
        await self.connection.commit()


class Asyncpg:
    async def open(self, url):
        import asyncpg  # only the client's image has it

        self.connection = await asyncpg.connect(url)

    async def commit(self, number):
        async with self.connection.transaction():
            await self.connection.execute(INSERT.format("$1", "$2"), RUN, number)


async def work(driver, url, book, stop, *, keeps, pause):
    client = None
    while not stop.is_set():
        line = {"id": next(numbers), "outcome": "acked", "start": time.time(), "error": ""}
        try:
            if client is None:
                client = driver()
                await client.open(url)
            await client.commit(line["id"])
            if not keeps:
                await client.connection.close()
                client = None
        except Exception as error:  # noqa: BLE001 - the book has it
            line |= {"outcome": "unknown", "error": f"{type(error).__name__}: {error}"}
            client = None
        print(json.dumps(line | {"end": time.time()}), file=book, flush=True)
        await asyncio.sleep(pause)


async def main(driver, url, book):
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    print(json.dumps({"run": RUN}), file=book, flush=True)
    await asyncio.gather(
        work(driver, url, book, stop, keeps=True, pause=0.05), work(driver, url, book, stop, keeps=False, pause=1)
    )


if __name__ == "__main__":
    with open(sys.argv[3], "w") as file:
        asyncio.run(main({"psycopg": Psycopg, "asyncpg": Asyncpg}[sys.argv[1]], sys.argv[2], file))
