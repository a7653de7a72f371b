"""A client's attachment to a shared mailbox of the in-memory broker."""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from actors.delivery import Delivery, Mailbox
from actors.ports import NoMailbox, NotLive
from crewlet.broker.memory.mailbox import MemoryMailbox, Waiter


class MemoryAttachment:
    """Allows one fetch at a time. Like JetStream, it stores the epoch and does not enforce it.

    A `Waiter` is the outstanding fetch, and its `sent` the messages that the mailbox has given it.
    `find` returns the mailbox that now exists under a name, or None.
    """

    def __init__(
        self,
        mailbox: Mailbox,
        epoch: int,
        box: MemoryMailbox,
        find: Callable[[Mailbox], MemoryMailbox | None],
    ) -> None:
        self.mailbox = mailbox
        self.epoch = epoch
        self._box = box
        self._find = find
        self._waiter: Waiter | None = None
        self._released = False
        self.abandoned = False

    @contextmanager
    def fetching(self, most: int) -> Iterator[Waiter]:
        """Mark a fetch as outstanding, so that `recall` can end it, for the length of the block.

        If the fetch is cancelled after it was given messages, they are requeued. Otherwise they
        would wait for the ack window.
        """
        if self._released:
            raise NotLive(f"the attachment to {self.mailbox} was released")
        if self._waiter is not None:
            raise RuntimeError(f"a fetch on {self.mailbox} is outstanding")
        waiter = self._waiter = Waiter(most, asyncio.get_running_loop().create_future())
        try:
            yield waiter
        except asyncio.CancelledError:
            self._box.forsake(waiter)
            self._give_back(waiter)
            raise
        finally:
            self._box.leave(waiter)
            self._waiter = None

    async def pull(self, waiter: Waiter, wait_s: float) -> Sequence[Delivery]:
        """Return the waiting messages, or else the first that arrive within `wait_s`."""
        if self._box.deleted:  # it may have been created again under the same name
            self._box = self._find(self.mailbox) or self._box
        if not waiter.woken.done() and not self._released:
            waiter.sent = self._box.take(waiter.most)
            if not waiter.sent and wait_s > 0 and not self._box.deleted:
                await self._wait(waiter, wait_s)
        if self._box.deleted:
            raise NoMailbox(f"the mailbox {self.mailbox} was deleted")
        return waiter.sent

    def recall(self) -> None:
        """End the outstanding fetch, which returns the messages it was given."""
        if self._waiter is not None:
            self._box.forsake(self._waiter)
            self._waiter.wake()

    def release(self) -> None:
        """End the outstanding fetch empty, and requeue its messages in order."""
        self._released = True
        self.recall()
        if self._waiter is not None:
            self._give_back(self._waiter)

    @property
    def positions(self) -> set[int]:
        """Positions that were given to the outstanding fetch."""
        sent = self._waiter.sent if self._waiter is not None else ()
        return {delivery.position for delivery in sent}

    def abandon(self) -> None:
        """End the outstanding fetch and leave its messages in flight, after a crash or a lost
        lease. Does nothing after a release."""
        self.abandoned = self.abandoned or not self._released
        self._released = True
        self.recall()

    async def _wait(self, waiter: Waiter, wait_s: float) -> None:
        self._box.line_up(waiter)
        timer = asyncio.get_running_loop().call_later(wait_s, waiter.wake)
        try:
            await waiter.woken
        finally:
            timer.cancel()

    def _give_back(self, waiter: Waiter) -> None:
        if self.abandoned:
            return
        sent = waiter.sent
        waiter.sent = []
        for delivery in sent:
            self._box.hand_back(delivery.position)
