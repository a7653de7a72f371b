"""Runs one node under steady load and prints its memory and its broker's, once a minute.

    python -m tests.chaos.soak --minutes 120

The node has 100 seats and an embedded server. One turn in twenty fails once. The last line
says whether every message was completed exactly once; the exit code is 1 if not.
"""

import argparse
import asyncio
import json
import logging
import random
import sys
import tempfile
import time
from pathlib import Path

import psutil
import structlog

import crewlet

SEATS = 100
MIB = 1024 * 1024


async def soak(minutes: float, rate: float, folder: Path) -> bool:
    chance = random.Random(1)
    waiting: set[str] = set()  # only open messages, so that the check's memory stays flat
    counts = {"sent": 0, "completed": 0, "repeated": 0, "failed_turns": 0}

    async def turn(turn: crewlet.Turn) -> crewlet.Outcome:
        if turn.attempt == 1 and chance.random() < 0.05:
            counts["failed_turns"] += 1
            return crewlet.Nak("planned failure")
        for event in turn.events:
            counts["completed" if event.body in waiting else "repeated"] += 1
            waiting.discard(event.body)
        return crewlet.Ack()

    roles = "".join(f"  - {{name: Seat {n}, handle: s{n}}}\n" for n in range(SEATS))
    (folder / "company.yaml").write_text(f"name: Soak\nroles:\n{roles}")
    async with crewlet.Node(folder / "company.yaml", turn=turn, data=folder, web=False) as node:
        began, minute = time.monotonic(), 0
        while (elapsed := time.monotonic() - began) < minutes * 60:
            if elapsed >= minute * 60:
                print(json.dumps({"minute": minute, **counts, **memory(node)}), flush=True)
                minute += 1
            text = f"{counts['sent']} {'x' * 500}"
            waiting.add(text)
            await node.send(f"s{chance.randrange(SEATS)}", text)
            counts["sent"] += 1
            await asyncio.sleep(began + counts["sent"] / rate - time.monotonic())
        deadline = time.monotonic() + 30
        while waiting and time.monotonic() < deadline:
            await asyncio.sleep(0.1)
        print(json.dumps({"minute": minutes, **counts, **memory(node), "lost": len(waiting)}))
    return not waiting and not counts["repeated"]


def memory(node: crewlet.Node) -> dict[str, float]:
    server = psutil.Process(node.broker.server_pid)
    return {
        "node_mib": round(psutil.Process().memory_info().rss / MIB, 1),
        "server_mib": round(server.memory_info().rss / MIB, 1),
    }


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--minutes", type=float, default=120)
    parser.add_argument("--rate", type=float, default=5, help="messages a second")
    arguments = parser.parse_args()
    structlog.configure(
        wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR),
        logger_factory=structlog.PrintLoggerFactory(sys.stderr),
    )
    with tempfile.TemporaryDirectory() as folder:
        passed = asyncio.run(soak(arguments.minutes, arguments.rate, Path(folder)))
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
