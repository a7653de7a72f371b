"""The GitHub page shows the example, and its estimate follows from the stated token counts."""

import asyncio
import re
from pathlib import Path

from crewlet.agents.models.prices import price_list
from crewlet.company import load_company
from crewlet.events.phases import Round

ROOT = Path(__file__).parents[2]
EXAMPLE = ROOT / "examples" / "agents.yaml"
PAGE = (ROOT / "docs" / "guide" / "github.md").read_text()
ENV = {name: f"value-of-{name}" for name in re.findall(r"\$\{(\w+)\}", EXAMPLE.read_text())}


def test_the_page_shows_the_example():
    assert f"```yaml\n{EXAMPLE.read_text()}```" in PAGE
    assert [seat.handle for seat in load_company(EXAMPLE, env=ENV).agents()] == [
        "triage",
        "fixer",
        "reviewer",
    ]


def test_the_estimate_is_computed_from_the_listed_prices():
    prices = asyncio.run(price_list(load_company(EXAMPLE, env=ENV).models["main"]))
    rows = re.findall(r"\| (\d+) \| ([\d,]+) \| ([\d,]+) \| ([\d.]+) \|", PAGE)
    assert len(rows) == 3
    total = 0
    for *counts, stated in rows:
        requests, read, written = (int(count.replace(",", "")) for count in counts)
        cache = {"cached_tokens": read * 4 // 5, "cache_write_tokens": read // 5}
        usd = requests * prices.cost_usd(Round(input_tokens=read, output_tokens=written, **cache))
        assert stated == f"{usd:.2f}"
        total += usd
    assert f"about **{total:.2f} USD**" in PAGE
