"""Finds the tables that a statement copies if old_alter_table is on.

The binlog lacks that setting, so replicas change them in place. Only a copy computes stored columns again.
"""

from itertools import pairwise

from borealis_engine.engines.mysql.plugin.definitions import Code, TableDefinition, split_list


def list_copied_tables(code: Code, table: TableDefinition | None, selected: str) -> list[tuple[str, str]]:
    """Return the database and name of each, unless the statement names its algorithm."""
    if table is not None:
        return [(table.database, table.table)] if table.exists and not table.names_algorithm else []
    keys = [token.key for token in code]
    if keys[0] == "optimize":
        names = code[2 if keys[1] in ("table", "tables") else 3 :]
        return [_read_name(each, selected) for each in split_list(names)]
    if keys[0] not in ("create", "drop") or "index" not in keys[1:3]:
        return []
    rest = code[keys.index("on") + 1 :]
    options = [token.name.lower() for token in rest[1:] if not token.depth and token.key != "="]
    algorithm = dict(pairwise(options)).get("algorithm")
    return [] if algorithm in ("copy", "inplace", "instant") else [_read_name(rest, selected)]


def _read_name(code: Code, selected: str) -> tuple[str, str]:
    is_qualified = len(code) > 1 and code[1].key == "."
    return (code[0].name, code[2].name) if is_qualified else (selected, code[0].name)
