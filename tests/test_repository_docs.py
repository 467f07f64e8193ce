"""The manual agrees with the repository: its commands exist and are run, and each page that a file names is there."""

import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import typer
from borealis_manage.cli.main import app

from tests.repository import ROOT, texts
from tools.doc_commands import KIND_PAGES, LOCAL_PAGES, blocks

TOOL = ROOT / "tools" / "doc_commands.py"
FOR_USERS = ("README.md", "docs/start/", "docs/guides/", "docs/troubleshooting/", "docs/runbooks/")


def pages() -> list[str]:
    """Return the pages whose commands are checked."""
    return [str(page) for page in texts(".md")]


def run(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, str(TOOL), *words], cwd=ROOT, capture_output=True, text=True, check=False, timeout=60
    )


def test_every_command_of_the_documentation_says_what_runs_it() -> None:
    assert "README.md" in pages()
    done = run("check", *pages())
    assert done.returncode == 0, done.stdout


def test_a_block_that_says_nothing_is_named(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text("# A\n\n```sh\necho a\n```\n\n<!-- run: no, it is an example -->\n```sh\necho b\n```\n")
    done = run("check", str(page))
    assert (done.returncode, done.stdout.split(": ")[0]) == (1, f"{page}:3")


def test_the_blocks_of_a_page_share_a_shell_and_stop_at_the_first_failure(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    mark = "<!-- run: local -->\n"
    page.write_text(
        f"{mark}```sh\nx=1\n```\n{mark}```sh\necho x=$x\n```\n{mark}```python\nprint(6 * 7)\n```\n"
        "<!-- run: kind -->\n```sh\necho elsewhere\n```\n"
        f"{mark}```sh\nfalse\necho after\n```\n"
    )
    done = run("run", "local", str(page))
    said = [line for line in done.stdout.splitlines() if not line.startswith("---")]
    assert (done.returncode, said) == (1, ["x=1", "42"])


@pytest.mark.parametrize(("where", "listed"), [("local", LOCAL_PAGES), ("kind", KIND_PAGES)])
def test_every_page_with_commands_to_run_is_run(where: str, listed: tuple[str, ...]) -> None:
    marked = [page for page in pages() if any(block.where == where for block in blocks(ROOT / page))]
    assert marked
    assert sorted(listed) == sorted(marked)


PROGRAM = typer.main.get_command(app)
# A call of the command at the start of a line, of inline code, or of a part of a shell command
CALL = re.compile(r"(?m)(?:^|`|\$\(|until )borealis ([^`|;)#\n]+)")


def find_unknown(call: str) -> list[str]:
    """Return the subcommands and flags of a call of `borealis` that the program does not have."""
    command: Any = PROGRAM
    words = call.partition(" -- ")[0].split()
    while words and hasattr(command, "get_command") and not words[0].startswith("-"):
        name = words.pop(0)
        command = command.get_command(None, name)
        if command is None:
            return [name]
    flags = {"--help", *(flag for each in command.params for flag in (*each.opts, *each.secondary_opts))}
    return [word for word in words if re.match("--?[a-z]", word) and word.partition("=")[0] not in flags]


def test_the_commands_and_flags_that_users_read_exist() -> None:
    for_users = {page: text for page, text in texts(".md").items() if str(page).startswith(FOR_USERS)}
    calls = [(page, call) for page, text in for_users.items() for call in CALL.findall(text)]
    assert len(calls) > 50
    assert [(page, call) for page, call in calls if find_unknown(call)] == []


def test_a_command_or_flag_that_does_not_exist_is_seen() -> None:
    assert find_unknown("backtrack shop --to -5m --yes") == []
    assert find_unknown("backtrack shop --too -5m") == ["--too"]
    assert find_unknown("backup lst shop") == ["lst"]


# A path into the manual, but not a part of a URL.
PATH = re.compile(r"(?<![\w./-])docs/[\w./-]*\w")


def test_every_page_that_a_file_names_exists() -> None:
    files = {file: text for file, text in texts().items() if file.name != "redirects.yaml"}  # test_site.py checks it
    named = {(str(file), path) for file, text in files.items() for path in PATH.findall(text)}
    assert len(named) > 50
    assert [(file, path) for file, path in sorted(named) if not (ROOT / path).exists()] == []


def list_anchors(page: str) -> set[str]:
    headings = re.findall(r"(?m)^#+ (.*)", (ROOT / page).read_text(encoding="utf-8"))
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_every_section_of_the_design_that_a_file_cites_exists() -> None:
    citation = re.compile(r"(docs/(?:design|develop)/[\w/-]+\.md)#([\w-]+)")
    cited = {(str(file), *found) for file, text in texts().items() for found in citation.findall(text)}
    assert len(cited) > 100
    assert [(file, page, anchor) for file, page, anchor in sorted(cited) if anchor not in list_anchors(page)] == []


def test_the_manual_is_short() -> None:
    assert len(pages()) <= 120


LINK = re.compile(r"\[([^]]*)\]\((?!https?:|#)([^)#\s]+)[^)]*\)")


def links() -> list[tuple[Path, str, Path]]:
    """Return page, text and target of every link within the repository."""
    found = ((page, link) for page, text in texts(".md").items() for link in LINK.findall(text))
    return [(page, label, (ROOT / page.parent / target).resolve()) for page, (label, target) in found]


def test_the_index_leads_to_every_page_for_users() -> None:
    listed = {target for page, _, target in links() if page == Path("docs/README.md")}
    folders = ("start", "guides", "troubleshooting", "reference")
    assert [page for folder in folders for page in ROOT.glob(f"docs/{folder}/*.md") if page not in listed] == []


def test_links_lead_to_files_and_links_to_tests_to_tests() -> None:
    named = 0
    for page, label, target in links():
        assert target.exists(), f"{page}: [{label}] leads to {target}, which is not there"
        if label.startswith("test_"):
            named += 1
            assert f"def {label}(" in target.read_text(encoding="utf-8"), f"{page}: {target} has no {label}"
    assert named > 20


RELEASE_LINES = 40
RELEASE_COLUMNS = 160
MAY_NAME_RELEASES = ("docs/guides/upgrade.md", "docs/reference/formats.md")
# The reference lists the values that this field accepts, and they are releases.
COMPATIBLE_VALUES = re.compile(r"(?m)^\| `compatibleWith` \|(?:[^|]*\|){3}")


def read_changelog() -> dict[str, list[str]]:
    """Return the lines of each release, the newest release first."""
    sections = (ROOT / "CHANGELOG.md").read_text(encoding="utf-8").split("\n## ")[1:]
    return {section.partition("\n")[0]: section.partition("\n")[2].strip().splitlines() for section in sections}


@pytest.mark.parametrize("release", read_changelog())
def test_the_changelog_of_a_release_is_short(release: str) -> None:
    lines = read_changelog()[release]
    assert len(lines) <= RELEASE_LINES
    assert [line for line in lines if len(line) > RELEASE_COLUMNS] == []


def find_earlier_releases(text: str) -> list[str]:
    """Return each mention of a release of the changelog other than the newest."""
    _, *earlier = read_changelog()
    mention = rf"(?<![\d.])(?:{'|'.join(map(re.escape, earlier))})(?!\.?\d)"
    return re.findall(mention, COMPATIBLE_VALUES.sub("", text))


def test_only_the_upgrade_guide_and_the_formats_name_earlier_releases() -> None:
    manual = [page for page in pages() if page.startswith(("README.md", "docs/")) and page not in MAY_NAME_RELEASES]
    assert len(manual) > 50
    named = {page: find_earlier_releases((ROOT / page).read_text(encoding="utf-8")) for page in manual}
    assert {page: releases for page, releases in named.items() if releases} == {}


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("A cluster that was created by release 0.3.0.", ["0.3.0"]),
        ("Use `borealis/engine:17-0.2.0`", ["0.2.0"]),
        ("pgvector 0.8.0 at 10.0.1.0/24", []),
        ("| `compatibleWith` | string |  | `0.3.0`, `0.4.0` | Unlike 0.2.0 |", ["0.2.0"]),
    ],
)
def test_what_counts_as_an_earlier_release(text: str, found: list[str]) -> None:
    assert find_earlier_releases(text) == found
