"""Statements that fill the whole lock table, also on a reader. Advisory locks alone are refused before that."""

from typing import Final

CREATE_LOCKABLE: Final = "select count(lo_create(i)) from generate_series(1, 100000) i"


def render_filling(most: int = 1_000_000) -> str:
    """Return a statement that takes locks until its transaction ends. The setting `test.locks` gets their number."""
    return f"""
    do $$ declare n int = 0; begin
        while n < {most} loop
            begin perform pg_get_object_address('large object', array[(n + 1)::text], array[]::text[]);
            exception when out_of_memory then exit;
            end;
            n = n + 1;
        end loop;
        perform set_config('test.locks', n::text, false);
    end $$
    """
