"""A node dies before and after each write of a long run, and another node takes over."""

import asyncio
from collections import Counter
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from actors.system import LoopClock, run_virtual
from crewlet import topics
from crewlet.broker.coordination.store import LEDGER, RUNS
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.memory.client import MemoryClient
from crewlet.company import NodeIdentity, NodeSettings, parse_company
from crewlet.events import Event, Trace, decode, types
from crewlet.events.bodies import TaskAssigned
from crewlet.node import Node
from crewlet.queue import Publisher
from crewlet.turns.ledger.store import Ledger
from crewlet.turns.runs.runs import Runs
from crewlet.turns.runs.state_machine import Run, RunState
from tests.node.operated import COMPANY
from tests.node.suspended import CHAT, Worker

pytestmark = pytest.mark.slow

WATCHED = {RUNS.name, LEDGER.name}
SOON_S = 120.0
"""Longer than a takeover: a lease lasts 20 s."""


class Dying:
    """Crashes a client at its n-th operation on runs, the ledger or dev's messages.

    It crashes before the operation, or after it but before the caller sees the result."""

    def __init__(self, client: MemoryClient, nth: int, *, after: bool) -> None:
        self.acts: list[str] = []
        self.dead = False
        self._client = client
        self._nth = nth
        self._after = after
        for verb in ("create", "update", "delete", "record"):
            self._watch(client.store, verb, lambda bucket: bucket.name in WATCHED)
        self._watch(client, "publish", lambda topic: topics.handle_of(topic) == "dev")
        self._watch(client, "settle", lambda verdicts: True)

    def _watch(self, of: Any, verb: str, watched: Callable[[Any], bool]) -> None:
        call = getattr(of, verb)

        async def act(first: Any, *rest: Any, **named: Any) -> Any:
            if self.dead or not watched(first):
                return await call(first, *rest, **named)
            self.acts.append(verb)
            if len(self.acts) < self._nth:
                return await call(first, *rest, **named)
            self.dead = True
            if self._after:
                await call(first, *rest, **named)
            self._client.crash()
            return await asyncio.Event().wait()

        setattr(of, verb, act)


class NoHolds:
    async def hold(self, handle: str, name: str) -> bool:
        return False

    async def lift(self, handle: str, name: str) -> bool:
        return False


class Outside:
    """A client outside the fleet that sends messages to dev and reports on its runs."""

    def __init__(self, client: MemoryClient, worker: Worker) -> None:
        clock = LoopClock(asyncio.get_running_loop())
        self.client = client
        self.clock = clock
        self.worker = worker
        self.queue = Publisher(client, node_id="outside", clock=clock)
        self.ledger = Ledger(client.store)
        self.runs = Runs(client.store, self.queue, self.ledger, NoHolds(), clock, "outside")
        self.sent: list[str] = []

    async def say(self, text: str) -> None:
        event = Event.new(
            types.TASK_ASSIGNED,
            at=self.clock.now(),
            trace=Trace.root(),
            payload={"partition_key": CHAT, "conversation_identity": CHAT},
            body=TaskAssigned(handle="dev", text=text, sender="ann"),
        )
        self.sent.append(event.id)
        await self.queue.publish(topics.inbox("dev"), event)

    async def wait_for_run(self, is_so: Callable[[Run], bool]) -> None:
        async with asyncio.timeout(SOON_S):
            while not any(map(is_so, await self.runs.all("dev"))):
                await asyncio.sleep(0.5)

    @property
    def begun(self) -> Counter[str]:
        """The texts of all turns that started, whatever their outcome."""
        return Counter(text for texts in self.worker.texts for text in texts)

    async def texts(self, outcome: str) -> Counter[str]:
        """Return the texts of the triggers of turns with this outcome."""
        bodies = {one.id: one.body for turn in self.worker.turns for one in turn.events}
        found = await self.client.recent(topics.event(types.AGENT_TURN_COMPLETED), 999)
        ended = [decode(body) for _, body in found]
        return Counter(
            bodies[id]
            for event in ended
            if event.value("outcome", str, "") == outcome
            for id in event.value("triggers", list, [])
        )


Script = Callable[[Outside], Coroutine[Any, Any, None]]


def node_of(client: MemoryClient, worker: Worker) -> Node:
    return Node(
        parse_company(COMPANY),
        turn=worker,
        settings=NodeSettings(node=NodeIdentity(id=client.node_id)),
        broker=client,
        clock=LoopClock(asyncio.get_running_loop()),
        web=False,
        admin=False,
    )


async def successor(
    broker: MemoryBroker, dying: Dying, worker: Worker, over: asyncio.Event
) -> bool:
    """Start a second node if the first one dies. Return whether it died."""
    while not dying.dead:
        if over.is_set():
            return False
        await asyncio.sleep(1)
    async with node_of(broker.client("n2"), worker):
        await over.wait()
    return True


def played(script: Script, check: Script, nth: int, *, after: bool) -> bool:
    """Run `script` and `check`. Return whether the first node died at its n-th operation."""

    async def main() -> bool:
        broker, worker, over = MemoryBroker(), Worker(), asyncio.Event()
        client, outside = broker.client("n1"), broker.client("outside")
        await outside.start()
        first = node_of(client, worker)
        await first.start()
        dying = Dying(client, nth, after=after)
        follower = asyncio.create_task(successor(broker, dying, worker, over))
        person = Outside(outside, worker)
        try:
            await script(person)
            await asyncio.sleep(300)
            await check(person)
        except BaseException as error:
            error.add_note(f"died at act {nth} of {dying.acts}, after={after}")
            raise
        finally:
            over.set()
            died = await follower
            first.failed = first.failed or died
            await first.stop()
        return died

    return run_virtual(main)


def at_every_act(script: Script, check: Script) -> int:
    """Crash at every operation in turn, and return their number."""
    for after in (False, True):
        nth = 1
        while played(script, check, nth, after=after):
            nth += 1
    return nth - 1


async def everything_is_worked(outside: Outside) -> None:
    states = {state.mailbox: state for state in await outside.client.list(topics.AGENT)}
    for mailbox in (topics.inbox_of("dev"), topics.control_of("dev")):
        assert (states[mailbox].waiting, states[mailbox].in_flight) == (0, 0), mailbox
    assert await outside.client.dead_letters(10) == []
    assert set(await outside.ledger.worked("dev", outside.sent)) == set(outside.sent)
    (run,) = await outside.runs.all("dev")
    assert run.told and not run.holds and run.state is RunState.COMPLETED


async def worked_once(outside: Outside, *texts: str) -> None:
    """Check that turns ran for exactly these texts and for the suspending one.

    A turn that died with its node ran again. One whose node died just after it left no event."""
    assert set(outside.begun) == {"suspend r1", *texts}
    assert max(outside.begun.values()) <= 2
    assert await outside.texts("suspend") <= Counter(["suspend r1"])
    assert await outside.texts("ack") <= Counter(texts)


@pytest.mark.certifies(137, 144, 166)
def test_a_run_with_a_question_survives_a_crash_at_every_step() -> None:
    async def script(outside: Outside) -> None:
        await outside.say("suspend r1")
        await outside.wait_for_run(lambda run: run.state is RunState.RUNNING)
        await outside.runs.asks("dev", "r1", "Which branch?")
        await outside.wait_for_run(lambda run: run.state is RunState.ASKING)
        await outside.say("main, please")
        await outside.wait_for_run(lambda run: run.state is RunState.RESUMING)
        await outside.runs.take("dev", "r1")
        await outside.say("more work")
        await outside.runs.completed("dev", "r1", "all green")
        await outside.wait_for_run(lambda run: run.told)

    async def check(outside: Outside) -> None:
        await everything_is_worked(outside)
        await worked_once(outside, "more work", "all green")

    assert at_every_act(script, check) >= 10


@pytest.mark.certifies(143, 144)
def test_an_untaken_answer_is_redelivered_once_after_a_crash() -> None:
    async def script(outside: Outside) -> None:
        await outside.say("suspend r1")
        await outside.wait_for_run(lambda run: run.state is RunState.RUNNING)
        await outside.runs.asks("dev", "r1", "Which branch?")
        await outside.wait_for_run(lambda run: run.state is RunState.ASKING)
        await outside.say("main, please")
        await outside.wait_for_run(lambda run: run.state is RunState.RESUMING)
        await outside.runs.completed("dev", "r1", "all green")
        await outside.wait_for_run(lambda run: run.told)

    async def check(outside: Outside) -> None:
        await everything_is_worked(outside)
        await worked_once(outside, "main, please", "all green")

    assert at_every_act(script, check) > 10


@pytest.mark.certifies(137)
def test_a_stored_run_is_not_started_again_after_a_crash() -> None:
    """The next owner finds the run's row and treats its trigger as completed."""
    begun: Counter[str] = Counter()

    async def script(outside: Outside) -> None:
        await outside.say("suspend r1")
        await outside.wait_for_run(lambda run: run.state is RunState.RUNNING)
        await asyncio.sleep(SOON_S)
        await outside.runs.completed("dev", "r1", "all green")
        await outside.wait_for_run(lambda run: run.told)

    async def check(outside: Outside) -> None:
        await everything_is_worked(outside)
        begun.clear()
        begun.update(outside.begun)

    assert played(script, check, 1, after=False), "before the row"
    assert begun == {"suspend r1": 2, "all green": 1}
    assert played(script, check, 1, after=True), "only the row is written"
    assert begun == {"suspend r1": 1, "all green": 1}
    assert played(script, check, 2, after=False), "the completion is not recorded"
    assert begun == {"suspend r1": 1, "all green": 1}
    assert played(script, check, 2, after=True), "recorded, but not settled"
    assert begun == {"suspend r1": 1, "all green": 1}
