"""`actors.ports.MailboxLog` of one simulated process: each call crosses its connection."""

import asyncio
import contextlib
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

from actors.delivery import Delivery, Mailbox
from actors.machines.mailbox_order import Attempts, OwnerRecord, Removal
from actors.ports import FencedAttempts, LogState, StoredMessage, Unavailable
from actors.simulation.history import ATTEMPTS_LOST, REQUEUED
from actors.simulation.host import Host
from actors.simulation.network import run_at_once
from actors.simulation.storage import Storage

SAVE_TIMEOUT_S: Final = 2.0
"""Deadline of a confirmed write of attempts, as in the JetStream client."""

HEARTBEAT_S: Final = 1.0
"""A lost announcement is noticed after this long, and the client asks for what it missed."""


def timeout_error() -> Unavailable:
    """The error of a request that got no answer."""
    return Unavailable("the broker did not answer in time")


class SimulatedLog:
    """The broker's log as one process sees it, with announcements of new messages.

    `on_message` is called in the process with the topic of each announced message. `is_open` says
    whether the owner has already taken the mailbox over.

    A real node also publishes messages itself, and then need not read them back. The workload is
    published from outside, so every second message is treated as this process's own: `on_published`
    gets it together with its announcement.
    """

    def __init__(self, host: Host, storage: Storage) -> None:
        self.on_message: Callable[[str], None] = lambda topic: None
        self.on_published: Callable[[str, StoredMessage, int], None] = lambda *published: None
        self.is_open: Callable[[Mailbox], bool] = lambda mailbox: False
        self._host = host
        self._connection = host.connection
        self._inc = host.inc
        self._note = host.noter()
        self._storage = storage
        self._latest: dict[str, int] = {}
        self._existing: set[Mailbox] = set()
        self._has_missed = False
        storage.listeners[host.name] = self._announce
        # A real client that starts learns which topics have messages, but not their positions. It
        # assumes the log's last position for each.
        self._send(dict.fromkeys(storage.latest, storage.last_position))

    # -- announcements --------------------------------------------------------------------

    def _announce(self, topic: str, position: int) -> None:
        """At the broker's end: tell the process of a stored message, perhaps late."""
        if self._has_missed or not self._connection.open:
            return
        if late_s := self._host.watch.late_s:
            delay_s = late_s * self._connection.line.random.random()
            self._connection.world.call_later(delay_s, self._send, {topic: position})
        elif position % 2 and (stored := self._storage.newest) is not None:
            # Every second message counts as published by this process.
            self._connection.back(self._on_own, topic, *stored, lost=self._missed)
        else:
            self._send({topic: position})

    def _on_own(self, topic: str, message: StoredMessage, previous: int) -> None:
        self._on_announced({topic: message.position})
        self.on_published(topic, message, previous)

    def _send(self, positions: Mapping[str, int]) -> None:
        self._connection.back(self._on_announced, positions, lost=self._missed)

    def _missed(self) -> None:
        """An announcement was lost. Send no more until `catch_up`, after the next heartbeat."""
        if not self._has_missed and self._connection.open:
            self._has_missed = True
            self._connection.world.call_later(HEARTBEAT_S, self.catch_up)

    def catch_up(self) -> None:
        """At the broker's end: announce what the process has missed."""
        if self._has_missed:
            self._has_missed = False
            self._connection.back(self._on_caught_up, dict(self._storage.latest), lost=self._missed)

    def _on_caught_up(self, positions: Mapping[str, int]) -> None:
        if self._on_announced(positions):
            self._note("note", code="announcements_caught_up")

    def _on_announced(self, positions: Mapping[str, int]) -> bool:
        news = False
        for topic, position in positions.items():
            if position > self._latest.get(topic, 0):
                self._latest[topic] = position
                news = True
                self.on_message(topic)
        return news

    # -- the port -------------------------------------------------------------------------

    @property
    def connected(self) -> bool:
        """False only if both directions are cut. The client does not notice a cut in one."""
        return self._connection.line.up or self._connection.line.down

    def announced(self, mailbox: Mailbox) -> int:
        return self._latest.get(mailbox.topic, 0)

    async def exists(self, mailbox: Mailbox) -> bool:
        """Asks once: the simulation deletes no mailbox that a seat has attached."""
        if mailbox not in self._existing:
            if not await self._connection.ask(
                partial(self._storage.log.exists, mailbox), timeout_error
            ):
                return False
            self._existing.add(mailbox)
        return True

    async def state(self, mailbox: Mailbox) -> LogState:
        opening = not self.is_open(mailbox)
        if opening:
            await self.failpoint("before_reclaim")
        state = await self._connection.ask(partial(self._storage.state, mailbox), timeout_error)
        if opening and (seat := self._storage.seat_of(mailbox)):
            self._note("reclaim", seat=seat, pos=state.messages)
        return state

    async def read(
        self, mailbox: Mailbox, after: int, most: int, *, leader: bool, wait_s: float
    ) -> Sequence[StoredMessage]:
        read = partial(self._storage.read, mailbox, after, most, leader)
        return await self._connection.ask(read, timeout_error, wait_s, read=True)

    async def remove(self, mailbox: Mailbox, removal: Removal) -> None:
        line = self._connection.line
        if line.ack_delay_s:
            await asyncio.sleep(line.random.random() * line.ack_delay_s)
        remove = partial(self._storage.remove, mailbox, removal, self._host.name, self._inc)
        await self._connection.ask(remove, timeout_error)

    async def claim(self, mailbox: Mailbox, epoch: int) -> None:
        if isinstance(log := self._storage.log, FencedAttempts):
            await self._connection.ask(partial(log.claim, mailbox, epoch), timeout_error)

    async def load_attempts(self, mailbox: Mailbox) -> Sequence[Attempts]:
        record = await self._connection.ask(
            partial(self._storage.log.load_attempts, mailbox), timeout_error
        )
        await self.failpoint("after_reclaim")
        seat = self._storage.seat_of(mailbox)
        for one in record if seat else ():
            self._note(
                "inherit", seat=seat, seq=one.position, dc=one.deliveries,
                sent=one.retry_in_s or 0.0, code=REQUEUED if one.retry_in_s is None else "retry",
            )  # fmt: skip
        return record

    async def save_attempts(self, mailbox: Mailbox, record: Sequence[Attempts]) -> None:
        save = partial(self._store_attempts, mailbox, record, self._connection.world.now)
        await self._connection.ask(
            save, timeout_error, SAVE_TIMEOUT_S, lost=partial(self._attempts_lost, mailbox)
        )

    def send_attempts(self, mailbox: Mailbox, record: Sequence[Attempts]) -> None:
        if not self.connected:
            self._attempts_lost(mailbox)
            return
        sent = self._connection.world.now

        def store() -> None:
            with contextlib.suppress(Unavailable):
                run_at_once(self._store_attempts(mailbox, record, sent))

        self._connection.send(store, lost=partial(self._attempts_lost, mailbox))

    async def _store_attempts(
        self, mailbox: Mailbox, record: Sequence[Attempts], sent: float
    ) -> None:
        """At the broker's end: store the record.

        The fence does not order one owner's writes, so an older one may overwrite a newer one. That
        is noted as lost attempts.
        """
        writer = mailbox, OwnerRecord.of(record).epoch
        if sent < self._storage.attempts_sent.get(writer, 0.0):
            self._attempts_lost(mailbox)
        self._storage.attempts_sent[writer] = sent
        await self._storage.log.save_attempts(mailbox, record)
        self._add("recorded", mailbox, sent=sent)

    def _attempts_lost(self, mailbox: Mailbox) -> None:
        self._add("note", mailbox, code=ATTEMPTS_LOST)

    async def dead_letter(self, delivery: Delivery, reason: str) -> None:
        async def store() -> None:
            await self._storage.log.dead_letter(delivery, reason)
            self._add("dlq", delivery.mailbox, msg=delivery.message_id, seq=delivery.position,
                      dc=delivery.count or 0)  # fmt: skip

        await self._connection.ask(store, timeout_error)
        await self.failpoint("after_dlq")

    # -- helpers --------------------------------------------------------------------------

    async def failpoint(self, name: str) -> None:
        """Never returns if the process is killed here."""
        if self._host.point(name):
            await self._connection.process.create_future()

    def _add(self, kind: str, mailbox: Mailbox, **fields: object) -> None:
        """Record what happened at the broker's end, also if the process is dead by now."""
        if seat := self._storage.seat_of(mailbox):
            self._host.history.add(kind, node=self._host.name, inc=self._inc, seat=seat, **fields)
