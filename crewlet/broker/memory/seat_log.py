"""`actors.ports.MailboxLog` on the in-memory broker."""

from collections.abc import Awaitable, Callable, Sequence

from actors.delivery import Delivery, Mailbox
from actors.machines.mailbox_order import Attempts, OwnerRecord, Removal
from actors.ports import LogState, StoredMessage
from crewlet.broker.coordination.leases import BucketLeases
from crewlet.broker.memory.server import MemoryServer
from crewlet.broker.memory.store import MemoryStore


class MemorySeatLog:
    """One client's access to the seats' mailboxes. `reach` is awaited before each request and
    raises if the client or the server is down."""

    def __init__(
        self,
        server: MemoryServer,
        reach: Callable[[], Awaitable[None]],
        connected: Callable[[], bool],
    ) -> None:
        self._server = server
        self._reach = reach
        self._connected = connected
        self._leases = BucketLeases(MemoryStore(server.shelves, connected))

    @property
    def connected(self) -> bool:
        return self._connected()

    def announced(self, mailbox: Mailbox) -> int:
        box = self._server.find(mailbox)
        return 0 if box is None else box.last_position

    async def exists(self, mailbox: Mailbox) -> bool:
        await self._reach()
        return self._server.find(mailbox) is not None

    async def state(self, mailbox: Mailbox) -> LogState:
        await self._reach()
        box = self._server.find(mailbox)
        return LogState(0, 0) if box is None else LogState(box.size, box.last_position)

    async def read(
        self, mailbox: Mailbox, after: int, most: int, *, leader: bool, wait_s: float
    ) -> Sequence[StoredMessage]:
        await self._reach()
        box = self._server.find(mailbox)
        stored = () if box is None else box.stored(after, most)
        return [StoredMessage(one.position, one.message_id, one.body) for one in stored]

    async def remove(self, mailbox: Mailbox, removal: Removal) -> None:
        await self._reach()
        if (box := self._server.find(mailbox)) is not None:
            box.remove(removal)

    async def claim(self, mailbox: Mailbox, epoch: int) -> None:
        """Let only the owner of this lease epoch write the mailbox's delivery counts (attempts)."""
        await self._reach()
        if (box := self._server.find(mailbox)) is None:
            return
        # A lower epoch is normally a former owner's. But epochs begin anew if the leases are lost,
        # so the epoch of the current lease is accepted too.
        if epoch >= box.fence_epoch or await self._leases.is_current(mailbox, epoch):
            box.fence_epoch = epoch

    async def load_attempts(self, mailbox: Mailbox) -> Sequence[Attempts]:
        await self._reach()
        box = self._server.find(mailbox)
        return () if box is None else box.attempts

    async def save_attempts(self, mailbox: Mailbox, record: Sequence[Attempts]) -> None:
        await self._reach()
        self.send_attempts(mailbox, record)

    def send_attempts(self, mailbox: Mailbox, record: Sequence[Attempts]) -> None:
        owned = OwnerRecord.of(record)
        box = self._server.find(mailbox)
        if self.connected and box is not None and box.fence_epoch == owned.epoch:
            box.attempts = owned

    async def dead_letter(self, delivery: Delivery, reason: str) -> None:
        await self._reach()
        self._server.bury(delivery, reason)
