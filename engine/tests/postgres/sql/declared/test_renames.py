"""Declared databases that are renamed with SQL: to keep the new name, or to swap two of them."""

from dataclasses import replace

import pytest
from borealis_engine.contract.declared import DROPPED, RENAMED

from .declaring import MASTER, database, role

pytestmark = [pytest.mark.postgres, pytest.mark.long]
SHOP = database("shop")
WEB = role("web", shop="owner")


async def rename(server, **new_names):
    await server.ask(MASTER, "app", *(f"alter database {old} rename to {new}" for old, new in new_names.items()))


async def test_a_database_that_an_earlier_release_has_created_gets_no_twin(server):
    await server.declare_as_0_3(SHOP)
    await rename(server, shop="store")
    assert (await server.declare(SHOP))["shop"].startswith(f"{RENAMED}database shop is now named store")


async def test_the_new_name_can_be_declared_and_the_old_one_used_again(server):
    assert await server.declare(SHOP, WEB) == {}
    await server.ask("web", "shop", "create table own ()", "set role borealis_owner_shop", "create table shared ()")
    await rename(server, shop="store")
    successor = replace(SHOP, uid="another object")
    assert (await server.declare(successor))["shop"].startswith(RENAMED)
    entries = database("store"), role("web", store="owner")
    assert await server.declare(*entries) == {}
    assert await server.declare(*entries, successor, role("next", shop="owner")) == {}
    for table in ("own", "shared"):
        assert await server.is_denied("next", "store", f"table {table}")
        await server.ask("web", "store", f"drop table {table}")


async def test_a_copy_is_swapped_in(server):
    assert await server.declare(SHOP, WEB) == {}
    await server.ask(MASTER, "app", "create database fresh")
    await server.ask(MASTER, "fresh", "create table t ()")
    await rename(server, shop="stale")
    assert "shop" in await server.declare(SHOP, WEB)
    await rename(server, fresh="shop")
    assert await server.declare(SHOP, WEB) == {}
    await server.ask("web", "shop", "drop table t")
    await server.ask(MASTER, "app", "drop database shop")
    assert (await server.declare(SHOP))["shop"].startswith(DROPPED)


async def test_two_declared_databases_swap_their_names(server):
    entries = SHOP, WEB, database("staging"), role("loader", staging="owner")
    assert await server.declare(*entries) == {}
    await server.ask("loader", "staging", "create table t as select 1")
    await rename(server, shop="aside", staging="shop", aside="staging")
    assert await server.declare(*entries) == {}
    assert await server.ask("web", "shop", "table t") == [1]
