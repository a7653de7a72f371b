"""Every link of the manual leads to a file and a heading, and the index lists every page."""

import re
from functools import cache
from pathlib import Path

import pytest

pytestmark = pytest.mark.quick

ROOT = Path(__file__).parents[2]
DOCS = ROOT / "docs"
PAGES = [
    *ROOT.glob("*.md"),
    *DOCS.rglob("*.md"),
    *ROOT.glob("examples/**/*.md"),
    *ROOT.glob("tests/*.md"),
    *ROOT.glob("benchmarks/results/*.md"),
]


@cache
def prose(page):
    return re.sub(r"^ *```.*?^ *```", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)


def anchors(page):
    headings = re.findall(r"^#+ (.+)", prose(page), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", one).lower().replace(" ", "-") for one in headings}


def links(page):
    """Yield the file and the anchor of each link inside the repository."""
    for target in re.findall(r"\]\((?!\w+:)([^)\s]+)\)", re.sub(r"`[^`\n]*`", "", prose(page))):
        path, _, anchor = target.partition("#")
        yield (page.parent / path).resolve() if path else page, anchor


def test_every_link_has_its_target():
    broken = [
        f"{page.relative_to(ROOT)}: {file.name}#{anchor}"
        for page in PAGES
        for file, anchor in links(page)
        if not file.exists() or (anchor and anchor not in anchors(file))
    ]
    assert not broken, "\n".join(broken)


def test_the_pages_that_the_code_names_exist():
    sources = [*ROOT.glob("actors/**/*.py"), *ROOT.glob("crewlet/**/*.py")]
    sources += [*ROOT.glob("crewlet/**/pages/**/*.js"), *ROOT.glob("examples/**/*.y*ml")]
    named = r"docs/(?:[\w-]+/)+[\w-]+\.md"
    pages = {page for source in sources for page in re.findall(named, source.read_text())}
    assert pages and not {page for page in pages if not (ROOT / page).exists()}


def test_the_index_lists_every_page():
    indexes = [DOCS / "README.md", DOCS / "internals/adr/README.md", ROOT / "CONTRIBUTING.md"]
    listed = {file for index in indexes for file, _ in links(index)}
    assert set(DOCS.rglob("*.md")) - listed <= {DOCS / "README.md"}
