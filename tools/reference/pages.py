"""The pages that have generated blocks, and the function that renders each block."""

from collections.abc import Callable, Mapping
from typing import Final

from tools.markdown_blocks import fill_blocks
from tools.reference import (
    ROOT,
    api,
    chart,
    commands,
    conditions,
    deletions,
    formats,
    layout,
    metrics,
    operations,
    parameters,
    protocols,
)

PAGES: Final[Mapping[str, Mapping[str, Callable[[], str]]]] = {
    "docs/reference/api.md": {"resources": api.render_resources},
    "docs/reference/chart.md": {"values": chart.render_values, "classes": chart.render_classes},
    "docs/reference/commands.md": {"commands": commands.render_commands, "programs": commands.render_programs},
    "docs/reference/conditions.md": {"conditions": conditions.render_conditions, "events": conditions.render_events},
    "docs/reference/deletions.md": {"deletions": deletions.render_deletions},
    "docs/reference/formats.md": {"versions": formats.render_versions, "releases": formats.render_releases},
    "docs/reference/metrics.md": {"metrics": metrics.render_metrics},
    "docs/reference/operations.md": {"pairs": operations.render_pairs},
    "docs/reference/parameters.md": {"owned": parameters.render_owned, "defaults": parameters.render_defaults},
    "docs/develop/add-an-sql-engine.md": {"engine": protocols.render_engine, "dialect": protocols.render_dialect},
    "docs/develop/layout.md": {"contracts": layout.render_contracts, "packages": layout.render_packages},
}


def render_page(page: str) -> str:
    """Return a page as it should be: its own prose, and its blocks rendered anew."""
    blocks = {name: render() for name, render in PAGES[page].items()}
    return fill_blocks((ROOT / page).read_text(encoding="utf-8"), blocks)
