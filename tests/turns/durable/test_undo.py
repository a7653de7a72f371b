"""What a cancel does to a task with steps: `undo=`, and a colleague's late reply."""

import asyncio
from contextlib import suppress

import pytest

from crewlet import Nak, Suspend
from crewlet.errors import StoreUnavailable, TaskFailed
from crewlet.turns.durable.rows import STEPS
from tests.node.tasks.fleet import BROKERS
from tests.turns.durable.shop import play


async def booking(shop, turn):
    for name in ("flight", "hotel"):
        await turn.step(name, shop.effect(name, f"{name} of {turn.text}"), undo=shop.undo(name))
    await turn.step("mail", shop.effect("mail"))
    match turn.text:
        case "wait":
            await turn.wait("manager")
        case "run":
            return Suspend("job", holds_seat=False)
        case "retry":
            await shop.go.wait()
            return Nak("again")
        case "fail":
            return Nak("no", retry=False)
        case "work" | "answer":
            await shop.go.wait()
    if turn.text != "answer":
        await turn.step("car", shop.effect("car"), undo=shop.undo("car"))
    return "booked"


@BROKERS
@pytest.mark.parametrize("text", ["wait", "run", "retry", "work"])
@pytest.mark.certifies(3605)
def test_a_cancel_undoes_each_finished_step_once_and_the_latest_first(text, broker, tmp_path):
    async def test(shop):
        await shop.far.send("dev", text, id="a", conversation="ada")
        await shop.called("mail")
        if text in ("wait", "run"):
            await shop.until(lambda: shop.far.runs.all("dev"))
        await shop.far.cancel("dev", "a")
        shop.go.set()
        with pytest.raises(TaskFailed, match="cancelled"):
            await shop.far.answer("dev", "a")
        assert shop.undone == [("hotel", f"hotel of {text}"), ("flight", f"flight of {text}")]
        await shop.restart()
        await shop.drained()
        assert shop.calls == dict.fromkeys(["flight", "hotel", "mail", "un-hotel", "un-flight"], 1)
        assert len({keys[0] for keys in shop.keys.values()}) == 5
        steps = (await shop.far.status("dev", "a")).steps
        assert {one.name for one in steps if one.kind == "undo"} == {"hotel", "flight"}

    play(booking, test, broker, tmp_path, ("n1", "n2"))


@BROKERS
@pytest.mark.certifies(3605)
def test_a_failure_an_erasure_and_an_answer_despite_a_cancel_undo_nothing(broker, tmp_path):
    async def test(shop):
        with pytest.raises(TaskFailed):
            await shop.far.request("dev", "fail", id="a")
        await shop.far.cancel("dev", "a")
        await shop.far.send("dev", "wait", id="b", conversation="ada")
        await shop.waits("b")
        await shop.far.erase("dev", "ada")
        await shop.far.send("dev", "answer", id="c")
        await shop.called("mail", 3)
        await shop.far.cancel("dev", "c")
        shop.go.set()
        assert await shop.far.answer("dev", "c") == "booked"
        await shop.restart()
        await shop.drained()
        assert shop.undone == []

    play(booking, test, broker, tmp_path)


@pytest.mark.certifies(3605)
def test_an_undo_that_keeps_failing_is_a_dead_letter_whose_retry_goes_on_from_there():
    async def handler(shop, turn):
        def flaky(key, value):
            shop.keys["flaky"].append(key)
            if not shop.go.is_set():
                raise OSError("the airline is down")

        await turn.step("flight", shop.effect("flight"), undo=flaky)
        await asyncio.to_thread(turn.step_blocking, "hotel", str, undo=shop.undo("hotel"))
        await turn.wait("manager")

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        await shop.waits("a")
        await shop.far.cancel("dev", "a")
        status = await shop.reaches("a", "failed")
        assert "the undo of the step 'flight' failed: OSError: the airline is down" in status.reason
        await shop.restart()
        shop.go.set()
        await shop.far.retry("dev", "a")
        await shop.drained()
        assert (await shop.far.status("dev", "a")).reason == "cancelled"
        assert (shop.calls["un-hotel"], shop.calls["flaky"]) == (1, 4)
        assert len(set(shop.keys["flaky"])) == 1

    play(handler, test)


@pytest.mark.parametrize("ending", ["interrupted", "raised"])
@pytest.mark.certifies(3605)
def test_an_interrupted_step_is_finished_and_undone_and_one_that_raised_is_not(ending):
    async def handler(shop, turn):
        async def pay(key):
            shop.keys["pay"].append(key)
            if ending == "raised":
                await shop.go.wait()
                raise OSError("declined")
            if len(shop.turns) == 1:
                await asyncio.Future()
            return "receipt"

        await turn.step("pay", pay, undo=shop.undo("pay"))
        await turn.step("mail", shop.effect("mail"))

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        await shop.called("pay")
        await shop.far.cancel("dev", "a")
        shop.go.set()
        await shop.far.drain(1)
        await shop.restart()
        await shop.reaches("a", "failed")
        if ending == "raised":
            assert shop.calls == {"pay": 1}
        else:
            assert (shop.calls, shop.undone) == ({"pay": 2, "un-pay": 1}, [("pay", "receipt")])
            assert len(set(shop.keys["pay"])) == 1

    play(handler, test)


@BROKERS
@pytest.mark.certifies(3614)
def test_a_reply_to_a_cancelled_task_starts_no_turn(broker, tmp_path):
    async def handler(shop, turn):
        if turn.seat.handle == "ops":
            await shop.go.wait()
            return turn.events[0].body
        if turn.events[0].type == "task_assigned":
            await turn.ask("ops", turn.text)
            return Suspend(turn.text, holds_seat=False)
        return await turn.step("pay", shop.effect(f"pay {turn.events[0].body} {turn.task_ids}"))

    async def test(shop):
        for id in "ab":
            await shop.far.send("dev", id, id=id)
            await shop.reaches(id, "running", f"waits for the run {id}")
        await shop.far.cancel("dev", "a")
        shop.go.set()
        await shop.called("pay b ()")
        assert shop.calls == {"pay b ()": 1}

    play(handler, test, broker, tmp_path)


@pytest.mark.certifies(3605)
def test_a_waiting_task_without_an_id_is_cancelled_through_its_run():
    async def test(shop):
        asking = asyncio.create_task(shop.far.request("dev", "wait"))
        (run,) = await shop.until(lambda: shop.far.runs.all("dev"))
        refusal = await shop.nodes[0].refused("run.complete", handle="dev", run_id=run.run_id)
        assert "waits for the signal 'manager'" in refusal.message
        await shop.verb("run.stop", handle="dev", run_id=run.run_id)
        with pytest.raises(TaskFailed, match="cancelled"):
            await asking
        assert [name for name, _ in shop.undone] == ["hotel", "flight"]
        await shop.restart()
        await shop.drained()
        assert len(shop.undone) == 2

    play(booking, test)


@pytest.mark.parametrize("goes_on", [True, False])
@pytest.mark.certifies(3605)
def test_a_step_that_the_handlers_own_timeout_has_cut_is_finished_and_undone(goes_on):
    async def handler(shop, turn):
        async def card(key):
            shop.keys["card"].append(key)
            await asyncio.sleep(3)
            return "receipt"

        try:
            async with asyncio.timeout(2):
                await turn.step("card", card, undo=shop.undo("card"))
        except TimeoutError:
            if not goes_on:
                raise
            await turn.step("invoice", shop.effect("invoice"), undo=shop.undo("invoice"))
        await turn.wait("manager")

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        await (shop.waits("a") if goes_on else shop.called("card"))
        await shop.far.cancel("dev", "a")
        assert (await shop.reaches("a", "failed")).reason == "cancelled"
        assert shop.undone == [("card", "receipt"), *[("invoice", None)] * goes_on]
        assert len(set(shop.keys["card"])) == 1

    play(handler, test)


@pytest.mark.parametrize("names", [("card", "bank"), ("bank", "card")])
@pytest.mark.certifies(3605)
def test_interrupted_steps_run_again_in_their_order_and_the_latest_is_undone_first(names):
    async def handler(shop, turn):
        for name in names:

            async def pay(key, name=name):
                await asyncio.sleep(3)
                shop.keys[name].append(key)

            with suppress(TimeoutError):
                async with asyncio.timeout(2):
                    await turn.step(name, pay, undo=shop.undo(name))
        await turn.wait("manager")

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        await shop.waits("a")
        await shop.far.cancel("dev", "a")
        assert (await shop.reaches("a", "failed")).reason == "cancelled"
        first, second = names
        assert list(shop.calls) == [first, second, f"un-{second}", f"un-{first}"]

    play(handler, test)


def paying(outages, error):
    """A crash cuts the first call of `pay`, and so many later ones raise."""

    async def handler(shop, turn):
        async def pay(key):
            shop.keys["pay"].append(key)
            if shop.calls["pay"] == 1:
                await asyncio.Future()
            if shop.calls["pay"] <= 1 + outages and not shop.go.is_set():
                raise error("the bank is down")
            return "receipt"

        await turn.step("hotel", shop.effect("hotel"), undo=shop.undo("hotel"))
        with suppress(ConnectionError):
            await turn.step("pay", pay, undo=shop.undo("pay"))
        await turn.wait("manager")

    return handler


@pytest.mark.parametrize("outages", [1, 100])
@pytest.mark.parametrize("cancel", ["before the repeat", "after the repeat"])
@pytest.mark.certifies(4384)
def test_an_interrupted_step_whose_repeat_raises_is_not_taken_for_undone(cancel, outages):
    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        await shop.called("pay")
        if cancel == "before the repeat":
            await shop.far.cancel("dev", "a")
        await shop.far.drain(1)
        await shop.restart()
        if cancel == "after the repeat":
            await shop.waits("a")
            await shop.far.cancel("dev", "a")
        status = await shop.reaches("a", "failed")
        undone = [("pay", "receipt"), ("hotel", None)]
        if outages > 1:
            assert (status.outcome, shop.undone) == ("dead_letter", [("hotel", None)])
            assert "the step 'pay'" in status.reason
            assert "the bank is down" in status.reason
            shop.go.set()
            await shop.far.retry("dev", "a")
            await shop.drained()
            undone.reverse()
        assert ((await shop.far.status("dev", "a")).reason, shop.undone) == ("cancelled", undone)
        assert len(set(shop.keys["pay"])) == 1

    play(paying(outages, ConnectionError), test)
    if cancel == "before the repeat":
        play(paying(outages, StoreUnavailable), test)


@pytest.mark.certifies(3616)
def test_an_undo_whose_second_stored_event_is_damaged_is_a_dead_letter():
    async def handler(shop, turn):
        name = "flight" if turn.events[0].type == "task_assigned" else "hotel"
        await turn.step(name, shop.effect(name), undo=shop.undo(name))
        return Suspend(name, holds_seat=False)

    async def test(shop):
        store = shop.far.broker.store
        await shop.far.send("dev", "x", id="a")
        await shop.reaches("a", "running", "waits for the run flight")
        earlier = await STEPS.keys(store)
        await shop.far.runs.completed("dev", "flight")
        await shop.reaches("a", "running", "waits for the run hotel")
        (key,) = (one for one in {*await STEPS.keys(store)} - {*earlier} if one.endswith(".event"))
        await shop.restart()
        store = shop.far.broker.store
        await store.put(STEPS.bucket, key, b"\xff")
        await shop.far.cancel("dev", "a")
        status = await shop.reaches("a", "failed")
        assert status.outcome == "dead_letter" and key in status.reason
        assert len(shop.turns) == 2, "no attempt is repeated"

    play(handler, test)
