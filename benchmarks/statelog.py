"""What a state log costs: reads, writes, and waking a seat, all with the tracker.

The limits are an acknowledged append and bare SQLite. etcd and Redis run beside them where they are
installed.
"""

import asyncio
import sys
from dataclasses import dataclass
from typing import Final

from benchmarks import statelog_rates, statelog_wake
from benchmarks.report import Report
from benchmarks.statelog_rates import Rounds
from crewlet.node.process.event_loop import new_event_loop


@dataclass(frozen=True)
class Size:
    servers: tuple[int, ...]
    rounds: Rounds
    wakes: int


FULL: Final = Size(servers=(1, 3), rounds=Rounds(count=15, span_s=0.3), wakes=60)
QUICK: Final = Size(servers=(1,), rounds=Rounds(count=1, span_s=0.005), wakes=2)


def run(*, quick: bool) -> Report:
    report = Report("statelog")
    size = QUICK if quick else FULL
    for servers in size.servers:
        print(f"statelog: reads and writes, R{servers}", file=sys.stderr)
        with asyncio.Runner(loop_factory=new_event_loop) as runner:  # as in `crewlet up`
            runner.run(statelog_rates.measure(report, servers, size.rounds))
    statelog_rates.name_missing(report)
    print("statelog: wakes", file=sys.stderr)
    asyncio.run(statelog_wake.measure(report, size.wakes))
    return report
