"""The cost of recording a finished turn once, and only by the owner of its seat.

Rows of 180 bytes, like the ledger's, go into the leases' log on an embedded broker. The limit is a
put without a fence. It is compared with a fence in a header, which cannot also require that the row
is new, with an atomic batch, which can, and with the store's `record`.
"""

import asyncio
import itertools
import secrets
import time
from collections.abc import Awaitable, Callable, Mapping
from statistics import median
from typing import Final

from actors.fleet.lease import Fence
from benchmarks.place import Place, open_place
from benchmarks.report import Report
from crewlet.broker.coordination.store import LEASES, LEDGER, OWNERSHIP, Store, lease_key
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.batch_write import EXPECT, EXPECT_OF, age_headers
from crewlet.broker.jetstream.wire.api import Api
from crewlet.broker.jetstream.wire.batches import AT, BATCH, COMMIT
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.settings import Sync

ROW: Final = b"r" * 180
SEATS: Final = 50
LIMIT: Final = "bare put, no fence"
KEPT: Final[Mapping[Sync | None, str]] = {
    "interval": "",
    "always": ", synced",
    None: ", in memory",
}
"""The server's storage modes. A replicated stream also stages a batch in memory."""

Complete = Callable[[int], Awaitable[object]]
"""Records the n-th turn of the run."""


def run(*, quick: bool) -> Report:
    report = Report("completion")
    rounds, count = (1, 20) if quick else (5, 100)
    for sync in KEPT:
        for at_once in (1, 16):
            asyncio.run(measure(report, sync=sync, at_once=at_once, rounds=rounds, count=count))
    return report


async def measure(
    report: Report, *, sync: Sync | None, at_once: int, rounds: int, count: int
) -> None:
    async with open_place(sync) as place:
        connection = NatsConnection(place.address)
        await connection.open(10.0)
        try:
            forms = await _forms(place, Api(connection))
            rates: dict[str, list[float]] = {form: [] for form in forms}
            for turn in range(rounds):
                order = list(forms)
                shift = turn % len(order)
                for form in order[shift:] + order[:shift]:
                    rates[form].append(await _rate(forms[form], count, at_once))
        finally:
            await connection.close()
    for form, measured in rates.items():
        ratios = [mine / limit for mine, limit in zip(measured, rates[LIMIT], strict=True)]
        report.add(
            f"{form}{KEPT[sync]}", f"{at_once} at once", "1/s", median(measured), median(ratios)
        )


async def _rate(complete: Complete, count: int, at_once: int) -> float:
    """Completions a second, with `at_once` of them under way."""
    turns = iter(range(count))

    async def work() -> None:
        for turn in turns:
            await complete(turn)

    began = time.perf_counter()
    await asyncio.gather(*(work() for _ in range(at_once)))
    return count / (time.perf_counter() - began)


async def _forms(place: Place, api: Api) -> dict[str, Complete]:
    store = place.broker.store
    fences = [await _taken(store, f"s{n}") for n in range(SEATS)]
    numbers = itertools.count()

    def fence(turn: int) -> Fence:
        return fences[turn % SEATS]

    def keys(rows: int) -> list[str]:
        return [f"dev.{next(numbers):032}" for _ in range(rows)]

    def ours(rows: int) -> Complete:
        return lambda turn: store.record(LEDGER, dict.fromkeys(keys(rows), ROW), fence(turn))

    return {
        LIMIT: lambda turn: _put(api, keys(1)[0], {}),
        "put with the fence": lambda turn: _put(api, keys(1)[0], _showing(fence(turn))),
        "batch, one row": lambda turn: _batch(api, keys(1), fence(turn)),
        "batch, five rows": lambda turn: _batch(api, keys(5), fence(turn)),
        "record, one row": ours(1),
        "record, five rows": ours(5),
    }


async def _taken(store: Store, seat: str) -> Fence:
    revision = await store.create(LEASES, lease_key(f"seat:{seat}"), b"{}")
    return Fence(f"seat:{seat}", 1, revision)


def _showing(fence: Fence) -> Mapping[str, str]:
    lease = names.keys_of(LEASES, lease_key(fence.resource))
    return {EXPECT: str(fence.revision), EXPECT_OF: lease}


async def _put(api: Api, key: str, shown: Mapping[str, str]) -> None:
    await api.ask(names.keys_of(LEDGER, key), ROW, headers=age_headers(LEDGER) | shown)


async def _batch(api: Api, keys: list[str], fence: Fence) -> None:
    """Write a batch: an empty message with the fence, and rows that must each be new."""
    batch, first = secrets.token_hex(8), {EXPECT: "0"}
    showing = names.fence_of(OWNERSHIP, lease_key(fence.resource))
    messages = [(showing, b"", dict(_showing(fence)))]
    messages += [(names.keys_of(LEDGER, key), ROW, dict(first)) for key in keys]
    for at, (subject, body, shown) in enumerate(messages, 1):
        headers = shown | age_headers(LEDGER) | {BATCH: batch, AT: str(at)}
        if at == len(messages):
            await api.ask(subject, body, headers=headers | {COMMIT: "1"})
        else:
            api.connection.send(subject, body, headers=headers)
