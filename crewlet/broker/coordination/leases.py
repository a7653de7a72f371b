"""Stores the fleet's leases as rows of a bucket: `node.ID`, `seat.HANDLE` and `worker.NAME`."""

from collections.abc import Awaitable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final

import msgspec
import structlog
from msgspec import Struct, field

from actors.delivery import Mailbox
from actors.failpoints import reached
from actors.fleet.lease import NODE, SEAT, WORKER, Lease, LeaseConflict, LeaseListener
from actors.ports import Unavailable
from crewlet import topics
from crewlet.broker.coordination.store import LEASES, Conflict, Entry, Store, Watch, lease_key
from crewlet.broker.coordination.store import Heard as EntryListener
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.coordination.unreadable import report
from crewlet.errors import StoreUnavailable

log = structlog.get_logger(__name__)


class _Row(Struct, frozen=True, kw_only=True):
    """A stored lease. Resource and revision come from the entry's key and revision."""

    owner: str
    node: str
    epoch: int
    session: int
    released: bool = False
    preferred: str = ""
    about: Mapping[str, str] = field(default_factory=dict)


ROWS: Final = StoreTable(LEASES, "{kind}.{name}", _Row, until="for good", erasure="no_text")


class BucketLeases:
    """Implements `actors.fleet.lease.LeaseStore` on the coordination store.

    When in doubt, ownership does not change. An unconfirmed write grants no lease. An unreadable
    row counts as owned: it is not returned, and a write that assumes it is absent raises
    LeaseConflict.
    """

    def __init__(self, store: Store) -> None:
        self._store = store

    async def read(self, resource: str) -> Lease | None:
        """The lease according to the leader, or None if it is absent or unreadable."""
        with _lease_errors():
            entry = await self._store.get(LEASES, lease_key(resource))
        return None if entry is None else self._lease_in(entry)

    async def is_current(self, mailbox: Mailbox, epoch: int) -> bool:
        """Whether the lease of the mailbox's seat has this epoch."""
        handle = topics.handle_of(mailbox.topic)
        lease = await self.read(SEAT + handle) if handle else None
        return lease is not None and lease.epoch == epoch

    async def list(self) -> Sequence[Lease]:
        """All readable leases. Seats and singletons are read before nodes."""
        leases: list[Lease] = []
        with _lease_errors():
            for kind in (SEAT, WORKER, NODE):
                entries = await self._store.list(LEASES, _prefix(kind))
                leases += [lease for entry in entries if (lease := self._lease_in(entry))]
        return leases

    async def nodes(self) -> Sequence[Lease]:
        """The node rows that can be read, without the cost of reading every seat's row."""
        with _lease_errors():
            entries = await self._store.list(LEASES, _prefix(NODE))
        return [lease for entry in entries if (lease := self._lease_in(entry))]

    async def write(self, lease: Lease) -> Lease:
        """Write the lease if `lease.revision` is still current, else raise LeaseConflict."""
        key = lease_key(lease.resource)
        value = _value(lease)
        reached("before_lease_cas")
        with _lease_errors():
            if lease.revision:
                revision = await self._store.update(LEASES, key, value, lease.revision)
            else:
                revision = await self._store.create(LEASES, key, value)
        reached("after_lease_cas")
        return msgspec.structs.replace(lease, revision=revision)

    def watch(self, listener: LeaseListener) -> Awaitable[Watch]:
        """Report every readable lease, then each write.

        Nodes never delete rows. One that an operator deletes is reported without an owner.
        """

        def on_entry(entry: Entry) -> None:
            if entry.gone:
                log.error("lease_row_deleted", key=entry.key)
                listener(_deleted_lease(entry))
            elif (lease := self._lease_in(entry)) is not None:
                listener(lease)

        return self._watch(on_entry)

    def _lease_in(self, entry: Entry) -> Lease | None:
        if (lease := lease_of(entry)) is None:
            report(self._store, LEASES, entry, ValueError())
        return lease

    async def _watch(self, on_entry: EntryListener) -> Watch:
        with _lease_errors():
            return await self._store.watch(LEASES, "", on_entry)


def _deleted_lease(entry: Entry) -> Lease:
    """Return a lease without an owner, for a row that was deleted."""
    kind, _, name = entry.key.partition(".")
    resource = f"{kind}:{name}"
    node = name if resource.startswith(NODE) else ""
    return Lease(
        resource=resource, owner="", node=node, epoch=0, session=0, revision=entry.revision
    )


def _prefix(kind: str) -> str:
    return f"{kind.removesuffix(':')}."


def _value(lease: Lease) -> bytes:
    """Encode a lease without its resource and revision, which the entry carries."""
    row = msgspec.to_builtins(lease)
    del row["resource"], row["revision"]
    return msgspec.json.encode(row)


def lease_of(entry: Entry) -> Lease | None:
    """Decode a lease, ignoring unknown fields. An unreadable row gives None."""
    kind, _, name = entry.key.partition(".")
    resource = f"{kind}:{name}"
    try:
        lease_key(resource)
        row = ROWS.codec.decode(entry.value)
        stored = msgspec.structs.asdict(row)
        return Lease(resource=resource, revision=entry.revision, **stored)
    except ValueError, RecursionError:  # msgspec's errors are ValueErrors
        return None


@contextmanager
def _lease_errors() -> Iterator[None]:
    try:
        yield
    except Conflict as error:
        raise LeaseConflict(str(error)) from error
    except StoreUnavailable as error:
        raise Unavailable(str(error)) from error
