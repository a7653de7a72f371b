"""Each effect has a task and a context of its own."""

import asyncio
import contextvars
import gc
import inspect
import weakref
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from actors.system import Actor, Address, AsyncioSystemBase, EffectEnded, handles

from .stage import Diary, Do, rest, stage

Work = Callable[[], Coroutine[Any, Any, object]]


class Chain(Actor):
    """Starts each effect when the previous one has ended."""

    def __init__(self, works: list[Work], ends: list[EffectEnded]) -> None:
        super().__init__()
        self.works = works
        self.ends = ends

    def pre_start(self) -> None:
        self.effect(self.works.pop(0)(), "first")

    @handles(EffectEnded)
    def on_ended(self, ended: EffectEnded, sender: Address) -> None:
        self.ends.append(ended)
        if self.works:
            self.effect(self.works.pop(0)(), "next")


class Turns:
    """Counts loop iterations."""

    def __init__(self) -> None:
        self.iterations = 0
        self.over = False

    def count(self) -> None:
        self.iterations += 1
        if not self.over:
            asyncio.get_running_loop().call_soon(self.count)


def played(works: list[Work]) -> list[EffectEnded]:
    ends: list[EffectEnded] = []

    async def play(system: AsyncioSystemBase) -> None:
        system.spawn(Chain, list(works), ends)
        await asyncio.sleep(5)

    stage(play)
    assert len(ends) == len(works)
    return ends


async def my_task() -> object:
    return asyncio.current_task()


async def my_task_after_a_wait() -> object:
    await asyncio.sleep(0)
    return asyncio.current_task()


def test_no_two_effects_share_a_task():
    ends = played([my_task, my_task, my_task_after_a_wait, my_task])
    assert len({end.value for end in ends}) == 4


def test_context_variables_do_not_leak_to_the_next_effect():
    name: contextvars.ContextVar[str] = contextvars.ContextVar("name", default="nobody")

    async def sets() -> object:
        name.set("the first")
        return asyncio.current_task()

    async def reads() -> object:
        return name.get()

    async def waits() -> object:
        await asyncio.sleep(0)
        return name.get()

    _, second, third = played([sets, reads, waits])
    assert second.value == "nobody"
    assert third.value == "nobody"


def test_an_effects_context_variables_survive_its_suspensions():
    name: contextvars.ContextVar[str] = contextvars.ContextVar("name", default="nobody")

    async def keeps() -> object:
        name.set("mine")
        await asyncio.sleep(1)
        return name.get()

    assert [end.value for end in played([my_task, keeps])][1] == "mine"


def test_a_chain_of_effects_lets_the_loop_run_between_them():
    turns = Turns()

    async def counted() -> object:
        return turns.iterations

    async def first() -> object:
        turns.count()
        return await counted()

    async def last() -> object:
        turns.over = True
        return await counted()

    ends = played([first, *[counted] * 20, last])
    assert len({end.value for end in ends}) == len(ends)


def test_an_effect_cancelled_before_it_starts_affects_no_other():
    ran: list[str] = []
    ends: list[object] = []

    async def at_once(name: str) -> str:
        ran.append(name)
        return name

    class Fickle(Actor):
        def pre_start(self) -> None:
            self.effect(at_once("a"), "a")

        @handles(EffectEnded)
        def on_ended(self, ended: EffectEnded, sender: Address) -> None:
            ends.append((ended.tag, type(ended.error)))
            if ended.tag == "a":
                self.effect(at_once("b"), "b")
                self.cancel("b")
            elif ended.tag == "b":
                self.effect(late("c"), "c")

    async def late(name: str) -> str:
        await asyncio.sleep(1)
        return await at_once(name)

    async def play(system: AsyncioSystemBase) -> None:
        system.spawn(Fickle)
        await asyncio.sleep(2)

    stage(play)
    assert ran == ["a", "c"]
    assert ends == [("a", type(None)), ("b", asyncio.CancelledError), ("c", type(None))]


def test_an_effect_cancelled_before_it_starts_reports_its_end():
    diary: list[object] = []
    ran: list[str] = []

    async def work() -> None:
        ran.append("work")

    def begin_and_cancel(actor: Actor) -> None:
        actor.effect(work(), "a")
        actor.cancel("a")

    async def play(system: AsyncioSystemBase) -> None:
        system.tell(system.spawn(Diary, diary), Do(begin_and_cancel))
        await rest()

    stage(play)
    (ended,) = (entry for entry in diary if isinstance(entry, EffectEnded))
    assert isinstance(ended.error, asyncio.CancelledError) and not ran


def test_inspecting_the_task_shows_the_effects_coroutine():
    async def inspects() -> object:
        task = asyncio.current_task()
        assert task is not None
        running = inspect.getcoroutinestate(task.get_coro())  # type: ignore[arg-type]
        await asyncio.sleep(0)
        return running, repr(task)

    _, ended = played([my_task, inspects])
    state, words = ended.value  # type: ignore[misc]
    assert state == inspect.CORO_RUNNING
    assert "inspects" in words


def test_an_effects_exception_is_freed_without_garbage_collection():
    """The traceback forms no reference cycle."""
    left: list[weakref.ref[BaseException]] = []

    class Kept(Exception):
        pass

    async def fails() -> None:
        raise Kept

    class Forgets(Actor):
        def pre_start(self) -> None:
            self.effect(fails(), "a")

        @handles(EffectEnded)
        def on_ended(self, ended: EffectEnded, sender: Address) -> None:
            assert ended.error is not None
            left.append(weakref.ref(ended.error))

    async def play(system: AsyncioSystemBase) -> None:
        gc.disable()
        try:
            system.spawn(Forgets)
            await rest()
            await rest()
            assert left[0]() is None
        finally:
            gc.enable()

    stage(play)


def test_an_interrupt_in_an_effect_ends_the_loop():
    async def interrupted() -> None:
        raise KeyboardInterrupt

    async def play(system: AsyncioSystemBase) -> None:
        system.tell(system.spawn(Diary, []), Do(lambda me: me.effect(interrupted(), "a")))
        await asyncio.sleep(1)

    with pytest.raises(KeyboardInterrupt):
        stage(play)
