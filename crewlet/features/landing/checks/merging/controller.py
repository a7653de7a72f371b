"""`LandingController` is the only writer of a seat's landings, the stored states of its branches.

For each input it runs the rules (machine/), stores the new landing, and then carries out the
landing's effects. The seat's turns and its lander share one controller, so two inputs to a branch
never overlap.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from weakref import WeakValueDictionary

from msgspec.structs import replace

from actors.fleet.lease import Fence, Fenced
from crewlet.broker.coordination.store import LEASES, Conflict, lease_key
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.errors import StoreUnavailable
from crewlet.features.landing.checks.git.repositories import is_same_repo
from crewlet.features.landing.checks.machine import rules
from crewlet.features.landing.checks.machine.inputs import Input, Reassigned, Stale
from crewlet.features.landing.checks.machine.landing import NEVER, Landing, new_landing
from crewlet.features.landing.checks.machine.transitions import timestamped
from crewlet.features.landing.checks.merging.base_lock import BaseLocks
from crewlet.features.landing.checks.merging.effects import carry_out
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.feature import Host

type Apply = Callable[[Input | None], Awaitable[Landing]]
type Prepare = Callable[[], Awaitable[None]]


class LandingController:
    """The only writer of a seat's landings, while the node holds the seat's lease (`fence`).

    - `landings` has the open landings, by id.
    - `doing` has a phrase for what the lander is doing with each.
    - `unmerged` has those with passed work and no open item, for background/leftovers.py.
    - `quoted_to` has the ids of the objections that an error has quoted, by landing and approver.
    - `changed` wakes the lander.
    - `ready` must be awaited before the store is searched for a landing.

    Methods raise Stale and Fenced. After any other error, a landing may be stored with effects that
    were not carried out. The next call for that landing carries them out.
    """

    def __init__(
        self, host: Host, seat: str, fence: Fence | None, bases: BaseLocks, ready: Prepare
    ) -> None:
        self.host = host
        self.seat = seat
        self.fence = fence
        self.bases = bases
        self.ready = ready
        self.store = LandingStore(host.store)
        self.landings: dict[str, Landing] = {}
        self.unmerged: dict[str, Landing] = {}
        self.doing: dict[str, str] = {}
        self.quoted_to: dict[tuple[str, str], set[str]] = {}
        self.changed = asyncio.Event()
        self._locks = WeakValueDictionary[str, asyncio.Lock]()

    async def apply(self, landing: Landing, input: Input | None = None) -> Landing:
        """Apply the input to the stored landing, and return that. Without an input, only read.

        `landing` says which landing that is. It is also the starting state if none is stored yet.
        """
        async with self._lock(landing.id):
            return await self._apply(landing, input)

    @asynccontextmanager
    async def locked(self, landing: Landing) -> AsyncIterator[Apply]:
        """Lock the landing against other inputs during the block, and yield an `apply` for it."""
        async with self._lock(landing.id):
            yield partial(self._apply, landing)

    async def blank_landing(self, repo: str, branch: str, key: str) -> Landing:
        """Return an empty landing with the branch's id. `key` names its item, or is ''.

        The id derives from the repository's URL. If a landing spells the same repository
        differently, its spelling is used.
        """
        await self.ready()
        blank = new_landing(repo, self.seat, branch)
        if blank.id in self.landings or await self.store.get(blank.id):
            return blank
        item = await read_item(self.host.state_logs, key, stale=True) if key else None
        of_item = await self.store.of_item(item.id) if item else []
        for landing in (*self.landings.values(), *of_item):
            if landing.branch == branch and is_same_repo(self.host, landing.repo, repo):
                return new_landing(landing.repo, self.seat, branch)
        return blank

    async def of_branch(self, repo: str, branch: str, key: str) -> Landing:
        """Return the branch's stored landing, or an empty one. `key` names its item, or is ''."""
        return await self.apply(await self.blank_landing(repo, branch, key))

    async def load(self) -> None:
        """Read the seat's open landings from the store into `landings`."""
        await self.ready()
        for id in await self.store.open_ids(self.seat):
            async with self._lock(id):
                with suppress(UnreadableRow):  # it stays listed, and each input for it fails
                    landing = await self.store.get(id)
                    if landing is not None and landing.is_open and landing.seat == self.seat:
                        self.landings[id] = landing
                    else:
                        await self._drop_from_open(id)

    async def load_unmerged(self, id: str) -> None:
        """Read one landing, and add it to `unmerged` or remove it from there."""
        async with self._lock(id):
            self._note_unmerged(id, await self.store.get(id))

    def _note_unmerged(self, id: str, landing: Landing | None) -> None:
        if landing is not None and landing.is_unmerged and landing.seat == self.seat:
            self.unmerged[id] = landing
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

    async def _apply(self, default: Landing, input: Input | None) -> Landing:
        """Do the work of `apply`, with the lock held. Effects left by a crash go first."""
        stored, revision = await self.store.read(default.id)
        if stored is None and default.changed_at != NEVER:  # it was stored once, and is gone
            await self._drop_from_open(default.id)
            raise Stale("its item was purged")
        if stored is not None and stored.seat != self.seat and not isinstance(input, Reassigned):
            await self._drop_from_open(stored.id)
            raise Stale(f"{stored.seat} has the branch {stored.branch} now")
        if stored is not None and stored.effects:
            await self.check_fence()
            stored, revision = await self._carry_out_effects(stored, revision)
        old = stored or default
        if input is None or (new := rules.step(old, input)) == stored:
            return old
        new = timestamped(new, self.host.clock.now())
        revision = await self._write(stored, new, revision)
        if new.effects:
            new, _ = await self._carry_out_effects(new, revision)
        if new.state == "approved":
            self.changed.set()
        return new

    async def _carry_out_effects(self, landing: Landing, revision: int) -> tuple[Landing, int]:
        """Carry out the effects, then store the landing without them. Return its revision too."""
        for effect in landing.effects:
            await carry_out(self.host, landing, effect, self.fence)
        done = replace(landing, effects=())
        return done, await self._write(landing, done, revision)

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
            self.landings[new.id] = new
        else:
            await self._drop_from_open(new.id)
        return revision

    async def _drop_from_open(self, id: str) -> None:
        await self.check_fence()
        self.landings.pop(id, None)
        await self.store.unlist(self.seat, id)


def is_in_turn(controller: LandingController, landing: Landing) -> bool:
    """Whether a turn is running that may change or claim this branch."""
    turns = controller.host.turns.all_of(landing.seat)
    return any(turn.conversation in landing.conversations for turn in turns)
