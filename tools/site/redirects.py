"""Keeps the addresses of moved pages working. The site is static, so each old address has a page that forwards."""

import html
import json
import os
from pathlib import Path
from typing import Final

import yaml

REDIRECTS: Final = Path(__file__).with_name("redirects.yaml")
# The script keeps the anchor of the old address, unless the target has its own. The refresh works without scripts
FORWARD: Final = """<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="robots" content="noindex">
<title>This page has moved</title>
<script>location.replace({script})</script>
<meta http-equiv="refresh" content="0; url={url}">
</head>
<body><p>This page has moved to <a href="{url}">{url}</a>.</p></body>
</html>
"""


def read_redirects() -> dict[Path, str]:
    """Return the new path of each moved page, with its anchor if it has one."""
    return {Path(old): new for old, new in yaml.safe_load(REDIRECTS.read_text("utf-8")).items()}


def find_address(page: Path) -> Path:
    """Return the path that a page has in the site."""
    return page.with_name("index.html") if page.name == "README.md" else page.with_suffix(".html")


def render_redirect(old: Path, new: str) -> str:
    """Return the HTML for an old address. Its link is relative, so the site works below any URL."""
    page, mark, anchor = new.partition("#")
    url = os.path.relpath(find_address(Path(page)), old.parent) + mark + anchor
    script = json.dumps(url) if anchor else f"{json.dumps(url)} + location.hash"
    return FORWARD.format(script=script, url=html.escape(url))


def add_redirects(site: Path) -> None:
    """Write a page at each old address. Raise FileExistsError if the site has a page there."""
    for old, new in read_redirects().items():
        path = site / find_address(old)
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("x", encoding="utf-8") as file:
            file.write(render_redirect(old, new))
