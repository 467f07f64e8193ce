"""Renders the table of the operations that may run together."""

from borealis_operator.plan.lifecycle.table import TABLE

from tools.markdown_blocks import render_table


def render_pairs() -> str:
    """Return a row for each running operation, with a column for each requested one."""
    rows = (
        (f"`{running}`", *("" if asked is running else verdict.value for asked, verdict in row.items()))
        for running, row in TABLE.items()
    )
    return render_table(("running", *(f"`{kind}`" for kind in TABLE)), rows)
