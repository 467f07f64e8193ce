"""`make site`: build the site into a folder. A link to a page, an anchor or a file that does not exist fails it."""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

import yaml

from tools.site import ROOT
from tools.site.pages import copy_pages, render_navigation
from tools.site.redirects import add_redirects

MERMAID: Final = ROOT / ".programs" / "mermaid" / "bin" / "mermaid.js"
COLOUR: Final = re.compile(r"\x1b\[[\d;]*m")
DIAGRAM: Final = '<pre class="mermaid">'


class SiteFailed(Exception):
    """The site cannot be built. The message names the page or the file."""


def build_site(root: Path, target: Path) -> None:
    """Replace the folder `target` with the site of the project in `root`. Its diagrams need `add_mermaid`."""
    with tempfile.TemporaryDirectory() as scratch:
        settings = yaml.safe_load(Path(__file__).with_name("settings.yaml").read_text())
        try:
            copy_pages(root, Path(scratch, settings["docs_dir"]))
        except FileNotFoundError as error:
            raise SiteFailed(f"a page links to {error.filename}, which does not exist") from error
        Path(scratch, "mkdocs.yml").write_text(yaml.safe_dump({**settings, "nav": render_navigation(root)}))
        words = (sys.executable, "-m", "zensical", "build", "--strict")
        done = subprocess.run(words, cwd=scratch, capture_output=True, text=True, check=False)
        if done.returncode:
            report = COLOUR.sub("", done.stdout + done.stderr)
            raise SiteFailed(report.partition("Traceback")[0] if "--strict flag is set" in report else report)
        try:
            add_redirects(Path(scratch, settings["site_dir"]))
        except FileExistsError as error:
            raise SiteFailed(f"redirects.yaml would replace the page {Path(error.filename).name}") from error
        if target.exists():
            shutil.rmtree(target)
        shutil.copytree(Path(scratch, settings["site_dir"]), target)


def add_mermaid(site: Path) -> None:
    """Load the site's own copy of Mermaid in each page that has a diagram. Otherwise the theme takes it from a CDN."""
    script = Path(shutil.copy(MERMAID, site / "assets"))
    for page in site.rglob("*.html"):
        if DIAGRAM in (text := page.read_text("utf-8")):
            tag = f'<script src="{os.path.relpath(script, page.parent)}"></script>'
            page.write_text(text.replace("</head>", f"{tag}</head>", 1), "utf-8")


def main() -> None:
    """Build the site, and say how to read it."""
    argparse.ArgumentParser(prog="make site", description=__doc__).parse_args()
    site = ROOT / "build" / "site"
    try:
        build_site(ROOT, site)
    except SiteFailed as failure:
        sys.exit(f"site: {failure}")
    add_mermaid(site)
    sys.stdout.write("The site is in build/site. To read it: python3 -m http.server --bind 127.0.0.1 -d build/site\n")


if __name__ == "__main__":
    main()
