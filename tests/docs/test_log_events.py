"""What the docs tell an operator to look for in the log is printed by default."""

import re
from pathlib import Path

import pytest

pytestmark = pytest.mark.quick

ROOT = Path(__file__).parents[2]


def test_a_log_event_that_a_guide_names_is_printed_or_said_to_need_debug():
    source = "".join(path.read_text() for path in ROOT.glob("crewlet/**/*.py"))
    hidden = set(re.findall(r'log\.(?:info|debug)\(\s*"(\w+)"', source))
    hidden -= set(re.findall(r'(?:log\.warning|log\.error|event_type)\(\s*"(\w+)"', source))
    pages = [page for page in ROOT.glob("docs/*/*.md") if page.parent.name != "internals"]
    guides = "\n".join(page.read_text() for page in pages)
    lines = "".join(line for line in guides.splitlines() if "debug" not in line)
    assert hidden and not hidden & set(re.findall(r"`(\w+)`", lines))
