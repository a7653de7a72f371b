"""`turn.wait`, `turn.sleep` and `signal`, on whole nodes."""

import asyncio
from dataclasses import dataclass
from functools import partial

import pytest

from actors.fleet.lease import Fenced
from crewlet import Suspend
from crewlet.errors import NodeRefused, TaskFailed
from crewlet.turns.durable.rows import STEPS
from tests.node.tasks.fleet import BROKERS
from tests.turns.durable.shop import DAY_S, play

TWO = ("n1", "n2")


async def refund(shop, turn):
    order = await turn.step("find", shop.effect("find", turn.text))
    verdict = await turn.wait("manager", timeout_s=3 * DAY_S)
    if verdict != "yes":
        return f"{turn.text}: {verdict}"
    await turn.step("pay", shop.effect("pay"))
    return f"{turn.text}: paid {order}"


@BROKERS
@pytest.mark.certifies(3600, 3604)
def test_a_task_waits_for_a_signal_through_a_restart_and_has_its_own_text(broker, tmp_path):
    async def test(shop):
        asking = asyncio.create_task(shop.far.request("dev", "7", id="a", conversation="ada"))
        status = await shop.waits("a")
        (wait,) = status.waits
        assert (wait.kind, wait.name) == ("signal", "manager")
        assert status.progress == f"waits for the signal 'manager' until {wait.until:%F %T} UTC"
        await shop.until(lambda: asyncio.sleep(0, not shop.near.turns.any_running()))

        async def is_named_by_why():
            return status.progress in str(await shop.verb("why", handle="dev"))

        await shop.until(is_named_by_why)
        assert (await shop.far.signal("dev", "a", "manager", "yes")).note == ""
        assert await asking == "7: paid 7"
        await shop.far.send("dev", "8", id="b", conversation="ada")
        await shop.waits("b")
        await shop.restart()
        await shop.far.signal("dev", "b", "manager", "yes")
        assert await shop.far.answer("dev", "b") == "8: paid 8"
        assert shop.calls == {"find": 2, "pay": 2}
        assert [turn.task_ids for turn in shop.turns] == [("a",), ("a",), ("b",), ("b",)]
        assert shop.turns[0].events[0].id == shop.turns[1].events[0].id
        await shop.drained()

    play(refund, test, broker, tmp_path, TWO)


@BROKERS
@pytest.mark.certifies(3601)
def test_the_first_signal_counts_however_early_and_a_later_one_is_told(broker, tmp_path):
    async def test(shop):
        await shop.far.send("dev", "7", id="a", delay_s=DAY_S)
        first = await shop.far.signal("dev", "a", "manager", "no")
        assert (first.state, first.note) == ("delayed", "")
        assert "the first counts" in (await shop.near.signal("dev", "a", "manager", "yes")).note
        await shop.far.reschedule("dev", "a", delay_s=20 * DAY_S)
        await shop.far.reschedule("dev", "a", delay_s=0)
        assert await shop.far.answer("dev", "a") == "7: no"
        assert len(shop.turns) == 1
        for id, why in (("a", "it has ended"), ("b", "no task with this id")):
            with pytest.raises(NodeRefused, match=why):
                await shop.far.signal("dev", id, "other", "yes")

    play(refund, test, broker, tmp_path, TWO)


@pytest.mark.certifies(3601)
def test_a_signal_lasts_as_long_as_its_task_and_does_not_reach_the_next_with_that_id():
    async def handler(shop, turn):
        await turn.sleep("first", float(turn.text) * DAY_S)
        return str(await turn.wait("manager", timeout_s=60))

    async def test(shop):
        await shop.far.send("dev", "40", id="a", delay_s=60)
        await shop.far.signal("dev", "a", "manager", "old")
        await shop.far.reschedule("dev", "a", delay_s=25 * DAY_S)
        for days in (26, 20, 21):
            await shop.later(days)
        assert await shop.far.answer("dev", "a") == "old"
        await shop.restart(after_s=8 * DAY_S)  # no sweep has run yet
        assert await shop.far.request("dev", "0", id="a") == "None"
        await shop.later(8)
        assert await shop.far.broker.store.list(STEPS.bucket) == []

    play(handler, test)


@pytest.mark.certifies(3601)
def test_a_sweep_leaves_a_large_signal_whole_while_its_task_is_known():
    async def handler(shop, turn):
        size = len(await turn.wait("manager"))
        await turn.sleep("later", float(turn.text) * DAY_S)
        return size

    async def test(shop):
        await shop.far.send("dev", "3", id="a")
        await shop.far.signal("dev", "a", "manager", "x" * 500_000)
        await shop.waits("a", "later")
        for days in (3, 5):
            await shop.later(days)
        with pytest.raises(NodeRefused, match="it has ended"):
            await shop.far.signal("dev", "a", "manager", "again")
        await shop.restart(after_s=3 * DAY_S)  # no sweep has run yet
        await shop.far.send("dev", "0", id="a")
        await shop.far.signal("dev", "a", "manager", "new")
        assert await shop.far.answer("dev", "a") == "3"

    play(handler, test)


@pytest.mark.certifies(3600, 3601)
def test_a_wait_times_out_and_a_signal_after_its_time_does_not_count():
    async def test(shop):
        await shop.far.send("dev", "7", id="a")
        await shop.waits("a")
        await shop.nodes.pop().node.stop()
        await asyncio.sleep(3 * DAY_S + 1)
        await shop.start("web", roles=("ingress",))
        assert "timed out" in (await shop.far.signal("dev", "a", "manager", "yes")).note
        await shop.restart()
        assert await shop.far.answer("dev", "a") == "7: None"
        steps = (await shop.far.status("dev", "a")).steps
        assert [(one.name, one.kind) for one in steps] == [("find", "step"), ("manager", "timeout")]

    play(refund, test)


@BROKERS
@pytest.mark.certifies(3602)
def test_a_sleep_counts_from_the_first_attempt_that_came_there(broker, tmp_path):
    seconds = 3600 if broker == "memory" else 1.5

    async def handler(shop, turn):
        async def fail_once():
            await turn.step("other", shop.effect("other"))
            if len(shop.turns) == 1:
                raise OSError("down")

        await asyncio.gather(turn.sleep("rest", seconds), fail_once())
        return "rested"

    async def test(shop):
        began = shop.far.clock.now()
        await shop.far.send("dev", "x")  # a task without an id
        await shop.until(lambda: shop.far.runs.all("dev"))
        (run,) = await shop.far.runs.all("dev")
        assert (run.fails_at - began).total_seconds() == pytest.approx(seconds, abs=0.9)
        await shop.restart()
        answers = asyncio.Queue()
        shop.far.on_answer(lambda _, answer: answers.put_nowait(answer))
        assert await asyncio.wait_for(answers.get(), seconds + 60) == "rested"
        assert shop.far.clock.now() >= run.fails_at
        assert shop.calls == {"other": 1}

    play(handler, test, broker, tmp_path)


@dataclass
class Verdict:
    usd: int


@BROKERS
@pytest.mark.certifies(3604, 3609)
def test_each_wait_has_a_blocking_form_and_a_typed_signal_comes_back_equal(broker, tmp_path):
    def work(turn):
        turn.sleep_blocking("rest", 0.1)
        answers = turn.consult_blocking("ask", {"ops": "ready?"})
        verdict = turn.wait_blocking("manager", type=Verdict)
        return f"{turn.text} {answers} {verdict}"

    async def handler(shop, turn):
        return "ready" if turn.seat.handle == "ops" else await asyncio.to_thread(work, turn)

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        await shop.waits("a", "manager")
        await shop.far.signal("dev", "a", "manager", Verdict(450))
        assert await shop.far.answer("dev", "a") == "x {'ops': 'ready'} Verdict(usd=450)"

    play(handler, test, broker, tmp_path)


@BROKERS
@pytest.mark.parametrize("form", ["gather", "group"])
@pytest.mark.certifies(3604)
def test_a_wait_lets_its_sibling_branches_finish_their_steps(form, broker, tmp_path):
    async def handler(shop, turn):
        async def notify():
            await asyncio.sleep(0.05)  # work outside a step, such as a query
            await turn.step("draft", shop.effect("draft"))
            await turn.step("mail", shop.effect("mail"))
            return await turn.wait("b")

        if form == "gather":
            return await asyncio.gather(turn.wait("a"), notify())
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(one) for one in (turn.wait("a"), notify())]
        return [task.result() for task in tasks]

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        assert [one.name for one in (await shop.waits("a")).waits] == ["a", "b"]
        assert shop.calls == {"draft": 1, "mail": 1}
        await shop.far.signal("dev", "a", "b", 2)
        await shop.far.signal("dev", "a", "a", 1)
        assert await shop.far.answer("dev", "a") == "[1,2]"
        assert shop.calls == {"draft": 1, "mail": 1}

    play(handler, test, broker, tmp_path)


@BROKERS
@pytest.mark.certifies(3604)
def test_no_step_runs_once_a_wait_ends_the_attempt_whatever_the_handler_does(broker, tmp_path):
    async def handler(shop, turn):
        try:
            try:
                return await turn.wait("manager")
            except Exception:
                return "caught"
            finally:
                await turn.step("clean up", shop.effect("clean up"))
        except BaseException:
            return "swallowed"

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        await shop.waits("a")
        assert shop.calls == {}
        await shop.far.signal("dev", "a", "manager", "yes")
        assert await shop.far.answer("dev", "a") == "yes"
        assert shop.calls == {"clean up": 1}

    play(handler, test, broker, tmp_path)


@pytest.mark.certifies(3604)
def test_the_winner_of_two_waits_stays_the_winner():
    async def handler(shop, turn):
        waits = {asyncio.create_task(turn.wait(name)): name for name in ("a", "b")}
        done, pending = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        for task in pending:
            task.cancel()
        await asyncio.gather(*waits, return_exceptions=True)
        await turn.wait("end")
        return [waits[task] for task in done]

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        await shop.waits("a")
        await shop.far.signal("dev", "a", "b", 1)
        await shop.waits("a", "end")
        await shop.far.signal("dev", "a", "a", 1)
        await shop.restart()
        await shop.far.signal("dev", "a", "end", 1)
        assert await shop.far.answer("dev", "a") == '["b"]'

    play(handler, test)


@pytest.mark.certifies(3604)
def test_a_wait_and_a_suspend_follow_each_other_in_one_task():
    async def handler(shop, turn):
        first = await turn.wait("first")
        if turn.events[0].type == "task_assigned":
            return Suspend("job", holds_seat=False)
        return f"{first} {turn.text} {await turn.wait('second')}"

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        await shop.waits("a")
        await shop.far.signal("dev", "a", "first", "1")
        await shop.reaches("a", "running", "waits for the run job")
        await shop.far.runs.completed("dev", "job", "2")
        await shop.waits("a", "second")
        await shop.far.signal("dev", "a", "second", "3")
        assert await shop.far.answer("dev", "a") == "1 2 3"
        assert {turn.task_ids for turn in shop.turns} == {("a",)}

    play(handler, test)


WRONG_CALLS = {
    "inside the step 'pay'": lambda turn: turn.step("pay", lambda key: turn.wait("manager")),
    "seconds=-1 must be": lambda turn: turn.sleep("rest", -1),
    "timeout_s=nan must be": lambda turn: turn.wait("manager", float("nan")),
    "printable characters": lambda turn: turn.wait("a\nb"),
    "a dict of texts": lambda turn: turn.consult("ask", {"ops": 7}),
}


@pytest.mark.parametrize("words", WRONG_CALLS)
@pytest.mark.certifies(3611)
def test_a_wrong_wait_says_why_and_stores_nothing(words):
    async def test(shop):
        with pytest.raises(TaskFailed, match=words):
            await shop.far.request("dev", "x")
        assert await shop.far.broker.store.list(STEPS.bucket) == []

    play(lambda shop, turn: WRONG_CALLS[words](turn), test)


@pytest.mark.certifies(3611)
def test_a_wrong_signal_says_why_and_changes_nothing():
    async def test(shop):
        await shop.far.send("dev", "7", id="a")
        await shop.waits("a")
        before = await shop.far.broker.store.list(STEPS.bucket)
        for name, value, words in (
            ("", "yes", "printable characters"),
            ("m" * 201, "yes", "printable characters"),
            ("manager", None, "cannot be None"),
            ("manager", b"yes", "not bytes"),
            ("manager", object(), "not JSON"),
            ("manager", "s3cret" * 200_000, "the limit is 1048576"),
        ):
            with pytest.raises(NodeRefused, match=words) as refusal:
                await shop.far.signal("dev", "a", name, value)
            assert "s3cret" not in str(refusal.value)
        assert await shop.far.broker.store.list(STEPS.bucket) == before
        await shop.far.signal("dev", "a", "pay", "free")  # a signal is never a step's value
        await shop.far.signal("dev", "a", "manager", "yes")
        await shop.far.answer("dev", "a")
        assert shop.calls == {"find": 1, "pay": 1}

    play(refund, test)


@BROKERS
@pytest.mark.certifies(3612)
def test_an_erasure_removes_a_waiting_task_with_its_text_and_signals(broker, tmp_path):
    async def test(shop):
        await shop.far.send("dev", "7", id="a", conversation="ada")
        await shop.waits("a")
        await shop.far.signal("dev", "a", "code", "s3cret" * 10_000)
        assert (await shop.far.erase("dev", "ada")).state == "done"
        assert await shop.far.broker.store.list(STEPS.bucket) == []
        with pytest.raises(NodeRefused, match="it has ended"):
            await shop.near.signal("dev", "a", "manager", "yes")
        await shop.drained()
        assert len(shop.turns) == 1

    play(refund, test, broker, tmp_path, TWO)


@pytest.mark.certifies(3613)
def test_a_later_wait_reads_and_writes_no_more_than_an_early_one(monkeypatch):
    async def handler(shop, turn):
        for number in range(100):
            await turn.wait(f"w{number}", timeout_s=DAY_S)

    async def test(shop):
        store, calls = shop.far.broker.store, []

        def counted(call, bucket, *args):
            if bucket.name in ("steps", "runs", "ledger"):
                calls.append(call)
            return call(bucket, *args)

        for name in ("get", "list", "keys", "names", "create", "update", "record"):
            monkeypatch.setattr(store, name, partial(counted, getattr(store, name)))
        await shop.far.send("dev", "x", id="a")
        counts = []
        for number in range(99):
            await asyncio.sleep(0.5)
            calls.clear()
            await shop.far.signal("dev", "a", f"w{number}", True)
            await asyncio.sleep(0.5)
            counts.append(len(calls))
        assert 0 < counts[-1] <= counts[5] <= 10
        (run,) = shop.far.runs.of("dev")
        assert len(run.origin.triggers) == 2

    play(handler, test)


@pytest.mark.certifies(3600)
def test_a_fenced_turn_cannot_withdraw_a_run_that_the_next_owner_has_adopted(monkeypatch):
    async def test(shop):
        old, record = shop.near, shop.near.ledger.record
        has_opened, has_moved = asyncio.Event(), asyncio.Event()

        async def late(*args, **more):
            has_opened.set()
            await has_moved.wait()
            raise Fenced("the seat has moved")

        monkeypatch.setattr(old.ledger, "record", late)
        await shop.far.send("dev", "7", id="a")
        await has_opened.wait()
        await shop.far.runs.recover("dev")  # as a node does that acquires the seat
        monkeypatch.setattr(old.ledger, "record", record)
        has_moved.set()
        await asyncio.sleep(5)
        await shop.restart()
        await shop.far.signal("dev", "a", "manager", "yes")
        assert await shop.far.answer("dev", "a") == "7: paid 7"

    play(refund, test, ids=TWO)


def test_a_sleep_that_has_ended_is_listed_as_a_sleep_and_a_missed_signal_as_a_time_out():
    async def handler(shop, turn):
        await turn.sleep("rest", 60)
        return str(await turn.wait("manager", timeout_s=60))

    async def test(shop):
        assert await shop.far.request("dev", "x", id="a") == "None"
        steps = (await shop.far.status("dev", "a")).steps
        assert {one.name: one.kind for one in steps} == {"rest": "sleep", "manager": "timeout"}

    play(handler, test)
