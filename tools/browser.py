"""Debian's Chromium at the console of a local cluster, for the tests and the README's picture."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from borealis_engine.testing.programs import find_programs
from borealis_local.local_cluster import LocalCluster


@contextmanager
def open_console(local: LocalCluster, **options: Any) -> Iterator[Any]:
    """Yield a page of Playwright that has logged in. `options` are those of its context."""
    chromium = find_programs("browser") / "chromium"
    from playwright.sync_api import sync_playwright  # only `tools/prepare browser` installs it

    with local.console() as (link, _), sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium, args=["--disable-background-networking"])
        page = browser.new_page(**options)
        page.goto(link)
        yield page
