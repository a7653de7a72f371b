"""The manual stays short.

A page belongs to the section of docs/README.md that first lists it. Words are counted as `wc -w`
counts them, without fenced code blocks. `python -m tests.docs.test_words` prints the counts.
"""

import re
from collections import Counter

from tests.docs.test_links import DOCS, ROOT, links, prose

INDEX = DOCS / "README.md"
MANUAL = ("Start", "Everyday", "Connect", "Operate", "Python")
MOST_IN_THE_MANUAL = 45_000
MOST_IN_INTERNALS = 20_000
CONTRACT = DOCS / "contract.md"
"""The limit of Internals leaves the contract out."""


def sections():
    """Return the section of each page. The README opens Start, and the decisions are Internals."""
    found = {ROOT / "README.md": "Start"}
    for section in re.split(r"^## ", prose(INDEX), flags=re.MULTILINE)[1:]:
        for path in re.findall(r"\]\(([^)#]+\.md)", section):
            found.setdefault((DOCS / path).resolve(), section.partition("\n")[0])
    for page, _ in links(DOCS / "adr" / "README.md"):
        found.setdefault(page, "Internals")
    return found


def words():
    counts = Counter()
    for page, section in sections().items():
        if page != CONTRACT:
            counts[section] += len(prose(page).split())
    return counts


def test_every_section_has_a_class():
    assert set(words()) == {*MANUAL, "Reference", "Internals"}


def test_the_manual_keeps_its_limit():
    counts = words()
    assert sum(counts[section] for section in MANUAL) <= MOST_IN_THE_MANUAL, counts


def test_the_internals_keep_their_limit():
    assert words()["Internals"] <= MOST_IN_INTERNALS


if __name__ == "__main__":
    for name, count in words().items():
        print(f"{name:10} {count:7,}")
