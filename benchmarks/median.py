"""Print the median of several runs of one benchmark: `python -m benchmarks.median RUN.json ...`."""

import sys
from collections.abc import Sequence
from pathlib import Path
from statistics import median

import msgspec

from benchmarks.page import Result
from benchmarks.report import Row


def median_of(runs: Sequence[Result]) -> Result:
    """The first run with the medians of all. ValueError if they differ in commit or rows."""
    shapes = {
        (run.name, run.commit, *((row.subject, row.metric) for row in run.rows)) for run in runs
    }
    if len(shapes) != 1:
        raise ValueError("the runs must have the same benchmark, commit and rows")
    rows = [
        Row(
            same[0].subject,
            same[0].metric,
            same[0].unit,
            _middle([row.value for row in same]),
            _middle([row.ratio_to_limit for row in same]),
            _range([row.ratio_to_limit for row in same]),
        )
        for same in zip(*(run.rows for run in runs), strict=True)
    ]
    first = runs[0]
    machine = f"{first.machine} the first of {len(runs)} runs"
    return Result(first.name, first.commit, machine, rows)


def _range(ratios: Sequence[float | None]) -> tuple[float, float] | None:
    known = {ratio for ratio in ratios if ratio is not None}
    return (min(known), max(known)) if len(known) > 1 else None


def _middle(values: Sequence[float | None]) -> float | None:
    known = [value for value in values if value is not None]
    return median(known) if known else None


if __name__ == "__main__":
    results = [msgspec.json.decode(Path(name).read_bytes(), type=Result) for name in sys.argv[1:]]
    print(msgspec.json.encode(median_of(results)).decode())
