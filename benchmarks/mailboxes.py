"""How long it takes to create the mailboxes of a company's seats, and to find that they exist.

The limit is a bare loop that writes the same marker messages at the same concurrency.
"""

import asyncio
import json
import time
from collections.abc import Sequence
from statistics import median
from typing import Final

from actors.delivery import Mailbox
from benchmarks.place import Place, open_place
from benchmarks.report import Report
from crewlet import topics
from crewlet.broker.jetstream.batch_write import EXPECT
from crewlet.company import Company, parse_company
from crewlet.node.seats.mailboxes import CONCURRENCY, ensure_mailboxes

ANSWER_S: Final = 30.0
SECRET: Final = "BENCHMARK_SECRET"


async def measure(report: Report, *, seats: int, rounds: int) -> None:
    """Three mailboxes a seat. Each round uses new servers."""
    wanted = [box for number in range(seats) for box in boxes_of(f"s{number}")]
    bare: list[float] = []
    first: list[float] = []
    again: list[float] = []
    for turn in range(rounds):
        for kind in (0, 1) if turn % 2 == 0 else (1, 0):
            async with open_place(sync="always") as place:
                if kind == 0:
                    bare.append(await _bare(place, wanted))
                else:
                    first.append(await _ensured(place, wanted))
                    again.append(await _ensured(place, wanted))
    subject = f"{len(wanted)} mailboxes"
    ratios = [mine / limit for mine, limit in zip(first, bare, strict=True)]
    report.add("bare create loop", subject, "s", median(bare), 1.0)
    report.add("ensure, none exists", subject, "s", median(first), median(ratios))
    report.add("ensure, all exist", subject, "s", median(again))


def boxes_of(handle: str) -> tuple[Mailbox, Mailbox, Mailbox]:
    return topics.inbox_of(handle), topics.control_of(handle), topics.reflect_of(handle)


def company_of(seats: int, secret: str = "") -> Company:
    """The seats `s0`, `s1`, ... With a webhook `secret`, these are also their GitHub logins."""
    hooks = f"integrations:\n  github: {{secret: '${{{SECRET}}}'}}\n" if secret else ""
    contact = ", contact: {{github_login: s{n}}}" if secret else ""
    role = "  - {{name: seat {n}, handle: s{n}" + contact + "}}"
    roles = "\n".join(role.format(n=n) for n in range(seats))
    text = f"name: many\n{hooks}roles:\n{roles}\n"
    return parse_company(text, env={SECRET: secret} if secret else {})


async def _ensured(place: Place, wanted: Sequence[Mailbox]) -> float:
    began = time.perf_counter()
    await ensure_mailboxes(place.broker, wanted)
    return time.perf_counter() - began


async def _bare(place: Place, wanted: Sequence[Mailbox]) -> float:
    client = await place.connect()
    gate = asyncio.Semaphore(CONCURRENCY)
    markers = [topics.exists_marker(mailbox) for mailbox in wanted]

    async def write(marker: str) -> None:
        async with gate:
            reply = await client.request(marker, b"", timeout=ANSWER_S, headers={EXPECT: "0"})
            assert "error" not in json.loads(reply.data), reply.data

    try:
        began = time.perf_counter()
        await asyncio.gather(*map(write, markers))
        return time.perf_counter() - began
    finally:
        await client.close()
