"""What a simulated fleet needs from outside: a broker, and the program that nodes run."""

from collections.abc import Coroutine, Sequence
from typing import Any, Final, Protocol

from msgspec import Struct

from actors.simulation.checkers import Audit
from actors.simulation.host import BrokerSession, Host

SLOW: Final = "slow"
LONG: Final = "long"

LENGTHS_S: Final = {SLOW: 8.0, LONG: 40.0}
"""How long the first turn for a message of that flavour takes.

A SLOW turn ends within the time that a drain allows. A LONG one outlasts a session's TTL.
"""

CHATS: Final = ("-6", "-7")
"""The ends of the workload's keys that count as chats."""


class WorkloadMessage(Struct, frozen=True):
    """A message of the workload, with the id `msg`, conversation `key` and timestamp `stamp`.

    `flavour` is empty for an ordinary message, `poison` (the handler always raises), `corrupt` (it
    cannot be decoded) or a key of `LENGTHS_S`.
    """

    seat: str
    msg: str
    key: str
    stamp: float
    flavour: str = ""


class Environment(Protocol):
    """The broker, and the program of a node.

    Everything except `program` runs on the world's loop, which no fault of a node stops.
    """

    @property
    def seats(self) -> Sequence[str]:
        """The handles, in order."""

    async def prepare(self) -> None:
        """Make the mailboxes."""

    def ensure(self, seat: str) -> None:
        """Ensure the seat's mailboxes, and record that."""

    def delete(self, seat: str) -> bool:
        """Delete the seat's inbox with its messages, and record that. False if there was none."""

    def join(self, host: Host) -> BrokerSession:
        """Connect the host's new process to the broker, and set `host.broker`."""

    def program(self, host: Host) -> Coroutine[Any, Any, None]:
        """The process's program. It starts `host.runtime`."""

    async def publish(self, posting: WorkloadMessage) -> tuple[int, bool]:
        """Returns the position, and whether the message was stored already. Raises Unavailable
        while the broker is down."""

    async def command(self, seat: str, msg: str) -> None:
        """Publish to the seat's control mailbox, and record that. Raises as `publish` does."""

    async def publish_nowhere(self, msg: str) -> bool:
        """Publish to a seat that has no mailbox. True if the publish was refused."""

    def down(self, *, down: bool) -> None:
        """Take the broker down, or bring it back."""

    def restart(self) -> None:
        """Restart the broker on its storage."""

    def old_leader(self, *, on: bool) -> None:
        """While on, nodes at the old leader read the store as it was at this call."""

    def lose_purge(self, seat: str) -> None:
        """Confirm the next purge of the seat's inbox without carrying it out."""

    def wipe(self) -> None:
        """Delete all leases."""

    def left(self, seat: str) -> Sequence[int]:
        """Positions of the messages that the seat's inbox still stores."""

    def patience_s(self) -> float:
        """Extra time that the backlog may take because turns are slow."""

    def calm(self) -> None:
        """Stop injecting handler failures."""

    def audit(self) -> Audit:
        """The messages and dead letters that the broker stores."""
