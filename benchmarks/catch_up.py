"""How long an empty copy of the tracker takes to follow a log of a million records to its end."""

import asyncio

from benchmarks import statelog_catch_up
from benchmarks.report import Report


def run(*, quick: bool) -> Report:
    report = Report("catch_up")
    asyncio.run(statelog_catch_up.measure(report, 500 if quick else 1_000_000))
    return report
