"""Keeps the leased mailboxes of one broker client, and passes each call to the right one.

The owner of a seat reads such a mailbox straight from the broker's log; `LeasedMailbox` does that
for one. This file creates and forgets them. It also runs turns that have crashed the process
repeatedly one at a time, across all mailboxes.
"""

import asyncio
import itertools
from collections.abc import Iterator, Sequence
from typing import Final

import structlog

from actors.consumer.leased_mailbox import LeasedAttachment, LeasedMailbox, Verdicts
from actors.delivery import (
    Dead,
    Delivery,
    Mailbox,
    Requeue,
    Retry,
)
from actors.failpoints import reached
from actors.ports import (
    MailboxLog,
    NoMailbox,
    NotLive,
    StoredMessage,
    Unavailable,
)
from actors.retry import level_of
from actors.tasks import Tasks

ISOLATE_AFTER: Final = 3
"""After so many crashes in a row, a message's turn runs only while no other such turn runs on the
node. The message that causes the crashes then uses up no further attempts of its neighbours."""

log = structlog.get_logger(__name__)


class LeasedMailboxes:
    """The leased mailboxes of one client, and the verbs of `actors.ports.Broker` for them."""

    def __init__(self, broker: MailboxLog) -> None:
        self._broker = broker
        self._boxes: dict[str, LeasedMailbox] = {}
        self._generations: Iterator[int] = itertools.count(1)
        self._removers = Tasks()
        self._isolation = asyncio.Lock()
        # The mailbox and one delivery of the turn that holds `_isolation` (see ISOLATE_AFTER).
        self._isolated: tuple[LeasedMailbox, Delivery] | None = None
        self._last_isolated: LeasedMailbox | None = None

    def get(self, mailbox: Mailbox) -> LeasedMailbox | None:
        box = self._boxes.get(mailbox.topic)
        return box if box is not None and box.mailbox == mailbox else None

    # -- called by the log --------------------------------------------------------------

    def on_message(self, topic: str) -> None:
        """A message was announced on the topic."""
        if (box := self._boxes.get(topic)) is not None:
            box.wake()

    def on_published(self, topic: str, message: StoredMessage, previous: int) -> None:
        """This client has stored a message that is announced: see `LeasedMailbox.offer`."""
        if (box := self._boxes.get(topic)) is not None:
            box.offer(message, previous)

    def on_deleted(self, topic: str) -> None:
        """The mailbox of the topic was deleted; it may have been made again since."""
        if (box := self._boxes.get(topic)) is not None:
            box.reader.doubt()
            box.wake()
            if not box.attachments:  # kept only for a running turn, whose messages are gone
                self._discard(box)

    def on_reset(self) -> None:
        """The log lost messages or was made again, so its positions name other messages now."""
        for box in list(self._boxes.values()):
            box.restart(next(self._generations))
            box.reader.doubt()
            for attachment in box.attachments:
                attachment.recall()
            self._drop_if_idle(box)
        self._end_isolation()

    # -- the port -----------------------------------------------------------------------

    async def attach(self, mailbox: Mailbox, epoch: int) -> LeasedAttachment:
        if not await self._broker.exists(mailbox):
            raise NoMailbox(f"the mailbox {mailbox} does not exist: ensure it first")
        if (box := self._boxes.get(mailbox.topic)) is not None and box.epoch != epoch:
            await box.flush()
        box = self._boxes.get(mailbox.topic)
        if box is not None and box.epoch != epoch:
            # Another node may have owned it in between.
            self._discard(box)
            box = None
        if box is None:
            generation = next(self._generations)
            box = LeasedMailbox(
                self._broker, mailbox, epoch, generation, self._drop_if_idle, self._removers
            )
            self._boxes[mailbox.topic] = box
        attachment = LeasedAttachment(box)
        box.attachments.append(attachment)
        return attachment

    async def fetch(self, attachment: LeasedAttachment, most: int, wait_s: float) -> list[Delivery]:
        if attachment.released:
            raise NotLive(f"the attachment to {attachment.mailbox} was released")
        if attachment.fetching:
            raise RuntimeError(f"a second fetch on {attachment.mailbox}: one at a time")
        attachment.fetching = True
        attachment.recalled = False
        try:
            return await attachment.box.fetch(attachment, max(1, most), wait_s)
        finally:
            attachment.fetching = False

    async def begin(self, deliveries: Sequence[Delivery]) -> None:
        """Record the start of a turn. After repeated crashes, first wait as ISOLATE_AFTER says."""
        box = self.get(deliveries[0].mailbox) if deliveries else None
        if box is None or not (positions := box.in_flight(deliveries)):
            return
        # If the limit of attempts is low, isolate earlier, so that the last attempt runs alone.
        after = max(1, min(ISOLATE_AFTER, deliveries[0].limit - 1))
        if max(map(box.order.crashes, positions)) >= after:
            await self._isolate(box, deliveries)
            positions = box.in_flight(deliveries)  # they may be settled or abandoned by now
        if positions:
            await box.begin(positions)

    def say(self, verdicts: Verdicts) -> None:
        """Apply verdicts without waiting for the broker."""
        for box, retried in self._apply(verdicts).items():
            if retried:
                box.send_attempts()
            self._drop_if_idle(box)

    async def settle(self, verdicts: Verdicts) -> None:
        """Apply verdicts, and wait until the broker has stored dead letters and requeues."""
        dead = [(one, verdict) for one, verdict in verdicts if isinstance(verdict, Dead)]
        for delivery, verdict in dead:
            await self._broker.dead_letter(delivery, verdict.reason)
            reached("after_dlq_before_term")
        for box, returned in self._apply(verdicts).items():
            if returned:
                await box.save_attempts()
            if dead or not box.attachments:  # after a release, the next owner may read at once
                await box.flush()
            self._drop_if_idle(box)
        if any(isinstance(verdict, Requeue) for _, verdict in verdicts):
            reached("mid_defer")

    async def release(self, attachment: LeasedAttachment) -> None:
        """Stop fetching and leave the log as the next owner should find it."""
        if attachment.released:
            return
        box = attachment.box
        attachment.released = True
        attachment.recall()
        try:
            # The attempts go first, because the lease may end during the flush.
            await self._hand_over_attempts(box)
            await box.flush()
        finally:
            if attachment in box.attachments:
                box.attachments.remove(attachment)
            self._drop_if_idle(box)

    def abandon(self, attachment: LeasedAttachment) -> None:
        """Forget the mailbox without another write: its lease is lost."""
        self._discard(attachment.box)

    async def flush(self) -> None:
        """Release every attachment and wait for the pending removals, before the client stops."""
        boxes = list(self._boxes.values())
        releases = [self.release(one) for box in boxes for one in list(box.attachments)]
        await asyncio.gather(*releases, *(box.flush() for box in boxes if not box.attachments))

    def close(self) -> None:
        """Forget every mailbox without another write."""
        for box in list(self._boxes.values()):
            self._discard(box)

    # -- inside -------------------------------------------------------------------------

    async def _hand_over_attempts(self, box: LeasedMailbox) -> None:
        try:
            if (box.order.tried or box.has_settled) and self._broker.connected:
                await box.save_attempts()
        except Unavailable as error:
            log.log(
                level_of(error), "attempts_not_recorded", mailbox=str(box.mailbox), error=str(error)
            )

    def _apply(self, verdicts: Verdicts) -> dict[LeasedMailbox, bool]:
        """Apply verdicts; returns their mailboxes, and whether a message went back into each."""
        now = asyncio.get_running_loop().time()
        touched: dict[LeasedMailbox, bool] = {}
        for delivery, verdict in verdicts:
            box = self._boxes.get(delivery.mailbox.topic)
            if box is not None and box.delivered(delivery):
                box.apply(delivery, verdict, now)
                touched[box] = touched.get(box, False) or isinstance(verdict, Retry | Requeue)
        self._end_isolation()
        return touched

    async def _isolate(self, box: LeasedMailbox, deliveries: Sequence[Delivery]) -> None:
        """Wait until no other isolated turn runs, and until the last one's messages are deleted:
        otherwise a crash of this turn would be counted against them as well."""
        if self._isolated is not None and self._isolated[1] in deliveries:
            return
        await self._isolation.acquire()
        if not (positions := box.in_flight(deliveries)):
            self._isolation.release()
            return
        self._isolated = box, next(one for one in deliveries if one.position == positions[0])
        log.warning("turn_isolated", mailbox=str(box.mailbox), position=positions[0])
        if self._last_isolated is not None:
            await self._last_isolated.flush()

    def _end_isolation(self) -> None:
        if self._isolated is not None:
            box, delivery = self._isolated
            if not box.in_flight([delivery]):
                self._isolated = None
                self._last_isolated = box
                self._isolation.release()

    def _drop_if_idle(self, box: LeasedMailbox) -> None:
        if not box.attachments and box.order.idle and self._boxes.get(box.mailbox.topic) is box:
            del self._boxes[box.mailbox.topic]

    def _discard(self, box: LeasedMailbox) -> None:
        for attachment in box.attachments:
            attachment.released = True
            attachment.recall()
        box.attachments.clear()
        box.restart(next(self._generations))
        self._drop_if_idle(box)
        self._end_isolation()
