"""`turns` at saturation on a disk whose syncs take 2 ms longer, as those of a network disk do."""

import asyncio
from dataclasses import replace
from typing import Final

from benchmarks import syncs, turns
from benchmarks.load import Load
from benchmarks.report import Report

ADDED_S: Final = 0.002

FULL: Final = replace(
    turns.FULL,
    subjects=(
        turns.ONE_NODE,
        "crewlet, request with id",
        "crewlet, AsyncClient on the socket",
        turns.DBOS,
        turns.DBOS_WEBHOOK,
    ),
    rounds=3,
    load=Load(callers=32, warm_s=2.5, saturated_s=2.0, singles=20, steady_s=0.0),
)


def run(*, quick: bool) -> Report:
    report = Report("slow_disk")
    if why := syncs.missing():
        report.missing("all subjects", why)
        return report
    with syncs.slowed(ADDED_S):
        size = replace(turns.QUICK, subjects=FULL.subjects) if quick else FULL
        asyncio.run(turns.measure(report, size))
    return report
