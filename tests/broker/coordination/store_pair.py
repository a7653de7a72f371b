"""Makes each call on the memory store and on a real server, and compares the answers.

Time passes in memory only at `pass_time`, but always on the server. If a stall lets a brief value
come near its end before that, the calls so far are played again in new buckets.
"""

import asyncio
import time
from dataclasses import dataclass
from typing import Any

from actors.fleet.lease import Fence, Fenced
from crewlet.broker.coordination.store import LEASES, OWNERSHIP, Bucket, Conflict, Entry
from crewlet.broker.memory.store import MemoryBuckets, MemoryStore
from crewlet.events.ids import new_token
from tests.broker.real import eventually

BRIEF_S = 1.0
"""The shortest TTL that the server knows."""

MARGIN_S = 0.1
REPLAYS = 20

WRITES = frozenset({"create", "update", "put", "delete", "delete_if", "record"})


@dataclass(frozen=True)
class Place:
    """Stands for a bucket: in the `shared` log, with a log of its `own`, or with `history`."""

    kind: str
    age_s: float | None = None


@dataclass(frozen=True)
class Revision:
    """Stands for the n-th revision that a store has returned, from 1. The two count differently."""

    number: int


@dataclass(frozen=True)
class Lease:
    """Stands for a fence."""

    is_current: bool


class Side:
    """One store, with buckets and a lease that no other side has used."""

    def __init__(self, store, name: str) -> None:
        self.store = store
        self.revisions = [0]
        self._name = name
        self._fences: list[Fence] = []

    async def start(self) -> None:
        for _ in range(2):
            revision = await self.store.put(LEASES, f"seat.{self._name}", b"")
            self._fences.append(Fence(f"seat:{self._name}", 1, revision))

    def bucket(self, place: Place) -> Bucket:
        name = f"{place.kind}-{self._name}"
        if place.kind == "own":
            return Bucket(f"{name}-{place.age_s or 0:.0f}", place.age_s)
        log = "transcripts" if place.kind == "history" else OWNERSHIP
        return Bucket(name, place.age_s, log, history=place.kind == "history")

    async def answer(self, method: str, arguments: tuple[Any, ...]) -> Any:
        try:
            result = await getattr(self.store, method)(*map(self._given, arguments))
        except (Conflict, Fenced, ValueError) as error:
            return type(error).__name__, sorted(getattr(error, "keys", ()))
        return sorted(result) if method == "names" else self._shown(result)

    def _given(self, argument: Any) -> Any:
        match argument:
            case Place():
                return self.bucket(argument)
            case Revision(number):
                return self.revisions[number]
            case Lease(is_current):
                return self._fences[is_current]
        return argument

    def _shown(self, result: Any) -> Any:
        match result:
            case int():
                if result not in self.revisions:
                    self.revisions.append(result)
                return Revision(self.revisions.index(result))
            case Entry():
                return result.key, result.value, self._shown(result.revision)
            case list():
                return [self._shown(one) for one in result]
        return result


class StorePair:
    """`now_s` is for the memory store's clock."""

    def __init__(self, real_store) -> None:
        self.now_s = 0.0
        self._real_store = real_store
        self._played: list[tuple[str, tuple[Any, ...]]] = []

    async def start(self) -> None:
        name = new_token().lower()[:12]
        self._memory = Side(MemoryStore(MemoryBuckets(), lambda: True), name)
        self._real = Side(self._real_store, name)
        self._brief: set[Place] = set()
        self._safe_until = float("inf")
        await self._memory.start()
        await self._real.start()

    @property
    def revisions(self) -> int:
        return len(self._memory.revisions)

    async def call(self, method: str, *arguments: Any) -> Any:
        """Return the answer of both. Raises AssertionError if they differ."""
        if method != "pass_time" and time.monotonic() > self._safe_until - BRIEF_S / 2:
            await self.call("pass_time")  # else a slow machine collects more than it can replay
        self._played.append((method, arguments))
        todo = self._played[-1:]
        for _ in range(REPLAYS):
            for step in todo:
                in_memory, on_server = await self._answers(*step)
                if time.monotonic() > self._safe_until:
                    break
                assert in_memory == on_server, f"{step}: {in_memory=}, {on_server=}"
            else:
                return in_memory
            await self.start()
            todo = self._played
        raise TimeoutError("the machine is too busy to make the calls within a brief value's life")

    async def _answers(self, method: str, arguments: tuple[Any, ...]) -> tuple[Any, Any]:
        if method == "pass_time":
            await self._pass_time()
            return None, None
        if method in WRITES and arguments[0].age_s == BRIEF_S:
            self._brief.add(arguments[0])
            self._safe_until = min(self._safe_until, time.monotonic() + BRIEF_S - MARGIN_S)
        in_memory = await self._memory.answer(method, arguments)
        return in_memory, await self._real.answer(method, arguments)

    async def _pass_time(self) -> None:
        """A stream removes its values in the order of their ends, so wait for a later one."""
        self.now_s += 2 * BRIEF_S
        store = self._real.store
        buckets = [self._real.bucket(place) for place in self._brief]
        for bucket in buckets:
            await store.put(bucket, "last", b"")
        await asyncio.sleep(BRIEF_S)

        async def are_gone() -> bool:
            return not any([await store.get(bucket, "last") for bucket in buckets])

        await eventually(are_gone, 60.0)
        self._brief.clear()
        self._safe_until = float("inf")
