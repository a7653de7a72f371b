"""`python -m tests.chaos.state_logs`: tracker and pages on three real nodes, under faults."""

import argparse
import asyncio
import signal
import sys
import tempfile
import time
from pathlib import Path

import msgspec

from crewlet import logs
from tests.chaos.state_logs.fleet import PLANTS
from tests.chaos.state_logs.run import Outcome, play

SHOWN = 3


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.chaos.state_logs", description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--minutes", type=float, default=10, help="longer if a fault is missing")
    parser.add_argument("--plant", choices=PLANTS, help="a fault that must fail the run")
    parser.add_argument("--release", default="", metavar="COMMIT", help="the fleet begins on it")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep logs and answers here")
    parser.add_argument("-o", "--output", choices=("table", "json"), default="table")
    args = parser.parse_args()
    logs.configure(debug=False)
    for number in (signal.SIGINT, signal.SIGTERM):  # the nodes and servers must end with the run
        signal.signal(number, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="chaos-") as folder:
        where = (args.keep or Path(folder)).absolute()
        run = play(
            where,
            minutes=args.minutes,
            seed=args.seed,
            plant=args.plant or "",
            release=args.release,
            say=_say,
        )
        outcome = asyncio.run(run)
    print(msgspec.json.encode(outcome).decode() if args.output == "json" else _table(outcome))
    return 1 if outcome.violations else 0


def _table(outcome: Outcome) -> str:
    lines = [f"the clients ran for {outcome.seconds} s"]
    for group, numbers in outcome.counts.items():
        lines += [group, *(f"  {name:<34}{number:>7,}" for name, number in numbers.items())]
    for kind, found in outcome.violations.items():
        lines += [f"FAILED, {kind}: {len(found)}", *(f"  {text}" for text in found[:SHOWN])]
    return "\n".join(lines if outcome.violations else [*lines, "no violations"])


def _say(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')}  {text}", file=sys.stderr, flush=True)


if __name__ == "__main__":
    sys.exit(main())
