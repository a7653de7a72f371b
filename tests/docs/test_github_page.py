"""The guide shows the example of a team on GitHub as it is in the file."""

import re
from pathlib import Path

from crewlet.company import load_company

ROOT = Path(__file__).parents[2]
EXAMPLE = ROOT / "examples" / "agents.yaml"
PAGE = (ROOT / "docs" / "guide" / "webhooks.md").read_text()
ENV = {name: f"value-of-{name}" for name in re.findall(r"\$\{(\w+)\}", EXAMPLE.read_text())}


def test_the_page_shows_the_example():
    assert f"```yaml\n{EXAMPLE.read_text()}```" in PAGE
    assert [seat.handle for seat in load_company(EXAMPLE, env=ENV).agents()] == [
        "triage",
        "fixer",
        "reviewer",
    ]
