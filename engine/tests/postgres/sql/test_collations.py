"""Collations whose recorded version is not the library's are found, and the master user can carry out the remedy."""

from pathlib import Path

import pytest
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.extensions.descriptions import Installation
from borealis_engine.engines.postgres.sql import collations
from borealis_engine.engines.postgres.sql.collations import find_outdated
from borealis_engine.engines.postgres.sql.database import apply_spec
from borealis_engine.engines.postgres.sql.provisioner import PostgresProvisioner
from borealis_engine.engines.postgres.sql.session import session
from borealis_engine.engines.postgres.testing.primary import primary
from borealis_engine.instance.agent.writer.provision import Provision
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.proto.image import Image

from .test_database import DEADLINE_S, SPEC, ask, run

NO_EXTENSIONS = Installation(scripts=Path("/nonexistent"), libraries=Path("/nonexistent"))
pytestmark = pytest.mark.postgres


async def test_outdated_collations_are_reported_until_the_remedy_is_done(
    binaries: Binaries, image: Image, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with primary(binaries, image, folder) as sql_address:
        if not await run(sql_address, "select 1 from pg_collation where collname = 'de-x-icu'"):
            pytest.skip("this PostgreSQL was built without ICU")
        await apply_spec(sql_address, SPEC)
        await ask(sql_address, """create database "My DB" template template0 locale_provider icu icu_locale 'de'""")
        await ask(sql_address, 'create table t(s text collate "de-x-icu" primary key)')
        assert await find_outdated(sql_address, "app") == {}

        await run(sql_address, "update pg_database set datcollversion = '1.0' where datname = 'My DB'")
        async with session(sql_address, "shop") as connection:  # as after an upgrade of ICU: also the unused ones
            await connection.execute("update pg_collation set collversion = '1.0' where collprovider = 'i'")
        monkeypatch.setattr(collations, "EVERY_S", 0.1)
        kept = Provision(lambda: None)

        async def findings(count: int) -> tuple[str, ...]:
            await eventually(lambda: len(kept.collations) == count, seconds=DEADLINE_S, every=0.02)
            return kept.collations

        await kept.apply(PostgresProvisioner(sql_address, NO_EXTENSIONS), SPEC, lambda: True)
        of_database, of_collation = await findings(2)
        assert 'not 1.0: REINDEX DATABASE "My DB", then ALTER DATABASE "My DB" REFRESH' in of_database
        assert of_collation.startswith('in database shop, collation "de-x-icu" has version')
        await ask(sql_address, of_database.partition("then ")[2], dbname="My DB")
        assert await findings(1) == (of_collation,)
        await ask(sql_address, of_collation.partition("then ")[2])
        await findings(0)
        kept.end()


async def test_a_missing_locale_is_reported_beside_a_database_whose_name_is_not_utf8(binaries, image, folder):
    async with primary(binaries, image, folder) as sql_address:
        await apply_spec(sql_address, SPEC)
        await ask(sql_address, "create collation mine (locale = 'C.utf8'); create table t(s text collate mine)")
        await ask(sql_address, "create database latin template template0 encoding 'LATIN1' locale 'C'")
        async with session(sql_address, "latin") as connection:
            await connection.execute('create database "café"')
        async with session(sql_address, "shop") as connection:
            moved = "update pg_collation set collcollate = 'xx_XX', collctype = 'xx_XX' where collname = 'mine'"
            await connection.execute(moved)
        found = await find_outdated(sql_address, "app")
    assert found["shop"] == [
        "in database shop, collation public.mine cannot be used, because its locale is missing: install xx_XX"
    ]
    assert "cannot be checked" in found[r"caf\xe9"][0]
