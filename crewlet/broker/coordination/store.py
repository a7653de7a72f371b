"""The interface of the coordination store, its buckets, and helpers for updates and keys."""

import re
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from typing import Final, Protocol, runtime_checkable

from msgspec import Struct

from actors.fleet.lease import NODE, SEAT, WORKER, Fence
from crewlet.errors import CrewletError

_KEY: Final = re.compile(r"[A-Za-z0-9_=-]+(\.[A-Za-z0-9_=-]+)*")
_TOKEN: Final = re.compile(r"[A-Za-z0-9_=-]+")
_KINDS: Final = frozenset({NODE[:-1], SEAT[:-1], WORKER[:-1]})


class Conflict(CrewletError):
    """A conditional write lost to another write. Nothing was changed.

    For a write of several rows, `keys` lists those that already existed.
    """

    code = "conflict"
    blame = "peer"

    def __init__(self, message: str, keys: Sequence[str] = ()) -> None:
        super().__init__(message)
        self.keys = tuple(keys)


class Entry(Struct, frozen=True):
    """A value and the revision for the next conditional write.

    Only a watch reports an entry that is `gone`: the write with this revision deleted it.
    """

    key: str
    value: bytes
    revision: int
    gone: bool = False


class Bucket(Struct, frozen=True):
    """A named set of keys. A value expires `age_s` seconds after its last write; None: never.

    Buckets with the same `log` share one order of revisions, so a row in one can fence a write to
    another. By default a bucket has its own log. One with `history` keeps every value of a key.
    In any other, a write that expires uncovers no earlier value.
    """

    name: str
    age_s: float | None = None
    log: str = ""
    history: bool = False


OWNERSHIP: Final = "ownership"

LEASES: Final = Bucket("leases", log=OWNERSHIP)
"""Node sessions, and the seat and singleton leases held under them (docs/internals/adr/0009)."""

LEDGER: Final = Bucket("ledger", log=OWNERSHIP)
"""The completion ledger. A sweep erases its rows (docs/internals/adr/0041). It shares the log of
the leases, so the server can refuse a completion from a node that has lost the seat."""

CONVERSATIONS: Final = Bucket("conversations", age_s=30 * 24 * 3600.0, log=OWNERSHIP)
"""The seats' conversation logs. They share the log of the leases, so the server can refuse a row
from a node that has lost the seat (docs/internals/adr/0022)."""

CLAIMS: Final = Bucket("claims", age_s=300.0)
"""External deliveries that were routed, to recognise a vendor's retries."""

FOLLOWERS: Final = Bucket("followers", age_s=(30 * 24 + 1) * 3600.0)
"""The seats in each conversation, for 30 days after its last activity. Activity is written at most
once an hour."""

PAUSES: Final = Bucket("pauses")
"""The seats that an operator has paused. Pauses survive node restarts."""

STATUS: Final = Bucket("status", age_s=60.0)
"""Each node's status. It expires unless the node rewrites it."""

RUNS: Final = Bucket("runs")
"""Long runs, until they are deleted after their end."""

CHANNELS: Final = Bucket("channels")
"""The channels of questions between seats."""

CONFIG: Final = Bucket("config")
"""The revisions of the company file."""

SEATS: Final = Bucket("seats")
"""Every seat that has had a mailbox, and since when it is absent from the company."""

SCHEDULES: Final = Bucket("schedules")
"""The scheduler's state: since when each schedule is active, and the time of the last check."""

FIRES: Final = Bucket("fires", age_s=2 * 24 * 3600.0)
"""Notices to people. Rows outlast a night."""

RATES: Final = Bucket("rates", age_s=60.0)
"""Each seat's notification count in the one-second rate window, and the decision for each
notification. Rows outlast the longest backoff of a failed delivery (30 s)."""

MEMORY: Final = Bucket("memory")
"""The seats' notes. It is not among BUCKETS, which a node creates at its start: the first note
creates it."""

TOKENS: Final = Bucket("tokens", log=OWNERSHIP)
"""The digests of API tokens and browser sessions. They share the log of the leases, so an
account with a limit on streams needs no further one."""

TOOL_LOGINS: Final = Bucket("logins", log=OWNERSHIP)
"""The OAuth tokens of tool servers. Like TOKENS, they need no further stream."""

LANDINGS: Final = Bucket("landings", log=OWNERSHIP)
"""The branches on their way to a base (docs/internals/adr/0032). They need no further stream."""

MERGES: Final = Bucket("merges", age_s=90 * 24 * 3600.0, log=OWNERSHIP)
"""The merges that the nodes have made, by day."""

TASKS: Final = Bucket("tasks", log=OWNERSHIP)
"""The tasks that were sent with an id (docs/internals/adr/0037). They need no further stream."""

UNFINISHED: Final = Bucket("unfinished", age_s=30 * 24 * 3600.0, log=OWNERSHIP)
"""The tasks that ended badly, and the notices to their threads. They need no further stream."""

CUSTODY: Final = Bucket("custody", age_s=7 * 24 * 3600.0)
"""The data node that stores each batch of a leaf's events. It is created on first use."""

BUCKETS: Final = (
    LEASES,
    LEDGER,
    CONVERSATIONS,
    CLAIMS,
    FOLLOWERS,
    PAUSES,
    STATUS,
    RUNS,
    CHANNELS,
    CONFIG,
    SEATS,
    SCHEDULES,
    FIRES,
    RATES,
)

Heard = Callable[[Entry], None]
"""A watch callback. It runs on the event loop, one entry at a time, and must not block."""


class Watch(Protocol):
    async def close(self) -> None:
        """Stop the callbacks and free the broker's resources for the watch. Idempotent."""


class Store(Protocol):
    """A key-value store with conditional writes.

    Keys are dot-separated tokens of letters, digits, `-`, `_` and `=` (else ValueError). Each
    method answers yes (its result), no (None or Conflict) or unknown (StoreUnavailable). Each
    caller documents what it does on unknown.
    """

    async def get(self, bucket: Bucket, key: str) -> Entry | None:
        """The current entry, or None if there is none."""

    async def create(self, bucket: Bucket, key: str, value: bytes) -> int:
        """Write a new key and return its revision. Raises Conflict if the key exists."""

    async def update(self, bucket: Bucket, key: str, value: bytes, revision: int) -> int:
        """Write if `revision` is still current, else raise Conflict. Returns the new revision."""

    async def put(self, bucket: Bucket, key: str, value: bytes) -> int:
        """Write unconditionally. Returns the revision."""

    async def delete(self, bucket: Bucket, key: str) -> None:
        """Delete the key if it exists."""

    async def list(self, bucket: Bucket, prefix: str = "") -> Sequence[Entry]:
        """All entries whose key starts with `prefix`, by key; complete as of the call's start."""

    async def watch(self, bucket: Bucket, prefix: str, heard: Heard) -> Watch:
        """Report the entries whose key starts with `prefix`, then each later write or deletion.

        Returns once the existing entries have been reported, in revision order and without yielding
        to other tasks. If that fails, it raises StoreUnavailable and reports nothing.

        Later writes are reported in order and without omissions, except that a value that is
        already replaced may be skipped: in a bucket with its own log, and after a write with an
        `age_s`. After a gap all entries are reported again: a revision may repeat, but never
        follows a newer one of the same key. Expiry is not reported.
        """

    async def record(self, bucket: Bucket, rows: Mapping[str, bytes], fence: Fence) -> None:
        """Create all rows or none, if `fence.revision` is still current for its row in LEASES.

        Fenced: the revision is outdated; nothing was or will be written under this fence. Conflict:
        the rows in its `keys` exist; nothing was written. StoreUnavailable: unknown; the caller may
        retry (and may then find its own rows) but must not ack meanwhile. ValueError: the bucket
        does not share the log of LEASES.
        """


class NewRows(dict[str, bytes]):
    """Rows for `Store.record` whose keys the caller knows to be free.

    The store then need not read them first. If the caller is wrong, an existing row that is older
    than two minutes is overwritten.
    """


@runtime_checkable
class KeyListing(Protocol):
    """An optional part of `Store`."""

    async def keys(self, bucket: Bucket, prefix: str, fence: Fence, most: int) -> set[str] | None:
        """The keys that start with `prefix`, also deleted ones, in a bucket that can be fenced.

        They include all that were written before `fence` was taken. None if the server that
        answered is not that far, or if there are more than `most`.
        """


@runtime_checkable
class ConditionalDelete(Protocol):
    """An optional part of `Store`."""

    async def delete_if(self, bucket: Bucket, key: str, revision: int) -> None:
        """Delete the key if `revision` is still current; else do nothing."""


async def delete_unchanged(store: Store, bucket: Bucket, key: str, revision: int) -> None:
    """Delete a row unless it was written since `revision`.

    On a store without `delete_if`, a write between the check and the deletion is lost."""
    if isinstance(store, ConditionalDelete):
        await store.delete_if(bucket, key, revision)
    elif (entry := await store.get(bucket, key)) is not None and entry.revision == revision:
        await store.delete(bucket, key)


@lru_cache(maxsize=8192)
def lease_key(resource: str) -> str:
    """The key in LEASES for `seat:HANDLE`, `node:ID` or `worker:NAME`.

    Raises ValueError for any other resource, whose key could be invalid or collide.
    """
    kind, colon, name = resource.partition(":")
    if not colon or kind not in _KINDS or _TOKEN.fullmatch(name) is None:
        raise ValueError(
            f"{resource!r} cannot be leased: it has to be one of {', '.join(sorted(_KINDS))}, a "
            "colon and a name of letters, digits, '-', '_' and '='"
        )
    return checked_key(f"{kind}.{name}")


@lru_cache(maxsize=8192)
def checked_key(key: str) -> str:
    """Return the key, or raise ValueError. At the broker, a key like `a..b` would just time out."""
    if _KEY.fullmatch(key) is None or len(key) > 200:
        raise ValueError(f"{key!r} is not a valid key of the coordination store")
    return key


def checked_prefix(prefix: str) -> str:
    """Like `checked_key`, for a prefix. It may be empty or end with a dot."""
    if prefix:
        checked_key(prefix.removesuffix("."))
    return prefix


def checked_record(bucket: Bucket, rows: Mapping[str, bytes]) -> None:
    """Raise ValueError if the bucket cannot be fenced, `rows` is empty or a key is invalid."""
    if bucket.log != LEASES.log:
        raise ValueError(f"{bucket.name} is not kept with {LEASES.name}, so it cannot be fenced")
    if not rows:
        raise ValueError("no rows: an empty record would not check the fence")
    for key in rows:
        checked_key(key)
