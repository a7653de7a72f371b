"""Runs a program as a seat's handler, with the calls that a user would write."""

import asyncio
import json
from collections.abc import Callable, Mapping
from contextlib import asynccontextmanager
from functools import partial

from msgspec.structs import replace

from crewlet import Nak, Suspend
from crewlet.adapters.adapter import Adapter
from crewlet.adapters.run import STEP
from crewlet.agents.conversation.memory.log_state import calls_of
from crewlet.agents.conversation.rows import METADATA
from crewlet.agents.models.reply import Call
from crewlet.errors import SeatBlocked
from crewlet.turn import Parked
from crewlet.turns.contract.step import step_scope
from crewlet.turns.contract.tool import Tool, ToolResult
from tests.explorers.steps import program as p
from tests.explorers.steps.world import World

CALL_S = 0.05
"""A service takes this long before it acts, and again before it replies."""

CHARGE = Tool(
    name="charge",
    description="Charge a card.",
    parameters={"type": "object"},
    writes=True,
    idempotent=True,
    key_argument="key",
)
RELEASE = replace(CHARGE, name="release", approve=True)


class Process:
    """The user's code in one node's process. `point` is called wherever a fault may come."""

    def __init__(self, worlds: Mapping[str, World], point: Callable[[], None]) -> None:
        self.worlds = worlds
        self.is_dead = False
        self.must_fail = False
        self.blocked_until = 0.0
        self._point = point

    def point(self) -> None:
        """A killed process runs no code, but here its tasks live until the node has stopped."""
        if not self.is_dead:
            self._point()
        self.check_alive()

    def check_alive(self) -> None:
        if self.is_dead:
            raise asyncio.CancelledError

    async def travel(self) -> None:
        await asyncio.sleep(CALL_S)
        self.point()

    @asynccontextmanager
    async def admit(self, turn):
        """The node's hook that refuses a turn, as that of a spent budget does."""
        if turn.seat.handle == "dev" and asyncio.get_running_loop().time() < self.blocked_until:
            refusal = SeatBlocked("the budget is spent")
            refusal.retry_after_s = 5
            raise refusal
        yield

    async def turn(self, turn):
        self.point()
        if turn.seat.handle != "dev":
            return await self._as_colleague(turn)
        replies = [event for event in turn.events if event.type == "a2a_message"]
        for event in replies:
            id, call, _ = json.loads(event.metadata["question"])
            await Attempt(self, self.worlds[id], turn).file(call, event)
        if len(replies) == len(turn.events):
            return None
        (id,) = turn.task_ids
        return await Attempt(self, self.worlds[id], turn).run()

    async def _as_colleague(self, turn):
        (event,) = turn.events
        id, call, takes_s = json.loads(event.body)
        self.worlds[id].make(f"question {call}", event.id)
        if takes_s is None:
            return Nak("no such order", retry=False)
        await asyncio.sleep(takes_s)
        self.point()
        return f"answer to {call}"

    async def tools(self, turn):
        return (CHARGE, RELEASE)

    async def call(self, turn, name, arguments):
        await self.travel()
        amount = arguments["amount"]
        world = self.worlds[arguments.get("task") or turn.task_ids[0]]
        number = world.make(f"charge {amount}", arguments["key"])
        await self.travel()
        return ToolResult(f"receipt {amount}/{number}")


class Model(Adapter):
    """An agent whose model knows only its history. It calls again if an outcome is unknown."""

    name = "model"

    def __init__(self, process: Process, call: str, arguments: dict) -> None:
        super().__init__()
        self._process = process
        self._call = call
        self._arguments = arguments

    async def drive(self, run):
        await self._process.travel()
        # The history also has the calls of other steps, and of other tasks in the conversation.
        own = f"{self._arguments['task']} {self._call} "
        results = [
            one.text for one in run.history() if one.role == "tool" and own in one.calls[0].id
        ]
        if self._arguments["amount"] and not any(text.startswith("receipt") for text in results):
            call = Call(f"{own}{len(results)}", CHARGE.name, json.dumps(self._arguments))
            await run.answered("", [call], None)
            await run.call(call)
            run.raise_if_halted()
            await self._process.travel()
        return f"words of {self._call}"

    def ending_of(self, error):
        return None


MOST_CALLS = 20


class Releaser(Adapter):
    """An agent whose call needs approval. It calls again until that is made or refused."""

    name = "releaser"

    def __init__(self, world: World, amount: str) -> None:
        super().__init__()
        self._world = world
        self._amount = amount

    async def drive(self, run):
        own = f"{self._world.id} {self._amount} "
        while True:
            of_step = (it for it in run.session.log.messages if _step_of(it) == step_scope())
            ids = {call.id for it in of_step for call in calls_of(it)}  # the node's own, too
            told = [it.text for it in run.history() if it.role == "tool" and it.calls[0].id in ids]
            if any("unknown" in text for text in told) and not self._world.sent[self._amount]:
                self._world.wrong.append(f"{self._amount} is of unknown outcome before any answer")
            if told and (told[-1].startswith("receipt") or "not approve" in told[-1]):
                return "yes" if told[-1].startswith("receipt") else "no"
            if len(told) >= MOST_CALLS:
                self._world.wrong.append(f"{self._amount} is neither made nor refused: {told[-1]}")
                return "no"
            call = Call(f"{own}{len(told)}", RELEASE.name, json.dumps({"amount": self._amount}))
            await run.answered("", [call], None)
            await run.call(call)
            run.raise_if_halted()

    def ending_of(self, error):
        return None


def _step_of(message) -> str | None:
    return message.get(METADATA, {}).get(STEP)


class NoResult(BaseException):
    """The run has no stored result."""


class Attempt:
    """One call of the handler. Each method returns the lines that it adds to the answer."""

    def __init__(self, process: Process, world: World, turn) -> None:
        self._process = process
        self._world = world
        self._turn = turn
        self._now = asyncio.get_running_loop().time

    async def run(self):
        lines = []
        for one in self._world.program:
            self._process.point()
            if self._process.must_fail:
                self._process.must_fail = False
                raise ConnectionError("the handler's own code has failed")
            if isinstance(one, p.Approval):
                results = await self._release(one)
                if parked := [it for it in results if isinstance(it, Parked)]:
                    return Suspend(parked[0].run_id)
                lines += [f"{name}: {it!r}" for name, it in zip(one.calls, results, strict=True)]
                continue
            if not isinstance(one, p.Run):
                lines += await self._statement(one, "")
                continue
            run_id = f"{self._world.id} {one.name}"
            try:
                result = await self._turn.step(one.name, partial(self._result_of, run_id))
            except NoResult:
                return Suspend(run_id, holds_seat=False)
            self._world.got(one.name, result)
            lines.append(f"{one.name}: {result!r}")
        if not any(isinstance(one, p.Run) for one in self._world.program):
            lines.append(self._turn.text)
        self._world.answers += "Waiting" not in lines  # `gather` may return that as an error
        return json.dumps(lines)

    async def _release(self, one: p.Approval) -> list[object]:
        """Return `yes`, `no` or `Parked` for each call."""

        async def call(name: str, key: str = "") -> object:
            if one.by == "agent":
                return (await Releaser(self._world, name)(self._turn)).answer
            result = await self._turn.call_tool(RELEASE.name, {"amount": name})
            return result if isinstance(result, Parked) else "no" if result.failed else "yes"

        calls = [
            call(name) if one.by == "handler" else self._turn.step(name, partial(call, name))
            for name in one.calls
        ]
        sleeps = [self._turn.sleep(f"by {one.name}", one.sleep_s)] if one.sleep_s else []
        if len(calls + sleeps) == 1:
            return [await calls[0]]
        return (await asyncio.gather(*calls, *sleeps))[: len(calls)]

    def _result_of(self, run_id: str, key: str) -> str:
        for event in self._turn.events:
            if event.metadata.get("run_id") == run_id:
                return event.body
        raise NoResult

    async def file(self, call: str, event) -> None:
        if event.body != f"answer to {call}":
            self._world.wrong.append(f"the question {call} got the reply {event.body!r}")

        async def file(key: str) -> None:
            self._begin(f"file {call}")
            await self._effect(f"filed {call}", key)

        self._world.got(f"file {call}", await self._turn.step(f"file {call}", file, event=event))

    async def _block(self, block: p.Block, suffix: str) -> list[str]:
        return [line for one in block for line in await self._statement(one, suffix)]

    async def _statement(self, one: p.Statement, suffix: str) -> list[str]:
        self._process.check_alive()
        match one:
            case p.Loop():
                return [
                    line
                    for index in range(one.times)
                    for line in await self._block(one.body, f"{suffix}.{index}")
                ]
            case p.Try():
                return await self._try(one, suffix)
            case p.Together():
                return await self._together(one, suffix)
            case p.Race():
                return await self._race(one, suffix)
        name = one.name + suffix
        value = await (self._step if isinstance(one, p.Step) else self._wait)(one, name)
        self._process.check_alive()
        self._world.got(name, value)
        lines = [f"{name}: {value!r}"]
        if isinstance(one, p.Wait):
            lines += await self._block(one.then if value == "yes" else one.otherwise, suffix)
        return lines

    async def _try(self, one: p.Try, suffix: str) -> list[str]:
        caught = {"Declined": p.Declined, "Exception": Exception, "": ()}[one.catches]
        try:
            lines = await self._block(one.body, suffix)
        except Exception as error:
            if not isinstance(_cause(error), caught):
                raise
            lines = [_described(error), *await self._block(one.fallback, suffix)]
        finally:
            final = await self._block(one.final, suffix)
        return lines + final

    async def _together(self, one: p.Together, suffix: str) -> list[str]:
        branches = [self._block(branch, suffix) for branch in one.branches]
        if one.how == "group":
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(branch) for branch in branches]
            results = [task.result() for task in tasks]
        else:
            results = await asyncio.gather(*branches, return_exceptions=one.how == "gather all")
        lines = []
        for result in results:
            lines += [_described(result)] if isinstance(result, BaseException) else result
        return lines

    async def _race(self, one: p.Race, suffix: str) -> list[str]:
        tasks = [asyncio.create_task(self._statement(racer, suffix)) for racer in one.racers]
        done, losers = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        place = max(map(tasks.index, done))  # the last, so that a tie shows
        for loser in losers if one.cancels else ():
            loser.cancel()
        try:
            lines = tasks[place].result()
        except p.Declined as error:
            lines = [_described(error)]
        if one.thinks_s:
            await asyncio.sleep(one.thinks_s)
        return lines + await self._statement(one.then[place], suffix)

    async def _wait(self, one: p.Wait | p.Sleep | p.Consult, name: str) -> object:
        since = self._world.reached.setdefault(name, self._now())
        match one:
            case p.Wait():
                value = await self._turn.wait(name, timeout_s=one.timeout_s)
                least_s = (one.timeout_s or 0) if value is None else 0
            case p.Sleep():
                value, least_s = await self._turn.sleep(name, one.seconds), one.seconds
            case p.Consult():
                questions = {
                    handle: json.dumps([self._world.id, f"{name} {handle}", takes_s])
                    for handle, takes_s in one.colleagues
                }
                value, least_s = (
                    dict(sorted((await self._turn.consult(name, questions)).items())),
                    0,
                )
        if self._now() < since + least_s - 0.001:
            self._world.wrong.append(f"{name} has ended after {self._now() - since:.3f} s")
        return value

    async def _step(self, step: p.Step, name: str) -> object:
        shape, value = p.SHAPES.get(step.shape, (None, None))
        has_left = False

        async def function(key: str) -> object:
            self._begin(name)
            if step.undo and has_left:
                self._world.repeats.append(name)
            results = [
                await self._call(call, f"{name}#{place}", key)
                for place, call in enumerate(step.calls)
            ]
            return value if step.shape else results

        if step.undo and not self._world.cancel_confirmed:
            self._world.called[name].append(self)
        options = {"undo": partial(self._undo, name)} if step.undo else {}
        try:
            return await self._turn.step(name, function, type=shape, **options)
        except p.Declined:
            self._world.running.discard(name)
            raise
        finally:
            has_left = True

    def _begin(self, name: str) -> None:
        self._process.check_alive()
        world = self._world
        if name in world.values:
            world.wrong.append(f"{name} has run again after it had finished")
        # After a crash, no node can know whether an earlier call has reached its function.
        may_have_run = name in world.running or any(it is not self for it in world.called[name])
        if world.cancel_confirmed and not may_have_run:
            world.wrong.append(f"{name} has begun after the cancel")
        if name in world.running or any(
            it._process is not self._process for it in world.called[name]
        ):
            world.interrupted.add(name)
        world.running.add(name)
        world.begins.append(name)

    async def _undo(self, name: str, key: str, value: object) -> None:
        self._process.check_alive()
        world = self._world
        if world.values.get(name, repr(value)) != repr(value):
            world.wrong.append(f"the undo of {name} got {value!r}, not {world.values[name]}")
        if any(key in keys for effect, keys in world.keys.items() if effect != f"undo {name}"):
            world.wrong.append(f"the undo of {name} has the key of another effect")
        if name not in world.undone:
            world.undone.append(name)
        world.begins.append(f"undo {name}")
        await self._effect(f"undo {name}", key)

    async def _effect(self, name: str, key: str) -> None:
        await self._process.travel()
        self._world.make(name, key)
        await self._process.travel()

    async def _call(self, one: p.Call, call: str, key: str) -> str:
        world = self._world
        match one:
            case p.Effect() if world.declined[call] < one.fails:
                await self._process.travel()
                world.declined[call] += 1
                raise p.Declined(call, code=402)
            case p.Effect():
                await self._effect(call, key)
            case p.Charge():
                arguments = {"task": world.id, "amount": one.amount}
                return (await self._turn.call_tool(CHARGE.name, arguments)).text
            case p.Ask():
                await self._turn.ask("ops", json.dumps([world.id, call, one.takes_s]))
            case p.Agent():
                model = Model(self._process, call, {"task": world.id, "amount": one.amount})
                return (await model(self._turn)).answer
        return "ok"


def _cause(error: BaseException) -> BaseException:
    return _cause(error.exceptions[0]) if isinstance(error, BaseExceptionGroup) else error


def _described(error: BaseException) -> str:
    cause = _cause(error)
    return f"{cause} with {cause.code}" if isinstance(cause, p.Declined) else type(cause).__name__
