"""A step's function runs in its caller's asyncio task, as it would in plain Python."""

import asyncio
import threading
from collections import defaultdict
from contextlib import nullcontext, suppress
from contextvars import ContextVar, copy_context

import anyio
import pytest

from crewlet.turns.contract.step import Steps, run_step
from tests.turns.durable.shop import play

pytestmark = pytest.mark.certifies(4370)

USER = ContextVar("user", default="")


def answer_of(handler):
    answers = []

    async def test(shop):
        answers.append(await shop.far.request("dev", "x", timeout_s=60))

    play(handler, test)
    return answers[0]


def test_a_step_commits_the_session_that_its_handler_has_filled():
    sessions = defaultdict(list)  # by task, as in SQLAlchemy's `async_scoped_session`

    async def commit(key):
        await asyncio.sleep(1)
        return sessions[asyncio.current_task()]

    async def handler(shop, turn):
        sessions[asyncio.current_task()].append("row")
        return await turn.step("commit", commit)

    assert answer_of(handler) == '["row"]'


def test_the_handler_reads_a_context_variable_that_a_step_has_set():
    async def handler(shop, turn):
        await turn.step("log in", lambda key: bool(USER.set("kim")))
        return USER.get()

    assert answer_of(handler) == "kim"


def test_a_step_shields_its_effect_from_the_cancel_scope_of_its_handler():
    async def handler(shop, turn):
        done = []

        async def pay(key):
            with anyio.CancelScope(shield=True):
                await asyncio.sleep(3)
                done.append("paid")

        with anyio.move_on_after(1):
            await turn.step("pay", pay)
        return done

    assert answer_of(handler) == '["paid"]'


@pytest.mark.real
@pytest.mark.quick
@pytest.mark.certifies(3615)
def test_a_step_in_a_thread_obeys_its_own_time_limit_and_outlives_its_callers(tmp_path):
    released = threading.Event()

    async def gives_up(key):
        try:
            async with asyncio.timeout(0):
                await asyncio.to_thread(released.wait, 30)
        except TimeoutError:
            return "gave up"

    async def handler(shop, turn):
        limit = asyncio.timeout(None)
        loop, context = asyncio.get_running_loop(), copy_context()
        ended = asyncio.Event()

        async def goes_on(key):
            loop.call_soon(limit.reschedule, 0, context=context)
            with USER.set("kim"):
                await asyncio.to_thread(released.wait, 30)
            ended.set()

        first = await turn.step("own limit", gives_up)
        with pytest.raises(TimeoutError):
            async with limit:
                await turn.step("caller's limit", goes_on)
        released.set()
        await ended.wait()
        return first

    async def test(shop):
        assert await shop.far.request("dev", "x", id="a", timeout_s=60) == "gave up"
        steps = (await shop.far.status("dev", "a")).steps
        assert {one.name: one.kind for one in steps} == {
            "own limit": "step",
            "caller's limit": "step",
        }
        assert len(shop.turns) == 1

    play(handler, test, "jetstream", tmp_path)


class OneStep(Steps):
    """`end` gets the step's stored value, or the class of its error."""

    def __init__(self):
        super().__init__("dev", {"e": ["t"]})
        self.end = asyncio.get_running_loop().create_future()

    async def finish(self, step, value):
        self.end.set_result(value)
        return value

    async def abort(self, step, error):
        self.end.set_result(type(error))


@pytest.mark.certifies(4372)
@pytest.mark.parametrize("yields_between", [-2, -1, 0, 1, 2, 3, 9])
def test_the_time_limit_of_a_step_in_a_thread_never_cancels_its_handler(yields_between):
    """The handler's limit ends first, or the step's if `yields_between` is negative."""
    released = threading.Event()

    async def handler():
        steps, loop = OneStep(), asyncio.get_running_loop()
        outer, outer_context = asyncio.timeout(None), copy_context()

        def after(yields, limit, context):
            if yields > 0:
                loop.call_soon(after, yields - 1, limit, context)
            else:
                loop.call_soon(limit.reschedule, 0, context=context)

        async def pay(key):
            async with asyncio.timeout(None) as inner:
                limits = [(outer, outer_context), (inner, copy_context())]
                first, second = limits[::-1] if yields_between < 0 else limits
                after(0, *first)
                after(max(yields_between, -1 - yields_between), *second)
                await asyncio.to_thread(released.wait, 30)

        try:
            with pytest.raises(TimeoutError):
                async with outer:
                    await run_step(steps, "pay", pay, None, "")
                    await loop.create_future()
            assert await steps.end in (TimeoutError, asyncio.CancelledError)
            assert yields_between < 2 or steps.end.result() is TimeoutError
            assert not asyncio.current_task().cancelling()
        finally:
            released.set()

    asyncio.run(handler())


@pytest.mark.certifies(4372)
def test_the_task_group_of_a_step_in_a_thread_never_cancels_its_handler():
    released, fails = threading.Event(), asyncio.Event()

    async def beat():
        await fails.wait()
        raise OSError

    async def pay(key):
        async with asyncio.TaskGroup() as group:
            group.create_task(beat())
            await asyncio.to_thread(released.wait, 30)

    async def handler():
        steps = OneStep()
        try:
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0):
                    await run_step(steps, "pay", pay, None, "")
            fails.set()
            assert await steps.end is ExceptionGroup
        finally:
            released.set()

    asyncio.run(handler())


@pytest.mark.certifies(4372)
@pytest.mark.parametrize(("has_scope", "end"), [(True, asyncio.CancelledError), (False, b"true")])
def test_a_step_in_a_thread_leaves_no_cancel_scope_in_its_handler(has_scope, end):
    released = threading.Event()

    async def pay(key):
        with anyio.CancelScope() if has_scope else nullcontext():
            return await asyncio.to_thread(released.wait, 30)

    async def handler():
        steps = OneStep()
        try:
            with pytest.raises(TimeoutError), anyio.fail_after(0):
                await run_step(steps, "pay", pay, None, "")
        finally:
            released.set()
        assert await steps.end == end

    asyncio.run(handler())


def test_a_step_may_await_a_function_of_its_own_that_is_named_to_thread():
    async def to_thread(function):
        return await anyio.to_thread.run_sync(function)

    async def handler():
        return await run_step(OneStep(), "pay", lambda key: to_thread(lambda: "paid"), None, "")

    assert asyncio.run(handler()) == "paid"


@pytest.mark.certifies(4372)
def test_a_step_in_a_thread_goes_on_after_it_has_caught_the_error_of_its_task_group():
    released, fails = threading.Event(), asyncio.Event()

    async def beat():
        await fails.wait()
        raise OSError

    async def pay(key):
        with suppress(OSError):
            async with asyncio.TaskGroup() as group:
                group.create_task(beat())
                await asyncio.to_thread(released.wait, 30)
                pytest.fail("the group did not cancel its block")
        return await asyncio.sleep(0, "paid")

    async def handler():
        steps = OneStep()
        caller = asyncio.create_task(run_step(steps, "pay", pay, None, ""))
        try:
            await asyncio.sleep(0)
            caller.cancel()
            await asyncio.wait([caller])
            fails.set()
            assert await steps.end == b'"paid"'
        finally:
            released.set()

    asyncio.run(handler())
