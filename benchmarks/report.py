"""What a benchmark prints: rows of subject, metric, unit, value and ratio to the limit."""

import os
import platform
import subprocess
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from statistics import median
from typing import Final

OURS: Final = "crewlet"
"""The subject's name where a benchmark has only one for crewlet."""

MISSING: Final = "missing: "


@dataclass(frozen=True)
class Row:
    """One figure. `ratio_to_limit` compares it with the bare operation of the same run, if there is
    one. `value` is None if the subject could not be measured; `metric` then says why.

    `ratio_range` has the lowest and the highest ratio of the rounds, if they differ.
    """

    subject: str
    metric: str
    unit: str
    value: float | None
    ratio_to_limit: float | None = None
    ratio_range: tuple[float, float] | None = None


def load() -> float:
    """The load average of the last minute."""
    return round(os.getloadavg()[0], 1)


@dataclass
class Report:
    """The rows of one run. `load` is the machine's load average before it."""

    name: str
    rows: list[Row] = field(default_factory=list)
    load: float = field(default_factory=load)

    def add(
        self,
        subject: str,
        metric: str,
        unit: str,
        value: float,
        ratio: float | None = None,
        ratios: Sequence[float] = (),
    ) -> None:
        """`ratios` are those of the single rounds, which give the range."""
        rounded = None if ratio is None else round(ratio, 3)
        each = {round(one, 3) for one in ratios}
        ends = (min(each), max(each)) if len(each) > 1 else None
        self.rows.append(Row(subject, metric, unit, round(value, 4), rounded, ends))

    def add_rounds(
        self, subject: str, metric: str, unit: str, values: Sequence[float], ratios: Sequence[float]
    ) -> None:
        """Add the medians of several rounds' values and ratios, and the range of the ratios."""
        self.add(subject, metric, unit, median(values), median(ratios) if ratios else None, ratios)

    def add_pairs(
        self, subject: str, metric: str, unit: str, values: Sequence[float], limits: Sequence[float]
    ) -> None:
        """`add_rounds`, with each value's ratio to the limit of its own round."""
        ratios = [value / limit for value, limit in zip(values, limits, strict=True) if limit]
        self.add_rounds(subject, metric, unit, values, ratios)

    def missing(self, subject: str, why: str) -> None:
        """Record a subject that could not run, so that the table does not look complete."""
        self.rows.append(Row(subject, f"{MISSING}{why}", "", None))

    def as_object(self) -> dict[str, object]:
        rows = [asdict(row) for row in self.rows]
        about = f"{machine()}, load {self.load} before"
        return {"name": self.name, "commit": commit(), "machine": about, "rows": rows}

    def as_table(self) -> str:
        wide = max((len(row.subject) for row in self.rows), default=0)
        long = max((len(row.metric) for row in self.rows), default=0)
        lines = [f"{'subject':<{wide}} {'metric':<{long}} {'value':>12} {'unit':<8} of the limit"]
        for row in self.rows:
            value = "-" if row.value is None else str(row.value)
            ratio = "" if row.ratio_to_limit is None else f"{row.ratio_to_limit:.2f}"
            if row.ratio_range:
                ratio += " ({:.2f} to {:.2f})".format(*row.ratio_range)
            line = f"{row.subject:<{wide}} {row.metric:<{long}} {value:>12} {row.unit:<8} {ratio}"
            lines.append(line.rstrip())
        return "\n".join(lines)


def commit() -> str:
    """The current commit, with `+` if there are uncommitted changes; empty outside a checkout."""
    # What `--save` writes does not change the code that the next benchmark measures.
    code = (":/", ":!results", ":!../docs")
    changed = _git("status", "--porcelain", "--untracked-files=no", "--", *code)
    return _git("describe", "--always", "--exclude=*") + ("+" if changed else "")


def _git(*arguments: str) -> str:
    done = subprocess.run(
        ["git", *arguments], cwd=Path(__file__).parent, capture_output=True, text=True, check=False
    )
    return done.stdout.strip()


def machine() -> str:
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30
    python = platform.python_version()
    return f"{os.cpu_count()} cores, {memory:.0f} GiB, {platform.system()}, Python {python}"
