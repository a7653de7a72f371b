"""Runs the conformance suites, or your own tests, on the in-memory broker."""

from typing import Final

from crewlet.broker.memory import MemoryBroker
from crewlet.broker.port import CompanyBroker


class MemoryHarness:
    """A `crewlet.testing.conformance.Harness` for a MemoryBroker. It needs virtual time."""

    quiet_s: Final = 0.15
    slack_s: Final = 0.0

    def __init__(self, broker: MemoryBroker | None = None) -> None:
        self.broker = broker or MemoryBroker()
        self._names = 0
        self._clients: list[CompanyBroker] = []

    def name(self) -> str:
        """Return a handle that no other case has used on this broker."""
        self._names += 1
        return f"twin-{self._names}"

    async def client(self, *, started: bool = True) -> CompanyBroker:
        """Return the client of a new node."""
        client = self.broker.client(f"node-{len(self._clients) + 1}")
        self._clients.append(client)
        if started:
            await client.start()
        return client

    async def restart(self) -> None:
        """Not supported: the in-memory broker has no storage to restart from."""
        raise NotImplementedError("the in-memory broker has no storage to restart from")

    async def close(self) -> None:
        """Stop every client."""
        for client in self._clients:
            await client.stop()
