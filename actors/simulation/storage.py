"""The simulated broker's side of the leased mailboxes, with the faults of a real cluster.

It wraps a correct log, and adds three faults: a read that a lagging replica answers, a purge that
is confirmed but lost, and deleted messages that come back after the broker is killed.
"""

from collections import deque
from collections.abc import Callable, Collection, Sequence
from random import Random
from typing import Final

from msgspec import Struct

from actors.delivery import Mailbox
from actors.machines.mailbox_order import Removal
from actors.ports import LogState, MailboxLog, StoredMessage
from actors.simulation.history import LOST, History
from actors.simulation.world import World

STALE_CHANCE: Final = 0.2
"""Share of the reads that a replica answers from an earlier state, unless the leader is asked."""

LAGS_S: Final = (0.01, 0.05, 2.0)
"""How far that replica is behind. Up to 44 ms were measured on a healthy cluster."""

MAY_RETURN: Final = 200
"""How many of the latest deletions are at risk. A killed broker undoes about half of them."""


class _Change(Struct, frozen=True):
    """A message was stored at `position`, or was `removed` from there."""

    t: float
    topic: str
    position: int
    removed: StoredMessage | None = None


class Storage:
    """Serves the requests of all processes, on the world's loop.

    `seat_of` names the seat of an inbox, and is empty for the mailboxes that the history leaves
    out. `positions` looks into the broker without a request.
    """

    def __init__(
        self,
        world: World,
        history: History,
        log: MailboxLog,
        seat_of: Callable[[Mailbox], str],
        positions: Callable[[Mailbox], Collection[int]],
    ) -> None:
        self.log = log
        self.seat_of = seat_of
        self.positions = positions
        self.latest: dict[str, int] = {}
        self.last_position = 0
        self.newest: tuple[StoredMessage, int] | None = None
        """The message at `last_position`, and the position of the one before it on its topic."""
        self.listeners: dict[str, Callable[[str, int], None]] = {}
        """By node: called with the topic and the position of each stored message."""
        self.loses_purge: set[str] = set()
        """Seats whose next purge is confirmed and not carried out."""
        self.attempts_sent: dict[tuple[Mailbox, int], float] = {}
        """By mailbox and epoch: when the stored record of attempts was sent."""
        self._purged: deque[tuple[Mailbox, StoredMessage]] = deque(maxlen=MAY_RETURN)
        self._world = world
        self._history = history
        self._chance = Random(world.random.getrandbits(32))  # noqa: S311 - not a secret
        self._changes: deque[_Change] = deque()
        self._read: dict[int, StoredMessage] = {}

    def stored(self, topic: str, position: int, message: StoredMessage | None = None) -> None:
        """Announce a message that the broker has just stored."""
        self.newest = None if message is None else (message, self.latest.get(topic, 0))
        if message is not None:
            self._read[position] = message
        self.latest[topic] = self.last_position = position
        self._changed(topic, position)
        for listener in self.listeners.values():
            listener(topic, position)

    async def state(self, mailbox: Mailbox) -> LogState:
        return LogState((await self.log.state(mailbox)).messages, self.last_position)

    async def read(
        self, mailbox: Mailbox, after: int, most: int, leader: bool
    ) -> Sequence[StoredMessage]:
        page = await self.log.read(mailbox, after, most, leader=True, wait_s=1.0)
        for message in page:
            self._read[message.position] = message
        if leader or self._chance.random() >= STALE_CHANCE:
            return page
        earlier = self._as_of(self._world.now - self._chance.choice(LAGS_S), mailbox, page)
        stale = [one for one in earlier if one.position > after][:most]
        if stale != page:
            self._history.add("note", seat=self.seat_of(mailbox), code="stale_read")
        return stale

    def _as_of(
        self, t: float, mailbox: Mailbox, page: Sequence[StoredMessage]
    ) -> list[StoredMessage]:
        """Return the page as a replica would have it that has seen no change after the time `t`."""
        messages = {one.position: one for one in page}
        for change in reversed(self._changes):
            if change.t <= t:
                break
            if change.topic != mailbox.topic:
                continue
            if change.removed is None:
                messages.pop(change.position, None)
            else:
                messages[change.position] = change.removed
        return [messages[position] for position in sorted(messages)]

    async def remove(self, mailbox: Mailbox, removal: Removal, node: str, inc: int) -> None:
        """Delete messages, and record those that really disappear, whatever the request says."""
        seat = self.seat_of(mailbox)
        before = set(self.positions(mailbox))
        if seat in self.loses_purge:
            self.loses_purge.remove(seat)
            for position in sorted(before):
                if position <= removal.through or position in removal.single:
                    self._history.add("purge", node=node, inc=inc, seat=seat, seq=position,
                                      code=LOST)  # fmt: skip
            return
        await self.log.remove(mailbox, removal)
        for position in sorted(before.difference(self.positions(mailbox))):
            if (message := self._read.pop(position, None)) is not None:
                self._changed(mailbox.topic, position, message)
                self._purged.append((mailbox, message))
            if seat:
                self._history.add("purge", node=node, inc=inc, seat=seat, seq=position)

    def undo_purges(self, put_back: Callable[[Mailbox, StoredMessage], None]) -> None:
        """Bring deleted messages of inboxes back, unannounced, as a killed nats-server does."""
        for mailbox, message in self._purged:
            if (seat := self.seat_of(mailbox)) and self._chance.getrandbits(1):
                put_back(mailbox, message)
                self._history.add("purge_undone", seat=seat, seq=message.position)
        self._purged.clear()

    def _changed(self, topic: str, position: int, removed: StoredMessage | None = None) -> None:
        now = self._world.now
        self._changes.append(_Change(now, topic, position, removed))
        while self._changes[0].t < now - LAGS_S[-1]:
            self._changes.popleft()
