"""An in-memory broker that keeps the same promises as JetStream, on the event loop's clock.

All nodes share one `MemoryBroker`, and each gets its own `client()`. Messages, counts and dead
letters stay when a client stops. On a virtual loop no real time passes and runs are repeatable.
"""

from crewlet.broker.memory.client import MemoryClient
from crewlet.broker.memory.server import MemoryServer


class MemoryBroker(MemoryServer):
    """The in-memory broker."""

    def client(self, node_id: str) -> MemoryClient:
        """Create a client for one node. It is not started yet."""
        return MemoryClient(self, node_id)
