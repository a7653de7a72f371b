"""A real node with 3,000 seats, whose broker gets 1,000 invented events a second.

    with loaded_site() as site:          # a tests.web.dashboard.site.Site
        ...
    python -m tests.web.live.load            # prints a login link, and runs until Enter

A child process runs the broker and publishes as if it were another node. Its events reach the live
stream, but not the node's event store.
"""

import asyncio
import contextlib
import random
import subprocess
import sys
import time
from collections.abc import Iterator
from datetime import UTC, datetime

import nats

from benchmarks.cluster import open_servers
from crewlet import logs, topics
from crewlet.events import Event, Trace, encode, types
from crewlet.events.phases import Spend
from tests.web.dashboard import site

SEATS = 3000
PER_SECOND = 1000
UNIT = 50


def company_of(seats: int) -> str:
    lines = ["name: Large Works", "handler: {command: [cat]}", "units:"]
    for n in range(seats):
        if n % UNIT == 0:
            lines += [f"  - name: Unit {n // UNIT}", f"    lead: dev-{n:04}", "    roles:"]
        lines.append(f"      - {{name: Developer {n}, handle: dev-{n:04}}}")
    return "\n".join(lines)


def events_of(seats: int) -> Iterator[Event]:
    """Yield the start, a phase and the end of turns on random seats. One turn in 20 fails."""
    chance, steps = random.Random(17), [0] * seats
    kinds = (types.AGENT_TURN_STARTED, types.AGENT_PHASE_COMPLETED, types.AGENT_TURN_COMPLETED)
    while True:
        n = chance.randrange(seats)
        turn, step = divmod(steps[n], 3)
        steps[n] += 1
        body = {
            "agent_role": f"dev-{n:04}",
            "turn_id": f"{n:04}-{turn}",
            "conversation_key": f"github:acme/app#{n + turn}",
        }
        if step == 1:
            body["spend"] = Spend(rounds=1, input_tokens=4000, output_tokens=800, cost_usd=0.002)
        elif step == 2 and chance.random() < 0.05:
            body |= {"outcome": "nak", "failed": True, "reason": "the tests failed"}
        elif step == 2:
            body["outcome"] = "ack"
        yield Event.new(kinds[step], at=datetime.now(UTC), trace=Trace.root(), body=body)


async def flood(url: str, seats: int, per_second: int) -> None:
    """Publish until cancelled. Nothing is acknowledged, so the rate holds on a busy machine."""
    events, began, sent = events_of(seats), time.monotonic(), 0
    async with await nats.connect(url) as client:
        while True:
            while sent < (time.monotonic() - began) * per_second:
                event, sent = next(events), sent + 1
                await client.publish(topics.event(event.type), encode(event))
            await asyncio.sleep(0.02)


async def _broker(seats: int, per_second: int) -> None:
    """Print the broker's URL, flood after one line of input, and stop at the end of input."""
    async with open_servers(1, "interval") as servers:
        print(servers.url, flush=True)
        if await asyncio.to_thread(sys.stdin.readline):
            flooding = asyncio.create_task(flood(servers.url, seats, per_second))
            await asyncio.to_thread(sys.stdin.read)
            flooding.cancel()


@contextlib.contextmanager
def loaded_site(seats: int = SEATS, per_second: int = PER_SECOND) -> Iterator[site.Site]:
    command = [sys.executable, "-m", "tests.web.live.load", str(seats), str(per_second)]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, cwd=site.ROOT, text=True, **pipes) as child:
        try:
            url = child.stdout.readline().strip()
            node = f'stream: {{type: nats, url: "{url}"}}\ndashboard: {{enabled: true, port: 0}}'
            with site.running(company_of(seats), node) as running:
                print("go", file=child.stdin, flush=True)
                yield running
        finally:
            child.stdin.close()


if __name__ == "__main__":
    if sys.argv[1:]:
        logs.configure()
        asyncio.run(_broker(*map(int, sys.argv[1:])))
    else:
        with loaded_site() as loaded:
            input(f"{loaded.link()}\nPress Enter to stop.\n")
