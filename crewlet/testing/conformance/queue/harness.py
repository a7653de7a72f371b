"""What the queue suite needs of the broker under test."""

from typing import Protocol

from crewlet.broker.port import CompanyBroker


class QueueHarness(Protocol):
    """The broker under the queues of a case. The suite stops the clients."""

    @property
    def quiet_s(self) -> float:
        """How long a case waits before it concludes that nothing arrives. Each such wait has a
        positive control, so a slow broker does not pass by being slow."""

    @property
    def slack_s(self) -> float:
        """How late a timer of this broker may fire; 0 in virtual time."""

    def name(self) -> str:
        """A handle that no other case or earlier run has used on this broker."""

    async def client(self, *, started: bool = True) -> CompanyBroker:
        """A new client of the broker, as another node would have."""

    async def down(self) -> None:
        """Disconnect every client. Only for `needs="outage"`."""

    async def up(self) -> None:
        """End the outage. The clients reconnect by themselves."""
