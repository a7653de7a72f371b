"""`Keeper` is the only writer of a seat's landings, the stored states of its branches.

For each input it runs the rules (machine/), stores the new row, and then carries out the row's
effects. The seat's turns and its lander share one keeper, so two inputs to a branch never overlap.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from weakref import WeakValueDictionary

from msgspec.structs import replace

from actors.fleet.lease import Fence, Fenced
from crewlet.broker.coordination.store import LEASES, Conflict, lease_key
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.errors import StoreUnavailable
from crewlet.features.landing.checks.bases import Base, Bases
from crewlet.features.landing.checks.effects import carry_out
from crewlet.features.landing.checks.machine import rules
from crewlet.features.landing.checks.machine.inputs import Input, Moved, Stale
from crewlet.features.landing.checks.machine.row import NEVER, Landing, new_landing
from crewlet.features.landing.checks.machine.transitions import stamped
from crewlet.features.landing.checks.repositories import is_same_repo
from crewlet.features.landing.checks.store import LandingStore
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.feature import Host

type Apply = Callable[[Input | None], Awaitable[Landing]]


class Keeper:
    """The only writer of a seat's landings, while the node holds the seat's lease (`fence`).

    - `rows` has the open landings, by id.
    - `doing` has a phrase for what the lander is doing with each.
    - `unmerged` has those with passed work and no open item, for leftovers.py.
    - `changed` wakes the lander.

    Methods raise Stale and Fenced. After any other error, a row may be stored with effects that
    were not carried out. The next call for that row carries them out.
    """

    def __init__(self, host: Host, seat: str, fence: Fence | None, bases: Bases) -> None:
        self.host = host
        self.seat = seat
        self.fence = fence
        self.bases = bases
        self.store = LandingStore(host.store)
        self.rows: dict[str, Landing] = {}
        self.unmerged: dict[str, Landing] = {}
        self.doing: dict[str, str] = {}
        self.changed = asyncio.Event()
        self._locks = WeakValueDictionary[str, asyncio.Lock]()

    async def apply(self, row: Landing, given: Input | None = None) -> Landing:
        """Apply the input to the stored row, and return the result. Without an input, only read.

        `row` says which row that is. It is also the starting state if none is stored yet.
        """
        async with self._lock(row.id):
            return await self._apply(row, given)

    @asynccontextmanager
    async def alone(self, row: Landing) -> AsyncIterator[Apply]:
        """Lock the row, and yield an `apply` for it. No other input reaches it during the block."""
        async with self._lock(row.id):
            yield partial(self._apply, row)

    async def blank_row(self, repo: str, branch: str, key: str) -> Landing:
        """Return an empty row with the id of the branch's row. `key` names its item, or is ''.

        The id derives from the repository's URL. If a row spells the same repository differently,
        its spelling is used.
        """
        blank = new_landing(repo, self.seat, branch)
        if blank.id in self.rows or await self.store.get(blank.id):
            return blank
        item = await read_item(self.host.state_logs, key, stale=True) if key else None
        of_item = await self.store.of_item(item.id) if item else []
        for row in (*self.rows.values(), *of_item):
            if row.branch == branch and is_same_repo(self.host, row.repo, repo):
                return new_landing(row.repo, self.seat, branch)
        return blank

    async def load(self) -> None:
        """Read the seat's open landings from the store into `rows`."""
        for id in await self.store.listed(self.seat):
            async with self._lock(id):
                with suppress(UnreadableRow):  # it stays listed, and each input for it fails
                    row = await self.store.get(id)
                    if row is not None and row.is_open and row.seat == self.seat:
                        self.rows[id] = row
                    else:
                        await self._forget(id)

    async def load_unmerged(self, id: str) -> None:
        """Read one row, and add it to `unmerged` or remove it from there."""
        async with self._lock(id):
            self._note_unmerged(id, await self.store.get(id))

    def _note_unmerged(self, id: str, row: Landing | None) -> None:
        if row is not None and row.is_unmerged and row.seat == self.seat:
            self.unmerged[id] = row
        else:
            self.unmerged.pop(id, None)

    async def check_fence(self) -> None:
        """Raise Fenced if this node no longer holds the seat's lease."""
        if self.fence is None:
            return
        lease = await self.host.store.get(LEASES, lease_key(self.fence.resource))
        if lease is None or lease.revision != self.fence.revision:
            raise Fenced(f"{self.seat} has moved to another node")

    def _lock(self, id: str) -> asyncio.Lock:
        return self._locks.setdefault(id, asyncio.Lock())

    async def _apply(self, default: Landing, given: Input | None) -> Landing:
        """Do the work of `apply`, with the row's lock held. Effects left by a crash go first."""
        stored, revision = await self.store.read(default.id)
        if stored is None and default.changed_at != NEVER:  # it was stored once, and is gone
            await self._forget(default.id)
            raise Stale("its item was purged")
        if stored is not None and stored.seat != self.seat and not isinstance(given, Moved):
            await self._forget(stored.id)
            raise Stale(f"{stored.seat} has the branch {stored.branch} now")
        if stored is not None and stored.effects:
            await self.check_fence()
            stored, revision = await self._settle(stored, revision)
        old = stored or default
        if given is None or (new := rules.step(old, given)) == stored:
            return old
        new = stamped(new, self.host.clock.now())
        revision = await self._write(stored, new, revision)
        if new.effects:
            new, _ = await self._settle(new, revision)
        if new.state == "approved":
            self.changed.set()
        return new

    async def _settle(self, row: Landing, revision: int) -> tuple[Landing, int]:
        """Carry out the row's effects, and store it without them. Return it with its revision."""
        for effect in row.effects:
            await carry_out(self.host, row, effect, self.fence)
        done = replace(row, effects=())
        return done, await self._write(row, done, revision)

    async def _write(self, old: Landing | None, new: Landing, revision: int) -> int:
        await self.check_fence()
        try:
            revision = await self.store.write(old, new, revision)
        except Conflict:
            raise StoreUnavailable(
                f"another node has changed the landing of {new.branch}"
            ) from None
        self._note_unmerged(new.id, new)
        if new.is_open and new.seat == self.seat:
            self.rows[new.id] = new
        else:
            await self._forget(new.id)
        return revision

    async def _forget(self, id: str) -> None:
        await self.check_fence()
        self.rows.pop(id, None)
        await self.store.unlist(self.seat, id)


class Keepers:
    """A node's keeper for each seat."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._bases: Bases = defaultdict(Base)
        self._keepers: dict[str, Keeper] = {}

    def all(self) -> list[Keeper]:
        return list(self._keepers.values())

    def of(self, seat: str, fence: Fence | None) -> Keeper:
        """Return the seat's keeper for this lease. One for an older lease is not remembered."""
        known = self._keepers.get(seat)
        if known is not None and known.fence == fence:
            return known
        keeper = Keeper(self._host, seat, fence, self._bases)
        if known is None or _revision(known.fence) < _revision(fence):
            self._keepers[seat] = keeper
        return keeper

    def latest(self, seat: str) -> Keeper | None:
        """Return the seat's keeper, or None if this node does not have the seat."""
        is_here = self._host.fleet.owner_of(seat) == self._host.node_id
        return self._keepers.get(seat) if is_here else None


def is_in_turn(keeper: Keeper, row: Landing) -> bool:
    """Whether a turn is running that may change or claim this branch."""
    turns = keeper.host.turns.all_of(row.seat)
    return any(turn.conversation in row.conversations for turn in turns)


def _revision(fence: Fence | None) -> int:
    return 0 if fence is None else fence.revision
