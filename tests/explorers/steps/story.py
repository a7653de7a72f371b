"""Two nodes in virtual time, the tasks of one program, and all that can happen to them."""

import asyncio
import itertools
import json
import random
from collections import Counter
from contextlib import ExitStack, closing, suppress
from functools import partial

from msgspec import Struct

from actors.ports import BrokerError
from actors.system import LoopClock
from actors.system.virtual import VirtualLoop
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.errors import CrewletError, NodeRefused
from crewlet.events.ids import named_id
from crewlet.features.approvals.answers import decide
from crewlet.framework.feature import Parts
from crewlet.testing.offline import node_of
from crewlet.testing.simulated.quiet import quiet
from crewlet.turns.hooks import TurnHooks
from crewlet.turns.runs.request import Verdict
from tests.explorers.steps import program as p
from tests.explorers.steps.draws import DAY_S
from tests.explorers.steps.handler import Process
from tests.explorers.steps.oracle import Result, judge
from tests.explorers.steps.world import Sent, World

COMPANY = """
name: Shop
retry: {first_s: 0.5, most_s: 1}
approvals: {expire_s: 2000000}
roles:
  - {name: dev, max_concurrent: 2}
  - {name: ops, max_concurrent: 8}
  - {name: qa, max_concurrent: 8}
"""

WRITE_S = 0.002
QUIET_S = 3.0
"""An act does not wait for its point if nothing has happened for this long."""

FAULTS = frozenset({"crash", "hand_off", "outage"})

WRITES = {
    "store": ("create", "update", "put", "delete", "delete_if", "record"),
    "seat_log": ("remove", "save_attempts", "dead_letter"),
}


class Act(Struct, frozen=True, repr_omit_defaults=True):
    """Something that happens, at the `at`-th next point: a write, or a call of the handler.

    `what` is a method of Story. `task` is an index that wraps around.
    """

    what: str
    at: int = 0
    task: int = 0
    name: str = ""
    value: str = ""
    seconds: float = 0


class Member:
    """A node, with its client of the broker and the user's code in its process."""

    def __init__(self, story: Story, id: str) -> None:
        self.client = story.broker.client(id)
        self.process = Process(story.worlds, partial(story.point, self))
        self._point = partial(story.point, self)
        for part, names in WRITES.items():
            for name in names:
                self._slow_down(getattr(self.client, part), name)
        self._slow_down(self.client, "publish")
        clock = LoopClock(story.loop)
        parts = Parts(tools=(self.process,), hooks=TurnHooks(enter=(self.process.admit,)))
        self.node = node_of(parse_company(COMPANY), None, self.client, clock, parts)
        self.node._turn = self.process.turn

    def _slow_down(self, part: object, name: str) -> None:
        write = getattr(part, name)

        async def slowly(target, *args, **options):
            is_routine = getattr(target, "name", "") in ("leases", "status") or (
                isinstance(target, str) and ".events." in target
            )
            if is_routine:
                return await write(target, *args, **options)
            await asyncio.sleep(WRITE_S)
            self._point()
            result = await write(target, *args, **options)
            self._point()
            await asyncio.sleep(WRITE_S)
            return result

        setattr(part, name, slowly)


class Story:
    """Call `play` with each act, then `judge`, and in any case `close`."""

    def __init__(self, program: p.Block, tasks: int = 1, conversation: str = "") -> None:
        self.setup = (program, tasks, conversation)
        self.acts: list[Act] = []
        self.tally = Counter[str]()
        self.worlds = {f"t{n}": World(f"t{n}", program) for n in range(1, tasks + 1)}
        self.names = dict(p.statements(program))
        self.loop = VirtualLoop(0)
        self.broker = MemoryBroker(now=LoopClock(self.loop).now)
        self._members: list[Member] = []
        self._ids = (f"n{number}" for number in itertools.count(1))
        self._tasks: list[asyncio.Task] = []
        self._calls: list[asyncio.Task] = []
        self._points = 0
        self._armed: tuple[int, Act, asyncio.Future] | None = None
        self._stack = ExitStack()
        self._stack.enter_context(quiet())
        self._stack.callback(random.setstate, random.getstate())
        random.seed(0)
        self.loop.run_until_complete(self._begin(conversation))

    async def _begin(self, conversation: str) -> None:
        await self._fill()
        await asyncio.sleep(3)
        for world in self.worlds.values():
            await self._node.send("dev", world.text, id=world.id, conversation=conversation)

    async def _fill(self) -> None:
        while len(self._members) < 2:
            member = Member(self, next(self._ids))
            await member.node.start()
            self._members.append(member)

    @property
    def _node(self):
        return self._members[len(self.acts) % len(self._members)].node

    @property
    def _owner(self) -> Member:
        owners = (
            one for one in self._members if one.node.fleet.owner_of("dev") == one.node.node_id
        )
        return next(owners, self._members[0])

    # -- acts -----------------------------------------------------------------------------

    def play(self, act: Act) -> None:
        self.acts.append(act)
        self.tally[act.what] += 1
        self.loop.run_until_complete(self._play(act))

    def point(self, member: Member) -> None:
        self._points += 1
        if self._armed and self._points >= self._armed[0] and member in self._members:
            _, act, reached = self._armed
            self._armed = None
            self.tally[f"{act.what} at a point"] += 1
            if act.what == "crash":  # at once, so that it comes between two lines of the node
                self._kill(member)
            reached.set_result(None)

    async def _play(self, act: Act) -> None:
        reached = self.loop.create_future()
        self._armed = (self._points + act.at, act, reached) if act.at else None
        seen = -1
        while self._armed and seen < self._points:
            seen = self._points
            await asyncio.wait([reached], timeout=QUIET_S)
        self._armed = None
        if act.what == "crash" and not reached.done():
            self._kill(self._owner)
        world = list(self.worlds.values())[act.task % len(self.worlds)]
        if act.what in ("signal", "cancel", "retry", "decide"):
            # The next act may come during this call, and may kill its node.
            self._calls.append(self.loop.create_task(self._call(act, world)))
            await asyncio.sleep(0)
        else:
            await getattr(self, act.what)(act)

    def _kill(self, member: Member) -> None:
        self._members.remove(member)
        member.process.is_dead = True
        member.client.crash()
        member.node.failed = True
        self._tasks.append(self.loop.create_task(member.node.stop()))

    async def crash(self, act: Act) -> None:
        await self._fill()
        await self._until_owned()

    async def _until_owned(self) -> None:
        """Wait for the takeover, but not for the turn that follows it."""
        before = self._points
        for _ in range(300):
            owner = self._members[0].node.fleet.owner_of("dev")
            if self._points > before and any(one.node.node_id == owner for one in self._members):
                return
            await asyncio.sleep(0.1)

    async def hand_off(self, act: Act) -> None:
        """Drain the seat's node. Its turns have `seconds` to end."""
        member = self._owner
        self._members.remove(member)

        async def leave() -> None:
            await member.node.drain(act.seconds)
            await member.node.stop()
            member.process.is_dead = True

        self._tasks.append(self.loop.create_task(leave()))
        await self._fill()

    async def outage(self, act: Act) -> None:
        self.broker.down = True
        await asyncio.sleep(act.seconds)
        self.broker.down = False

    async def fail(self, act: Act) -> None:
        """Let the handler raise between two statements, as a bug or a lost database does."""
        self._owner.process.must_fail = True

    async def block(self, act: Act) -> None:
        """The nodes that run now begin no turn of `dev` for `seconds`."""
        for member in self._members:
            member.process.blocked_until = self.loop.time() + act.seconds

    async def pass_time(self, act: Act) -> None:
        await asyncio.sleep(act.seconds)

    async def switch_off(self, act: Act) -> None:
        """No node runs for `seconds`. Virtual days cost too much with running nodes."""
        await self._settle()
        while self._members:
            member = self._members.pop()
            await member.node.stop()
            member.process.is_dead = True
        await asyncio.sleep(act.seconds)
        await self._fill()

    async def _call(self, act: Act, world: World) -> None:
        node = self._node
        with suppress(CrewletError, BrokerError, TimeoutError):
            async with asyncio.timeout(60):
                await getattr(self, act.what)(node, world, act)

    async def signal(self, node, world: World, act: Act) -> None:
        earlier = world.sent[act.name]
        sent = Sent(act.value)
        if isinstance(self.names[act.name], p.Run):
            earlier.append(sent)
            await node.runs.completed("dev", f"{world.id} {act.name}", act.value)
            sent.counts = True
            return
        earlier.insert(0, sent)  # of two calls at once, either may be the first
        try:
            sent.counts = not (await node.signal("dev", world.id, act.name, act.value)).note
        except NodeRefused:
            if any(one.node is node for one in self._members) and not self.broker.down:
                sent.counts = False
        finally:
            earlier.sort(key=lambda one: bool(one.counts))

    async def cancel(self, node, world: World, act: Act) -> None:
        world.cancel_sent = True
        status = await node.cancel("dev", world.id)
        if not status.note:
            world.cancel_confirmed = True
            world.ended_by_cancel |= status.outcome == "stopped"

    async def decide(self, node, world: World, act: Act) -> None:
        """A person says yes or no to each request of the task."""
        for run in await node.runs.all("dev"):
            if run.request and not run.over and named_id("dev", world.id) in run.origin.triggers:
                sent = Sent(act.value)
                world.sent[json.loads(run.request.arguments)["amount"]].append(sent)
                verdict = Verdict(answer=act.value, at=LoopClock(self.loop).now(), by="ada")
                await decide(node.runs, run, verdict)
                sent.counts = True

    async def retry(self, node, world: World, act: Act) -> None:
        await node.retry("dev", world.id)

    # -- the end --------------------------------------------------------------------------

    async def _settle(self, quiet_s: float = 30) -> None:
        """Wait until the nodes have done all that they can do now."""
        await asyncio.gather(*self._calls)
        for _ in range(40):
            seen = self._points
            await asyncio.sleep(quiet_s)
            if seen == self._points:
                return

    def judge(self) -> None:
        """Give each task all that it may wait for, and raise if its end is not a plain run's."""
        if wrong := self.loop.run_until_complete(self._judge()):
            lines = "\n".join(wrong)
            raise AssertionError(f"{lines}\nTo repeat:\n    check{(*self.setup, self.acts)}")

    async def _judge(self) -> list[str]:
        for member in self._members:
            member.process.must_fail = False
        await self._settle()
        for world, (name, one) in itertools.product(self.worlds.values(), self.names.items()):
            lasts = type(one) is p.Run or (isinstance(one, p.Wait) and one.timeout_s is None)
            if lasts and not any(sent.counts for sent in world.sent[name]):
                await self._call(Act("signal", name=name, value="at last"), world)
                await asyncio.sleep(0.1)
        results: dict[str, Result | None] = {}
        for _ in range(len(self.names) + 2 + sum(act.what == "block" for act in self.acts)):
            await self._settle()
            for one, world in itertools.product(self.names.values(), self.worlds.values()):
                for _ in one.calls if isinstance(one, p.Approval) else ():
                    await self._call(Act("decide", value="yes"), world)
                    await self._settle()
            for id in self.worlds:
                results[id] = results.get(id) or await self._result_of(id)
            if all(results.values()):
                break
            await self.switch_off(Act("switch_off", seconds=self._longest_wait_s()))
        wrong = []
        for id, result in results.items():
            self.tally[f"tasks {result.end if result else 'stuck'}"] += 1
            self.tally["effects"] += self.worlds[id].effects.total()
            self.tally["undos"] += len(self.worlds[id].undone)
            if result is None:
                wrong.append(f"{id} does not end: {await self._node.status('dev', id)}")
            else:
                wrong += [f"{id}: {line}" for line in judge(self.worlds[id], result)]
            if self.worlds[id].answers > 1 and FAULTS.isdisjoint(act.what for act in self.acts):
                wrong.append(f"{id} has come to its end twice, without a fault")
        return wrong

    def _longest_wait_s(self) -> float:
        if any(member.process.blocked_until for member in self._members):
            return 600  # a held turn may still open a request, which would expire unanswered
        fields = itertools.product(self.names.values(), ("seconds", "timeout_s", "sleep_s"))
        times = [getattr(one, field, 0) for one, field in fields]
        return max([600, *filter(None, times)]) if any(t and t > DAY_S for t in times) else 600

    async def _result_of(self, id: str) -> Result | None:
        status = await self._node.status("dev", id)
        if status.state == "done":
            return Result("done", status.answer or "")
        if status.state == "failed":
            return Result("cancelled" if status.outcome == "stopped" else "failed", status.reason)
        return None

    def close(self) -> None:
        async def end() -> None:
            self.broker.down = False
            for member in list(self._members):
                self._kill(member)
            await asyncio.wait(self._tasks, timeout=120)
            while others := asyncio.all_tasks() - {asyncio.current_task()}:
                for task in others:
                    task.cancel()
                await asyncio.gather(*others, return_exceptions=True)

        with self._stack:
            self.loop.run_until_complete(end())
            self.loop.run_until_complete(self.loop.shutdown_asyncgens())
            self.loop.close()


def check(program: p.Block, tasks: int = 1, conversation: str = "", acts=()) -> Counter[str]:
    """Play a story, and raise AssertionError if the oracle finds a fault. Return its tally."""
    with closing(Story(program, tasks, conversation)) as story:
        for act in acts:
            story.play(act)
        story.judge()
    return story.tally
