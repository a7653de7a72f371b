"""Fleets of real stores in memory, joined by the real wire format but without a broker."""

import asyncio
import random
from collections.abc import Sequence

import msgspec

from actors.system import LoopClock
from crewlet.broker.ask_node import NoReply
from crewlet.events import Event, Trace, types
from crewlet.events.phases import Round, Spend
from crewlet.storage.event_store.rows import micros, moment
from crewlet.storage.event_store.store import EventStore
from crewlet.storage.history.coverage import Member
from crewlet.storage.history.local import LocalHistory
from crewlet.storage.history.reader import FleetHistory
from crewlet.storage.history.scatter import Scatter

SECOND = 1_000_000
SEATS = ("dev", "ops")


class Fleet:
    """`n0` asks. `scripted` replaces a node's reply; None makes the node silent."""

    def __init__(self, size: int, rooms: Sequence[int] = ()) -> None:
        self.clock = LoopClock(asyncio.get_running_loop())
        self.now = micros(self.clock.now())
        self.stores = {f"n{n}": EventStore(None, self.clock) for n in range(size)}
        self.locals = {
            id: LocalHistory(store, self.clock.monotonic, *rooms[n : n + 1])
            for n, (id, store) in enumerate(self.stores.items())
        }
        self.members = [Member(id) for id in self.stores]
        self.scripted: dict[str, bytes | None] = {}
        self.largest_reply = 0
        self.history = FleetHistory(self._begin, self.clock.monotonic)

    def _begin(self) -> Scatter:
        return Scatter("n0", self.locals["n0"], self._send, self.clock, self.members)

    async def _send(self, node: str, body: bytes, within_s: float) -> bytes:
        if node not in self.scripted:
            reply = await self.locals[node].serve(body) if node in self.locals else b""
            self.largest_reply = max(self.largest_reply, len(reply))
            if not reply:
                raise NoReply("nobody_listens", "it is not running")
            return reply
        if (reply := self.scripted[node]) is None:
            await asyncio.sleep(within_s)
            raise NoReply("timed_out", "no answer")
        return reply

    def event(self, id: str, ago_s: float, type: str = types.SEAT_PAUSED, **body: object) -> Event:
        at = moment(self.now - int(ago_s * SECOND))
        return Event.new(type, id=id, at=at, trace=Trace("a" * 32, "b" * 16), body=body)

    def add(self, node: str, *events: Event) -> None:
        for event in events:
            self.stores[node].add(event.stamped("origin"))


def random_events(fleet: Fleet, rng: random.Random, count: int) -> list[Event]:
    """Events with many equal times."""
    kinds = (types.SEAT_PAUSED, types.SEAT_RESUMED, types.TASK_ASSIGNED)
    return [
        fleet.event(
            f"{rng.randrange(1000)}-{n}",
            rng.randrange(12) * 7,
            rng.choice(kinds),
            agent_role=rng.choice(SEATS),
            failed=rng.random() < 0.3,
        )
        for n in range(count)
    ]


def random_attempts(fleet: Fleet, rng: random.Random, turns: int) -> list[list[Event]]:
    """Start, phase and end of each attempt. A turn may be resumed, and may not have ended."""
    attempts = []
    for n in range(turns):
        ago = rng.randrange(30, 36) * 10
        turn = {"turn_id": f"t{n}", "agent_role": rng.choice(SEATS)}
        about = {**turn, "conversation_key": rng.choice(("", "a", "b", "c", "d"))}
        for part in range(rng.choice((1, 1, 2, 3))):
            one = Round(model=rng.choice("xy"), input_tokens=rng.randrange(1, 99), cost_usd=0.1)
            spent = {"rounds": msgspec.to_builtins([one]), "spend": Spend.of([one]), **turn}
            failed, id = rng.random() < 0.3, f"{rng.randrange(1000)}-{n}-{part}"
            end = {"outcome": "nak" if failed else "ack", "failed": failed, **about}
            events = [
                fleet.event(f"s{id}", ago, types.AGENT_TURN_STARTED, resumed=part > 0, **about),
                fleet.event(f"p{id}", ago - 1, types.AGENT_PHASE_COMPLETED, **spent),
                fleet.event(f"e{id}", ago - 2, types.AGENT_TURN_COMPLETED, **end),
            ]
            attempts.append(events[: rng.choice((2, 3, 3, 3))])
            ago -= rng.randrange(1, 4) * 10
    return attempts


async def walk(read, args) -> list:
    """Return the rows of all pages, each of which must be complete."""
    rows = []
    for _ in range(200):
        page = await read(args)
        assert page.coverage.complete, page.coverage
        assert len(page.rows) <= args.limit
        rows += page.rows
        if not page.cursor:
            return rows
        args = msgspec.structs.replace(args, cursor=page.cursor)
    raise AssertionError("the walk does not end")
