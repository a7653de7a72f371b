"""Reads one part of a page, for tests that run its examples."""

from pathlib import Path

DOCS = Path(__file__).parents[2] / "docs"


def section(page, heading):
    """Return the text from `## heading` to the next such heading."""
    _, text = (DOCS / page).read_text().split(f"\n## {heading}\n")
    return text.partition("\n## ")[0]
