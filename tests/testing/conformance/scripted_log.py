"""A `MailboxLog` for one mailbox whose faults a test scripts, and which checks its clients."""

import asyncio
from collections import Counter

from actors.consumer.leased_mailboxes import LeasedMailboxes
from actors.machines.ranges import Ranges
from actors.ports import LogState, StoredMessage, Unavailable
from crewlet import topics

MAILBOX = topics.inbox_of("dev")

FAULTS = (
    "stale_leader",  # the leader answers a read or a count from an earlier state
    "read_fails",
    "remove_fails",
    "remove_unconfirmed",  # the removal succeeds, but its reply is lost
    "save_fails",
    "save_unconfirmed",
    "send_lost",
)

MAX_REQUESTS = 500
"""More requests than this within one second count as a busy loop."""


class Storage:
    """State shared by all clients. `history` has every state of the log, the current one last."""

    def __init__(self):
        self.history = [(0, ())]
        self.attempts = ()
        self.claim = 0
        self.settled = set()
        """Positions for which an owner gave a final verdict. Only these may be deleted."""
        self.faults = Counter()
        """How many of the next requests meet each fault."""
        self.lag = 0
        """How many states a replica, or a stale leader, is behind."""
        self.latency_s = 0.0
        self.requests = Counter()
        self.errors = []
        """Broken rules. They are collected because they happen in background tasks."""

    @property
    def last(self):
        return self.history[-1][0]

    @property
    def stored(self):
        return self.history[-1][1]

    def publish(self):
        position = self.last + 2  # the gaps stand for messages of other mailboxes
        self.history.append((position, (*self.stored, position)))
        return position

    def record(self, record):
        if record.epoch == self.claim:
            self.attempts = record
            wrong = {one for one in self.stored if one in Ranges(record.settled)} - self.settled
            if wrong:
                self.errors.append(f"{sorted(wrong)} are recorded as settled, and are not")

    def meets(self, fault):
        if self.faults[fault]:
            self.faults[fault] -= 1
            return True
        return False

    def fail_at(self, fault):
        if self.meets(fault):
            raise Unavailable(fault)

    def view(self, *, leader):
        lag = self.lag
        if leader:
            lag = max(1, self.lag) if self.meets("stale_leader") else 0
        return self.history[max(0, len(self.history) - 1 - lag)]


class ScriptedLog:
    """One node's client. It learns of messages only through `announce`."""

    connected = True

    def __init__(self, storage):
        self.storage = storage
        self.leased = LeasedMailboxes(self)
        self._announced = 0

    def announce(self):
        self._announced = self.storage.last
        self.leased.on_message(MAILBOX.topic)

    def announced(self, mailbox):
        return self._announced

    async def exists(self, mailbox):
        return True

    async def state(self, mailbox):
        announced = self._announced
        await self._travel()
        self.storage.fail_at("read_fails")
        last, stored = self.storage.view(leader=True)
        if last < announced:
            raise Unavailable("the server is behind the announcements")
        return LogState(len(stored), last)

    async def read(self, mailbox, after, most, *, leader, wait_s):
        await self._travel()
        self.storage.fail_at("read_fails")
        _, stored = self.storage.view(leader=leader)
        page = [StoredMessage(one, str(one), b"%d" % one) for one in stored if one > after][:most]
        await asyncio.sleep(self.storage.latency_s)
        return page

    async def remove(self, mailbox, removal):
        storage = self.storage
        await self._travel()
        storage.fail_at("remove_fails")
        gone = {one for one in storage.stored if one <= removal.through or one in removal.single}
        if unsettled := gone - storage.settled:
            storage.errors.append(f"{removal} deleted {sorted(unsettled)}, which are not settled")
        if gone:
            left = tuple(one for one in storage.stored if one not in gone)
            storage.history.append((storage.last, left))
        storage.fail_at("remove_unconfirmed")

    async def claim(self, mailbox, epoch):
        await self._travel()
        self.storage.claim = max(self.storage.claim, epoch)

    async def load_attempts(self, mailbox):
        await self._travel()
        self.storage.fail_at("read_fails")
        return self.storage.attempts

    async def save_attempts(self, mailbox, record):
        await self._travel()
        self.storage.fail_at("save_fails")
        self.storage.record(record)
        self.storage.fail_at("save_unconfirmed")

    def send_attempts(self, mailbox, record):
        if not self.storage.meets("send_lost"):
            self.storage.record(record)

    async def dead_letter(self, delivery, reason):
        await self._travel()

    async def _travel(self):
        second = int(asyncio.get_running_loop().time())
        self.storage.requests[second] += 1
        if self.storage.requests[second] > MAX_REQUESTS:
            self.storage.errors.append(f"busy loop at {second} s")
            await asyncio.sleep(1)  # lets the test continue and report the error
        await asyncio.sleep(self.storage.latency_s)
