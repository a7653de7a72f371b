"""The conformance harness for a real broker. All cases of a file share one server."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

import pytest

from crewlet import topics
from crewlet.broker.port import CompanyBroker, Subscription
from crewlet.testing.conformance.harness import SOON_S

_numbers = itertools.count(1)

SAMPLED = {"external": [pytest.mark.sampled(every=10)], "embedded": []}
"""Both are the same server and client, so `make test` runs all cases on only one of them."""


class Real(Protocol):
    """A server that creates clients and can be restarted."""

    def client(self, node_id: str) -> CompanyBroker: ...

    async def restart(self) -> None: ...


def known_to_all(client: CompanyBroker, witnesses: Sequence[CompanyBroker]) -> CompanyBroker:
    """Make `serve` and `subscribe` return only once the server of each witness knows of them.

    A server tells the others of its subscriptions afterwards, but in order. So a server that
    passes a request to a later subscription has the earlier one too."""
    serve = client.serve

    async def echo(question: bytes) -> bytes:
        return question

    def waiting(subscribe: Callable[..., Awaitable[Subscription]]):
        async def subscribe_and_wait(*args: object) -> Subscription:
            subscription, subject = await subscribe(*args), topics.question(f"n{next(_numbers)}")
            later = await serve(subject, echo)
            async with asyncio.timeout(SOON_S):
                for witness in witnesses:
                    while not await witness.ask(subject, b"?", wanted=1, within_s=1.0):
                        pass
            await later.close()
            return subscription

        return subscribe_and_wait

    client.serve, client.subscribe = waiting(client.serve), waiting(client.subscribe)
    return client


class RealHarness:
    """A `crewlet.testing.conformance.Harness` with timings that allow for a busy machine."""

    quiet_s = 0.15
    slack_s = 1.0

    def __init__(self, real: Real, case: str) -> None:
        self._real = real
        self._case = case.replace("_", "-")[:40]
        self._stops: list[Callable[[], Awaitable[None]]] = []

    def name(self) -> str:
        """Return a name that is unique on this server, whose folder is new in every run."""
        return f"{self._case}-{next(_numbers)}"

    async def client(self, *, started: bool = True) -> CompanyBroker:
        client = self._real.client(f"node-{len(self._stops) + 1}")
        self._stops.append(client.stop)
        if started:
            await client.start()
        return client

    async def restart(self) -> None:
        await self._real.restart()

    async def close(self) -> None:
        for stop in self._stops:
            await stop()
