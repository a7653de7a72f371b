"""The figures of both pages limits.md are those of the constants that they name."""

import re
from pathlib import Path
from pkgutil import resolve_name

DOCS = Path(__file__).parents[2] / "docs"
ROW = re.compile(r"\| ([\d,]+) ?(\w*) \|[^|]*\| `([\w.]+:[\w.]+)` \|$", re.MULTILINE)
FACTORS = {"KiB": 2**10, "MiB": 2**20, "GiB": 2**30}


def test_each_figure_is_its_constant():
    text = "".join((DOCS / part / "limits.md").read_text() for part in ("reference", "internals"))
    rows = ROW.findall(text)
    assert len(rows) == len(re.findall(r"`[\w.]+:[\w.]+`", text)) > 50
    stated = {name: int(n.replace(",", "")) * FACTORS.get(unit, 1) for n, unit, name in rows}
    assert stated == {
        name: resolve_name(name if name.startswith("actors.") else f"crewlet.{name}")
        for name in stated
    }
