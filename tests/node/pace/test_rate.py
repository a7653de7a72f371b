"""A seat with a `rate`, on whole nodes."""

import asyncio

import pytest

from crewlet.company import FileRefused, parse_company
from tests.node.pace.desk import company, jobs, play, why
from tests.node.tasks.fleet import BROKERS

HOURLY = "rate: {turns: 1, per_s: 3600}"


def keeps(times, turns, per_s):
    return all(late - early >= per_s - 0.01 for early, late in zip(times, times[turns:]))  # noqa: B905


@BROKERS
@pytest.mark.parametrize("at_once", [1, 8])
@pytest.mark.certifies(2861)
def test_no_window_has_more_turns_than_the_rate(broker, at_once, tmp_path):
    async def test(desk):
        node = await desk.start(f"rate: {{turns: 3, per_s: 1}}, max_concurrent: {at_once}")
        await jobs(node, 8)
        await desk.until(lambda: len(desk.starts) == 8)
        assert keeps(desk.times(), 3, 1)
        assert {attempt for *_, attempt in desk.starts} == {1}

    play(test, broker, tmp_path)


@pytest.mark.certifies(2861)
def test_a_first_window_is_spaced_evenly_and_a_later_one_takes_a_burst():
    async def test(desk):
        node = await desk.start("rate: {turns: 4, per_s: 60}, max_concurrent: 8")
        await jobs(node, 3)
        await asyncio.sleep(200)
        await jobs(node, 5)
        await asyncio.sleep(100)
        assert desk.times() == pytest.approx([0, 15, 30, 200, 200, 200, 200, 260], abs=1)

    play(test)


@pytest.mark.certifies(2861)
def test_a_retry_counts_and_a_cancelled_task_does_not():
    async def test(desk):
        node = await desk.start("rate: {turns: 1, per_s: 60}, retry: {attempts: 2}")
        await node.node.send("dev", "fail")
        for id in "abc":
            await node.node.send("dev", id, id=id)
        await asyncio.sleep(10)
        for id in "ab":
            assert (await node.node.cancel("dev", id)).state == "failed"
        await asyncio.sleep(300)
        assert desk.texts() == ["fail", "c", "fail"]
        assert desk.times() == pytest.approx([0, 60, 120], abs=1)

    play(test)


@pytest.mark.certifies(2861, 2863)
def test_the_wait_takes_no_slot_and_says_why():
    async def test(desk):
        node = await desk.start(f"{HOURLY}, max_concurrent: 8", slots=1)
        await jobs(node, 4)
        await asyncio.sleep(600)
        assert await node.node.request("ops", "now", timeout_s=1) == "done"
        assert await why(node) == {
            "rate": "it waits for its rate of 1 turn in 3600 s: the next turn starts in 3000 s; "
            "waiting uses no attempt",
            "mail": (await why(node))["mail"],
        }
        rows = await node.ask("seat.waiting", handle="dev")
        assert len(rows) == 3
        assert all(row["waits_for"].startswith("dev waits for its rate of 1 turn") for row in rows)

    play(test)


@pytest.mark.parametrize("at_once", [1, 8])
@pytest.mark.certifies(2863)
def test_a_listed_task_names_the_rate_and_a_long_wait_raises_no_alarm(at_once):
    async def test(desk):
        node = await desk.start(f"{HOURLY}, max_concurrent: {at_once}")
        for id in "abc":
            await node.node.send("dev", id, id=id, conversation=id)
        await asyncio.sleep(1200)
        rows = await node.node.tasks("dev")
        assert [(row.id, row.state) for row in rows] == [("b", "waiting"), ("c", "waiting")]
        assert all("its rate of 1 turn in 3600 s" in row.waits_for for row in rows)
        assert await node.ask("alarms") == []

    play(test)


@pytest.mark.parametrize("at_once", [1, 8])
@pytest.mark.certifies(2863)
def test_a_pause_holds_the_waiting_turns_and_uses_no_attempt(at_once):
    async def test(desk):
        node = await desk.start(f"rate: {{turns: 1, per_s: 60}}, max_concurrent: {at_once}")
        for number in range(4):
            await node.node.send("dev", str(number), conversation=str(number))
        for _ in range(3):
            await asyncio.sleep(5)
            await node.one("seat.pause", handle="dev")
            await asyncio.sleep(5)
            await node.one("seat.resume", handle="dev")
        await asyncio.sleep(5)
        await node.one("seat.pause", handle="dev")
        await asyncio.sleep(600)
        assert desk.texts() == ["0"]
        await node.one("seat.resume", handle="dev")
        await desk.until(lambda: len(desk.starts) == 4)
        assert [one[2:] for one in desk.starts] == [(text, 1) for text in "0123"]

    play(test)


@BROKERS
@pytest.mark.certifies(2863)
def test_a_stop_does_not_wait_for_the_rate_and_the_next_owner_goes_on(broker, tmp_path):
    async def test(desk):
        for number, id in enumerate(["n1", "n2", "n3"]):
            node = await desk.start(HOURLY, id)
            await jobs(node, 0 if number else 3)
            await desk.until(lambda: desk.starts)
            await desk.until(lambda: node.node.parts.seat_factory.pace.waits("dev"))  # noqa: B023
            async with asyncio.timeout(15):
                await node.node.stop()
        assert len(desk.starts) == 1
        await (await desk.start(HOURLY, "n4")).one("apply", text=company("goal: none"))
        await desk.until(lambda: len(desk.starts) == 3)
        assert [attempt for *_, attempt in desk.starts] == [1, 1, 1]

    play(test, broker, tmp_path)


@pytest.mark.certifies(3158)
@pytest.mark.parametrize("idle_s", [0, pytest.param(4000, marks=pytest.mark.slow)])
def test_a_slow_rate_holds_through_restarts(idle_s):
    async def test(desk):
        slow = "rate: {turns: 2, per_s: 3600}, max_concurrent: 8"
        node = await desk.start(slow)
        await asyncio.sleep(idle_s)  # after that, both turns start at once
        await jobs(node, 4)
        for pause_s in (20, 20, 1900, 1700):
            await asyncio.sleep(pause_s)
            await node.node.stop()
            node = await desk.start(slow)
        await desk.until(lambda: len(desk.starts) == 4)
        assert keeps(desk.times(), 2, 3600) and desk.times()[2] == pytest.approx(3600, abs=200)

    play(test)


@pytest.mark.certifies(3157)
def test_background_turns_that_wait_for_a_slot_leave_the_rate_to_a_chat():
    async def test(desk):
        node = await desk.start("background: true, max_concurrent: 32, rate: {turns: 5, per_s: 1}")
        await jobs(node, 24, "wait")
        await asyncio.sleep(10)
        assert len(desk.running) == 12 and "rate" not in await why(node)
        await node.one("send", handle="dev", text="hello", conversation="c", for_chat=True)
        await asyncio.sleep(1)
        assert desk.texts()[-1] == "hello"
        desk.go.set()
        await desk.until(lambda: len(desk.starts) == 25)
        assert keeps(desk.times(), 5, 1)

    play(test)


@pytest.mark.certifies(3157)
def test_background_turns_that_wait_for_their_rate_leave_the_slots_to_other_seats(monkeypatch):
    both = "{name: T, roles: [{name: dev, %s}, {name: ops, max_concurrent: 32, background: true}]}"
    monkeypatch.setattr("tests.node.pace.desk.company", lambda dev: both % dev)

    async def test(desk):
        node = await desk.start(f"background: true, max_concurrent: 32, {HOURLY}")
        await jobs(node, 20)
        await jobs(node, 20, "wait", "ops")
        await asyncio.sleep(10)
        assert desk.running == ["ops"] * 12

    play(test)


def test_the_waiting_turns_do_not_end_a_handlers_deferral():
    async def test(desk):
        node = await desk.start("rate: {turns: 1, per_s: 10}, max_concurrent: 8")
        await node.one("seat.pause", handle="dev")
        await jobs(node, 1, "defer")
        await jobs(node, 3)
        await node.one("seat.resume", handle="dev")
        await asyncio.sleep(290)
        assert desk.texts() == ["defer"]
        await desk.until(lambda: len(desk.starts) == 5)

    play(test)


def test_a_task_expires_while_it_waits():
    async def test(desk):
        node = await desk.start(HOURLY)
        await node.node.send("dev", "first")
        await node.node.send("dev", "late", id="late", expires_s=60)
        await asyncio.sleep(120)
        assert (await node.node.status("dev", "late")).reason == "expired before it began"
        await asyncio.sleep(4000)
        assert desk.texts() == ["first"]

    play(test)


@pytest.mark.parametrize("changed", ["rate: {turns: 10, per_s: 1}", "goal: none"])
def test_a_changed_rate_applies_to_the_turns_that_wait(changed):
    async def test(desk):
        node = await desk.start(HOURLY)
        await jobs(node, 3)
        await asyncio.sleep(10)
        await node.one("apply", text=company(changed))
        await asyncio.sleep(10)
        assert len(desk.starts) == 3

    play(test)


@pytest.mark.parametrize(
    ("role", "problem"),
    [
        ("rate: 60", "rate"),
        ("rate: {turns: 60}", "per_s"),
        ("rate: {per_s: 60}", "turns"),
        ("rate: {turns: 0, per_s: 60}", "rate.turns"),
        ("rate: {turns: 1.5, per_s: 60}", "rate.turns"),
        ("rate: {turns: 1, per_s: 0}", "rate.per_s"),
        ("rate: {turns: 1, per_s: .nan}", "rate.per_s"),
        ("rate: {turns: 1, per_s: 1m}", "rate.per_s"),
        ("background: often", "background"),
        (f"kind: human, {HOURLY}", "a human has no rate"),
        ("kind: human, background: true", "a human has no background"),
    ],
)
@pytest.mark.certifies(2861)
def test_a_malformed_pace_is_refused(role, problem):
    with pytest.raises(FileRefused, match=problem):
        parse_company(company(role))
