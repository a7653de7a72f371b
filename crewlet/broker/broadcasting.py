"""An optional part of the broker port: sending a message that no mailbox needs without a write."""

from typing import Protocol, runtime_checkable

from actors.delivery import Mailbox


@runtime_checkable
class SupportsBroadcast(Protocol):
    """A broker on which a node can skip a message that only its own group would read."""

    @property
    def reconnects(self) -> int:
        """Rises with each return of the connection. Subscribers have missed what came before."""

    async def is_only_mailbox(self, mailbox: Mailbox) -> bool:
        """Whether the mailbox exists and no other group has one on its topic. False if unknown."""

    def broadcast(self, topic: str, body: bytes) -> None:
        """Send a message to the topic's subscribers on every node, and store it nowhere.

        Raises TooLarge. Subscribers miss it while the broker does not answer.
        """
