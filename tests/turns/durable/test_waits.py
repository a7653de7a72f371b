"""`Suspend` with `holds_seat=False` and with `timeout_s`."""

import asyncio

import pytest

from crewlet import Suspend
from crewlet.errors import TaskFailed
from crewlet.events import types
from tests.node.operated import Operated
from tests.node.tasks.fleet import BROKERS
from tests.turns.durable.shop import DAY_S, play


def waiting(**options):
    async def handler(shop, turn):
        event = turn.events[0]
        if event.body == "hello":
            return "hello"
        order = await turn.step("find", shop.effect("find", event.body))
        if event.type == types.TASK_ASSIGNED:
            return Suspend(order.split()[0], **options)
        return f"{order}: {event.type} {event.body}"

    return handler


@BROKERS
@pytest.mark.certifies(3339)
def test_tasks_wait_through_a_restart_while_their_seat_answers_others(broker, tmp_path):
    async def test(shop):
        ids = [f"order-{number}" for number in range(40)]
        for id in ids:
            await shop.far.send("dev", id, id=id, conversation="ada")
        await shop.reaches(ids[-1], "running", f"waits for the run {ids[-1]}")
        await shop.restart()
        assert await shop.far.request("dev", "hello", conversation="ada") == "hello"
        assert len(await shop.far.tasks("dev", "running")) == len(ids)
        for id in reversed(ids):
            await shop.far.runs.completed("dev", id, "yes")
        for id in ids:
            assert await shop.far.answer("dev", id) == f"{id}: {types.RUN_COMPLETED} yes"
        assert shop.calls == {"find": len(ids)}

    play(waiting(holds_seat=False), test, broker, tmp_path)


@pytest.mark.parametrize("holds_seat", [True, False])
@pytest.mark.certifies(3340)
def test_a_run_fails_by_itself_after_its_timeout_also_on_a_later_owner(holds_seat):
    async def test(shop):
        await shop.far.send("dev", "a", id="a")
        await asyncio.sleep(1000)
        await shop.restart()
        await asyncio.sleep(2590)
        assert (await shop.far.status("dev", "a")).state == "running"
        await asyncio.sleep(20)
        assert (await shop.far.status("dev", "a")).answer.startswith(
            f"a: {types.RUN_FAILED} timed out"
        )

    play(waiting(holds_seat=holds_seat, timeout_s=3600), test, ids=("n1", "n2"))


@pytest.mark.certifies(3340)
def test_a_result_that_was_reported_while_no_node_had_the_seat_wins_over_the_timeout():
    async def test(shop):
        await shop.far.send("dev", "a", id="a")
        await shop.reaches("a", "running", "waits for the run a")
        await shop.nodes.pop().node.stop()
        await shop.start("web", roles=("ingress",))
        await shop.far.runs.completed("dev", "a", "yes")
        await shop.restart(after_s=DAY_S)
        assert (await shop.reaches("a", "done")).answer == f"a: {types.RUN_COMPLETED} yes"

    play(waiting(holds_seat=False, timeout_s=3600), test)


@pytest.mark.certifies(3334, 3339)
def test_a_task_resumes_with_its_steps_after_months_and_can_be_cancelled():
    async def test(shop):
        await shop.far.send("dev", "a")
        await shop.far.send("dev", "b", id="b")
        await shop.reaches("b", "running", "waits for the run b")
        await shop.later(100)
        assert "its tasks wait for 2 runs" in str(await shop.verb("why", handle="dev"))
        await shop.far.cancel("dev", "b")
        await shop.far.runs.completed("dev", "a", "yes")
        await shop.drained()
        assert (len(shop.turns), shop.calls) == (3, {"find": 2})
        assert (await shop.far.status("dev", "b")).outcome == "stopped"

    play(waiting(holds_seat=False), test)


@pytest.mark.certifies(3332, 3334)
def test_the_steps_last_while_a_reply_waits_in_a_paused_inbox():
    async def handler(shop, turn):
        if turn.seat.handle == "ops":
            await shop.far.pauses.pause("dev", "ada")
            await asyncio.sleep(5)
            return "in stock"
        await turn.step("find", shop.effect("find"))
        return await turn.ask("ops", "in stock?") if len(shop.turns) == 1 else None

    async def test(shop):
        await shop.far.send("dev", "a", id="a")
        await asyncio.sleep(60)
        await shop.later(100)
        await shop.far.pauses.resume("dev", "ada")
        await shop.drained()
        assert (len(shop.turns), shop.calls) == (3, {"find": 1})

    play(handler, test)


def test_two_tasks_that_wait_for_one_run_both_end():
    async def handler(shop, turn):
        if turn.events[0].type == types.TASK_ASSIGNED:
            return Suspend("stock", holds_seat=False)
        return "in stock"

    async def test(shop):
        callers = asyncio.gather(*(shop.far.request("dev", id, id=id) for id in "ab"))
        await asyncio.sleep(5)
        await shop.far.runs.completed("dev", "stock")
        assert await callers == ["in stock"] * 2

    play(handler, test)


@pytest.mark.certifies(3339)
def test_a_run_serves_one_conversation():
    """One turn would answer both customers, and an erasure of either would end the other's task."""

    async def handler(shop, turn):
        if turn.events[0].type == types.TASK_ASSIGNED:
            return Suspend("stock", holds_seat=False)
        return f"in stock for {turn.conversation.conversation_identity}"

    async def test(shop):
        await shop.far.send("dev", "a", id="a", conversation="ada")
        await asyncio.sleep(5)
        with pytest.raises(TaskFailed, match="run 'stock' belongs to another conversation"):
            await shop.far.request("dev", "b", id="b", conversation="bob", timeout_s=30)
        await shop.far.send("dev", "c", conversation="cy")
        await asyncio.sleep(5)
        (report,) = await Operated(shop.far).ask("report", history=False)
        assert "belongs to another conversation" in str(report["needs_you"])
        await shop.far.runs.completed("dev", "stock")
        answer = await shop.far.request("dev", "a", id="a", conversation="ada")
        assert answer == "in stock for chat:ada"

    play(handler, test)


def test_a_wrong_option_fails_the_task_without_a_retry():
    wrong = [{"timeout_s": one} for one in (0, -1, float("nan"), 1e30, "1h", True)]
    wrong.append({"holds_seat": "no"})

    async def handler(shop, turn):
        return Suspend("run", **wrong[int(turn.text)])

    async def test(shop):
        for number, (name,) in enumerate(wrong):
            with pytest.raises(TaskFailed, match=f"Suspend needs .*{name}"):
                await shop.far.request("dev", str(number))
        assert len(shop.turns) == len(wrong)

    play(handler, test)


@pytest.mark.parametrize("loser", ["wait", "step"])
@pytest.mark.certifies(4380)
def test_a_cancelled_loser_stays_the_loser_if_the_attempt_fails_after_the_winners_step(loser):
    async def handler(shop, turn):
        first = (
            turn.wait("yes") if loser == "wait" else turn.step("yes", lambda key: shop.go.wait())
        )
        yes, no = asyncio.create_task(first), asyncio.create_task(turn.wait("no"))
        done, _ = await asyncio.wait((yes, no), return_when=asyncio.FIRST_COMPLETED)
        yes.cancel()
        no.cancel()
        name = "pay" if yes in done else "decline"
        await turn.step(name, shop.effect(name))
        if turn.attempt == 1:
            await shop.far.signal("dev", "a", "yes", True)
            shop.go.set()
            raise ConnectionError
        return name

    async def test(shop):
        await shop.far.send("dev", "x", id="a", delay_s=1)
        await shop.far.signal("dev", "a", "no", True)
        assert await shop.far.answer("dev", "a") == "decline"
        assert shop.calls == {"decline": 1}

    play(handler, test)
