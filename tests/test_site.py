"""The manual builds as a site whose links resolve, and whose search and diagrams need no other host."""

import re
import threading
from collections import Counter
from functools import partial
from html.parser import HTMLParser
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import unquote, urlsplit

import pytest
from borealis_engine.testing.programs import find_programs
from markdown_it import MarkdownIt

from tests.remedies.runbooks import read_runbooks
from tests.repository import ROOT
from tools.site.__main__ import DIAGRAM, SiteFailed, add_mermaid, build_site
from tools.site.pages import list_pages, render_navigation
from tools.site.redirects import add_redirects, read_redirects, render_redirect

BLOCKS = ("table", "tr", "li", "pre", "h2", "h3")


class Page(HTMLParser):
    """The links, anchors and tags of an HTML text."""

    def __init__(self, text):
        super().__init__()
        self.links = set()
        self.loaded = set()
        self.anchors = set()
        self.tags = Counter()
        self.feed(text)

    def handle_starttag(self, tag, attrs):
        found = dict(attrs)
        self.tags[tag] += 1
        self.anchors.add(found.get("id"))
        (self.links if tag == "a" else self.loaded).update(filter(None, (found.get("href"), found.get("src"))))


def find_html(site, page):
    return site / (page.with_name("index.html") if page.name == "README.md" else page.with_suffix(".html"))


def read_article(site, page):
    """Return a page without the navigation around it, which would take most of the time."""
    return Page(find_html(site, page).read_text().partition("<article")[2].partition("</article>")[0])


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site") / "site"
    build_site(ROOT, folder)
    return folder


def test_the_navigation_has_every_page_once():
    def flatten(entry):
        inner = entry.values() if isinstance(entry, dict) else entry
        return [Path(entry)] if isinstance(entry, str) else [page for each in inner for page in flatten(each)]

    assert sorted(flatten(render_navigation(ROOT))) == list_pages(ROOT)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.core
def test_every_link_of_the_site_leads_to_a_file_and_an_anchor(site):
    pages = {find_html(site, page): read_article(site, page) for page in list_pages(ROOT)}
    links = [(path, urlsplit(link)) for path, page in pages.items() for link in page.links | page.loaded]
    assert len(links) > 1000
    broken = []
    for path, link in links:
        target = (path.parent / unquote(link.path)).resolve() if link.path else path
        anchors = pages[target].anchors if target in pages else set()
        if not link.scheme and not (target.is_file() and unquote(link.fragment) in {"", *anchors}):
            broken.append(f"{path.relative_to(site)}: {link.geturl()}")
    assert broken == []
    assert [each for each in Page((site / "index.html").read_text()).loaded if urlsplit(each).netloc] == []


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.core
def test_the_site_has_the_tables_lists_and_code_that_github_shows(site):
    """The site's dialect needs an empty line before a list or a table, and four spaces for what is nested in a list."""
    github = MarkdownIt().enable("table")
    differing = []
    for page in list_pages(ROOT):
        wanted = Page(github.render((ROOT / page).read_text())).tags
        found = read_article(site, page).tags
        differing += [f"{page}: {found[tag]} <{tag}>, not {wanted[tag]}" for tag in BLOCKS if found[tag] != wanted[tag]]
    assert differing == []


def test_each_redirect_leads_from_a_removed_page_to_an_existing_one():
    pages = list_pages(ROOT)
    moved = read_redirects()
    assert [old for old in moved if old in pages or old.suffix != ".md"] == []
    assert [new for new in moved.values() if Path(new.partition("#")[0]) not in pages] == []


def test_the_page_of_an_alert_redirects_to_its_section():
    runbooks = read_runbooks()
    moved = {old.stem: new for old, new in read_redirects().items() if old.match("runbooks/Borealis*")}
    assert len(moved) == 84  # later alerts never had a page of their own
    assert moved == {alert: f"docs/runbooks/{runbooks[alert].address}" for alert in moved}


@pytest.mark.parametrize(
    ("new", "url", "script"),
    [
        ("guides/new.md#part", "new.html#part", '"new.html#part"'),
        ("design/README.md", "../design/index.html", '"../design/index.html" + location.hash'),
    ],
)
def test_a_redirect_keeps_the_readers_anchor_unless_it_has_its_own(new, url, script):
    text = render_redirect(Path("guides/old.md"), new)
    assert Page(text).links == {url}
    assert f"location.replace({script})" in text


def test_a_redirect_does_not_replace_a_page(tmp_path):
    page = find_html(tmp_path, next(iter(read_redirects())))
    page.parent.mkdir(parents=True)
    page.write_text("a page")
    with pytest.raises(FileExistsError):
        add_redirects(tmp_path)
    assert page.read_text() == "a page"


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.core
def test_each_old_address_of_the_site_forwards_to_a_page_and_an_anchor(site):
    for old, new in read_redirects().items():
        page, _, anchor = new.partition("#")
        path = find_html(site, old)
        [url] = map(urlsplit, re.findall(r'http-equiv="refresh" content="0; url=(.*?)"', path.read_text()))
        assert ((path.parent / url.path).resolve(), url.fragment) == (find_html(site, Path(page)), anchor)
        assert anchor in {"", *read_article(site, Path(page)).anchors}, old


@pytest.mark.slow
@pytest.mark.parametrize("target", ["absent.md", "../README.md#absent", "../absent.py"])
def test_a_broken_link_fails_the_build(target, tmp_path):
    (tmp_path / "docs").mkdir()
    (tmp_path / "README.md").write_text("# Home\n")
    (tmp_path / "docs/README.md").write_text(f"# Index\n\n[a link]({target})\n")
    with pytest.raises(SiteFailed, match="absent"):
        build_site(tmp_path, tmp_path / "site")


@pytest.mark.long
def test_search_and_diagrams_work_in_a_browser_without_other_hosts(site):
    chromium = find_programs("browser") / "chromium"
    find_programs("mermaid")
    from playwright.sync_api import sync_playwright  # only `tools/prepare browser` installs it

    add_mermaid(site)
    drawn = [path.relative_to(site) for path in site.rglob("*.html") if DIAGRAM in path.read_text()]
    assert drawn
    server = ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=site))
    origin = f"http://127.0.0.1:{server.server_port}/"
    foreign = []
    threading.Thread(target=server.serve_forever, daemon=True).start()

    def refuse(route):
        foreign.append(route.request.url)
        route.abort()

    try:
        with sync_playwright() as playwright:
            browser = playwright.chromium.launch(executable_path=chromium, args=["--disable-background-networking"])
            page = browser.new_page()
            page.route(lambda url: not url.startswith(origin), refuse)
            for path in drawn:
                page.goto(f"{origin}{path}")
                page.wait_for_function("!document.querySelector('pre.mermaid')")
                assert page.locator("div.mermaid").first.bounding_box()["height"] > 50, path
            page.locator(".md-search__button").click()
            page.keyboard.type("backtrackWindow")
            page.locator("a[href*='time-travel.html'] mark").first.wait_for()
    finally:
        server.shutdown()
        server.server_close()
    assert foreign == []
