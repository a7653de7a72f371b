"""Steps and waits that race in `asyncio.wait`, and whose losers are never cancelled."""

import asyncio
import gc
from datetime import timedelta

import pytest

from actors.system import LoopClock
from crewlet import Nak
from crewlet.turns.durable.subtasks import is_any_at_work
from tests.guards.virtual import virtual
from tests.turns.durable.shop import play

pytestmark = pytest.mark.certifies(4385)


async def first_of(**racers):
    """Return the winner's name. Of two that have ended, the one that is given first wins."""
    tasks = {name: asyncio.ensure_future(racer) for name, racer in racers.items()}
    done, _ = await asyncio.wait(tasks.values(), return_when=asyncio.FIRST_COMPLETED)
    return next(name for name, task in tasks.items() if task in done)


@pytest.mark.parametrize("restarts", [True, False])
@pytest.mark.parametrize("loser", ["signal", "sleep", "step"])
def test_the_loser_of_a_race_does_not_win_it_in_a_later_attempt(loser, restarts):
    async def handler(shop, turn):
        racers = {
            "signal": lambda: turn.wait("yes"),
            "sleep": lambda: turn.sleep("yes", 20),
            "step": lambda: turn.step("yes", lambda key: asyncio.sleep(20)),
        }
        winner = await first_of(yes=racers[loser](), no=turn.wait("no"))
        await turn.step(f"do {winner}", shop.effect(winner))
        await turn.wait("end")
        return winner

    async def test(shop):
        await shop.far.send("dev", "x", id="a", delay_s=1)
        await shop.far.signal("dev", "a", "no", True)
        await shop.waits("a", "end")
        await shop.far.signal("dev", "a", "yes", True)
        await asyncio.sleep(30)
        if restarts:
            await shop.restart()
        await shop.far.signal("dev", "a", "end", True)
        assert (await shop.far.answer("dev", "a"), shop.calls) == ("no", {"no": 1})

    play(handler, test)


def test_a_step_stays_the_winner_although_the_signal_was_stored_while_it_ran():
    async def handler(shop, turn):
        async def check(key):
            await shop.far.signal("dev", "a", "yes", True)
            await asyncio.sleep(1)

        winner = await first_of(yes=turn.wait("yes"), no=turn.step("no", check))
        await turn.step(f"do {winner}", shop.effect(winner), undo=shop.undo(winner))
        await turn.sleep("later", 10)
        await turn.wait("end")

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        await shop.waits("a", "end")
        await shop.restart()
        await shop.far.cancel("dev", "a")
        assert (await shop.reaches("a", "failed")).reason == "cancelled"
        assert shop.calls == {"no": 1, "un-no": 1}

    play(handler, test)


@pytest.mark.parametrize(("signal_s", "winner"), [(10, "signal"), (100, "sleep")])
def test_of_waits_that_have_ended_while_the_seat_was_paused_the_earlier_wins(signal_s, winner):
    async def handler(shop, turn):
        racers = {"signal": turn.wait("signal"), "sleep": turn.sleep("sleep", 60)}
        return await first_of(**dict(sorted(racers.items(), key=lambda one: one[0] == winner)))

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        await shop.waits("a")
        await shop.far.pauses.pause("dev", "ada")
        await asyncio.sleep(signal_s)
        await shop.far.signal("dev", "a", "signal", True)
        await shop.restart(after_s=200)
        await shop.far.pauses.resume("dev", "ada")
        assert await shop.far.answer("dev", "a") == winner

    play(handler, test)


def test_a_loop_gets_its_waits_in_the_same_order_in_each_attempt():
    async def handler(shop, turn):
        waits = {name: asyncio.create_task(turn.wait(name)) for name in "abc"}
        order = ""
        while waits:
            order += await first_of(**waits)
            del waits[order[-1]]
            await turn.step(f"do {order}", shop.effect(order))
        return order

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        for name in "cba":
            await shop.restart()
            await shop.far.signal("dev", "a", name, True)
            await asyncio.sleep(5)
        assert await shop.far.answer("dev", "a") == "cba"
        assert shop.calls == {"c": 1, "cb": 1, "cba": 1}

    play(handler, test)


def test_a_wait_ends_although_changed_code_lacks_the_step_that_came_before_its_end():
    async def handler(shop, turn):
        manager = asyncio.create_task(turn.wait("manager"))
        await asyncio.sleep(1)
        if len(shop.turns) == 1:
            await turn.step("remind", shop.effect("remind"))
        return await manager

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        await shop.waits("a")
        await shop.far.signal("dev", "a", "manager", "yes")
        assert await shop.far.answer("dev", "a") == "yes"

    play(handler, test)


@pytest.mark.parametrize("loser", ["finishes later", "is interrupted"])
@pytest.mark.parametrize("winner", ["returns", "raises"])
def test_a_step_that_has_lost_to_a_value_or_an_error_stays_the_loser(winner, loser):
    async def handler(shop, turn):
        async def slow(key):
            if len(shop.turns) == 1:
                await asyncio.sleep(5 if loser == "finishes later" else 1000)

        fast = asyncio.create_task(turn.step("fast", lambda key: 1 / (winner == "returns")))
        first = await first_of(slow=turn.step("slow", slow), fast=fast)
        if first == "fast":
            fast.exception()
        await turn.step(f"do {first}", shop.effect(first))
        await turn.wait("end")

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        await asyncio.sleep(10)
        await shop.far.drain(1)
        await shop.restart()
        await shop.far.signal("dev", "a", "end", True)
        await shop.reaches("a", "done")
        assert shop.calls == {"fast": 1}

    play(handler, test)


def assert_one_branch_runs(race, prepare=lambda shop: None):
    """`race(turn)` returns the winner's name, and is called again after a wait."""

    async def handler(shop, turn):
        winner = await race(turn)
        await turn.step(f"do {winner}", shop.effect(winner))
        await turn.sleep("later", 60)

    async def test(shop):
        prepare(shop)
        await shop.far.request("dev", "x", id="a")
        assert list(shop.calls.values()) == [1]

    play(handler, test)


@pytest.mark.parametrize("names", ["ab", "ba"])
@pytest.mark.parametrize("prefers", [0, 1])
def test_of_steps_that_end_at_once_the_same_wins_in_each_attempt(names, prefers):
    async def race(turn):
        steps = [(name, asyncio.create_task(turn.step(name, lambda key: None))) for name in names]
        return await first_of(**dict(steps[::-1] if prefers else steps))

    assert_one_branch_runs(race)


def test_the_step_that_ends_first_wins_although_its_write_is_slower(monkeypatch):
    async def race(turn):
        return await first_of(
            first=turn.step("first", lambda key: asyncio.sleep(1, "slow to store")),
            second=turn.step("second", lambda key: asyncio.sleep(2)),
        )

    def slow_down(shop):
        record = shop.far.broker.store.record

        async def slowly(bucket, rows, fence):
            if any(b"slow to store" in row for row in rows.values()):
                await asyncio.sleep(5)
            return await record(bucket, rows, fence)

        monkeypatch.setattr(shop.far.broker.store, "record", slowly)

    assert_one_branch_runs(race, slow_down)


def test_an_error_stays_the_winner_although_the_loser_ends_before_the_next_step():
    async def race(turn):
        fails = asyncio.create_task(turn.step("fails", lambda key: 1 / 0))
        winner = await first_of(slow=turn.step("slow", lambda key: asyncio.sleep(1)), fails=fails)
        await asyncio.sleep(2)
        fails.exception()
        return winner

    assert_one_branch_runs(race)


def test_a_wait_that_the_handler_has_left_behind_is_no_error_in_the_log():
    reports = []

    async def handler(shop, turn):
        await first_of(late=turn.wait("late"), soon=turn.sleep("soon", 10))
        await turn.sleep("later", 10)

    async def test(shop):
        asyncio.get_running_loop().set_exception_handler(lambda _, report: reports.append(report))
        await shop.far.request("dev", "x", id="a")
        gc.collect()
        assert [report["message"] for report in reports] == []

    play(handler, test)


def test_a_loser_that_ends_on_a_clock_which_is_behind_stays_the_loser(monkeypatch):
    now = LoopClock.now

    async def handler(shop, turn):
        async def slow(key):
            await asyncio.sleep(1)
            assert turn.attempt > 1

        if turn.attempt == 2:
            monkeypatch.setattr(LoopClock, "now", lambda clock: now(clock) - timedelta(minutes=5))
        loser = asyncio.create_task(turn.step("slow", slow))
        first = await first_of(slow=loser, fast=turn.step("fast", lambda key: None))
        await turn.step(f"do {first}", shop.effect(first))
        await asyncio.gather(loser, return_exceptions=True)
        return first if turn.attempt == 3 else Nak("again")

    async def test(shop):
        assert await shop.far.request("dev", "x", id="a") == "fast"
        assert shop.calls == {"fast": 1}

    play(handler, test)


@virtual
async def test_a_handler_that_only_awaits_its_waiting_subtasks_is_not_at_work():
    async def handler():
        waiting.append(asyncio.create_task(asyncio.Event().wait()))
        await asyncio.sleep(1)
        await waiting[0]

    waiting = []
    root = asyncio.create_task(handler())
    await asyncio.sleep(0.5)
    assert is_any_at_work(root, waiting)
    await asyncio.sleep(1)
    assert not is_any_at_work(root, waiting)
    root.cancel()
    await asyncio.wait([root])
