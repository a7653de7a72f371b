"""Which items of a busy agent run at once, and which is next. A model request takes a minute."""

import asyncio
import re

import httpx2
import pytest

from actors.admin import Refused
from crewlet.agents import handler
from crewlet.company import parse_company
from crewlet.errors import CrewletError
from crewlet.events import types
from crewlet.features.work.tracker import priorities
from tests.doubles import Answer, Vendor
from tests.features.work.wakes.scene import in_scene, seat

COMPANY = """
name: Company T
project: ENG
models:
  m:
    openai: m
    base_url: http://m.test/v1
    context_tokens: 100000
    max_completion_tokens: 1000
    price: {input: 0, output: 1000}
roles:
  - {name: Ada, kind: human}
  - {name: Dev, handler: {agent: {models: [m]}}, %s}
  - {name: Ops, handler: {agent: {models: [m]}}}
  - {name: Script}
"""
REQUEST_S = 60


class SlowModel(httpx2.AsyncBaseTransport):
    """Each answer costs a dollar. A `status` replaces the answers."""

    def __init__(self):
        self.vendor = Vendor(*[Answer("Done.", usage=(10, 1000))] * 200)
        self.status = 0

    async def handle_async_request(self, request):
        if self.status:
            await asyncio.sleep(0.1)
            return httpx2.Response(self.status, json={"error": {"message": "overloaded"}})
        await asyncio.sleep(REQUEST_S)
        return await self.vendor.transport.handle_async_request(request)


@pytest.fixture
def model(monkeypatch):
    slow = SlowModel()
    chain = handler.ModelChain
    monkeypatch.setattr(handler, "ModelChain", lambda specs, _: chain(specs, slow))
    return slow


pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("model")]


def run(test, dev="", **more):
    in_scene(test, company=COMPANY % dev, **more)


async def assign(scene, *levels, to="dev"):
    for priority in levels:
        await scene.new(assignee=to, priority=priority, wait_s=0.5)


async def chat(scene, id="c1"):
    await scene.first.node.send("dev", "How is it going?", conversation=f"chat:{id}")
    await asyncio.sleep(0.5)


def running(scene, handle="dev"):
    turns = [turn for one in scene.nodes for turn in one.node.turns.all_of(handle)]
    return [turn.conversation.partition(":")[2] for turn in turns]


async def started(scene):
    """The numbers of the items, in the order in which their turns started."""
    events = await scene.first.recorded(types.AGENT_TURN_STARTED)
    keys = " ".join(event.value("conversation_key", str, "") for event in events)
    return [int(number) for number in re.findall(r"ENG-(\d+)", keys)]


@pytest.mark.certifies(880)
def test_two_items_and_a_chat_run_while_a_third_item_waits_and_other_seats_stay_serial():
    async def test(scene):
        await assign(scene, *["normal"] * 3)
        await assign(scene, *["normal"] * 2, to="ops")
        await chat(scene)
        assert running(scene) == ["ENG-1", "ENG-2", "c1"]
        assert running(scene, "ops") == ["ENG-4"]
        await asyncio.sleep(REQUEST_S)
        assert running(scene) == ["ENG-3"]

    run(test, "max_concurrent: 3")


@pytest.mark.certifies(880)
def test_two_comments_on_a_running_item_become_one_later_turn():
    async def test(scene):
        await assign(scene, "normal")
        await scene.comment("@dev one", by=seat("script"))
        await scene.comment("@dev two", by=seat("script"))
        assert running(scene) == ["ENG-1"]
        await asyncio.sleep(3 * REQUEST_S)
        (merged,) = await scene.first.recorded(types.NOTIFICATIONS_COALESCED)
        assert merged.value("count", int, 0) == 2
        assert scene.first.node.turns.tally("dev").turns == 2

    run(test, "max_concurrent: 3")


@pytest.mark.certifies(883)
def test_a_stop_and_a_note_reach_one_turn_and_a_pause_stops_all():
    async def test(scene):
        await assign(scene, *["normal"] * 3)
        turns = scene.first.node.turns.all_of("dev")
        with pytest.raises(
            Refused, match=f"runs 3 turns; choose one with --turn: {turns[0].turn_id}"
        ):
            await scene.first.one("seat.tell", handle="dev", text="Hurry")
        told = await scene.first.one("seat.tell", handle="dev", text="Hi", turn_id=turns[2].turn_id)
        assert told["turn_id"] == turns[2].turn_id
        await scene.first.one("turn.stop", handle="dev", turn_id=turns[1].turn_id)
        assert [bool(turn.stopped_by) for turn in turns] == [False, True, False]
        await scene.first.one("seat.pause", handle="dev", stop_running=True)
        await asyncio.sleep(1)
        assert all(turn.stopped_by for turn in turns)

    run(test, "max_concurrent: 4")


@pytest.mark.certifies(883)
def test_seven_items_stay_within_one_budget(model):
    async def test(scene):
        await assign(scene, *["normal"] * 7)
        await asyncio.sleep(10 * REQUEST_S)
        assert len(model.vendor.seen) == 3
        assert "budget" in await scene.first.node.holds_of("dev")

    run(test, "max_concurrent: 8, budget: {day: 3 USD}")


@pytest.mark.certifies(883)
def test_turns_that_fail_in_one_outage_lengthen_its_backoff_once(model):
    async def test(scene):
        await scene.first.one("seat.pause", handle="dev")
        await assign(scene, *["normal"] * 7)
        model.status = 401
        await scene.first.one("seat.resume", handle="dev")
        await asyncio.sleep(2)
        assert len(await started(scene)) == 7
        assert scene.first.node.outages.holding("dev").spent == 1

    run(test, "max_concurrent: 8")


@pytest.mark.certifies(883)
def test_a_hand_off_waits_for_all_turns_and_each_item_is_answered_once():
    async def test(scene):
        await assign(scene, *["normal"] * 4)
        other = next(one.node for one in scene.nodes if not one.node.turns.all_of("dev"))
        await scene.first.ask("seat.move", handle="dev", node=other.node_id)
        await asyncio.sleep(5 * REQUEST_S)
        for number in range(1, 5):
            assert len((await scene.item(f"ENG-{number}")).comments) == 1
        assert other.turns.tally("dev").turns == 2

    run(test, "max_concurrent: 3", nodes=("n1", "n2", "n3"))


@pytest.mark.parametrize(
    ("role", "said"),
    [
        ("kind: human, max_concurrent: 2", "runs no turns"),
        ("max_concurrent: 0", "1 to 32"),
        ("max_concurrent: 33", "1 to 32"),
        ("max_concurrent: 2, workspace: {repo: ., per: seat}", "cannot share a checkout"),
    ],
)
def test_a_wrong_max_concurrent_is_refused(role, said):
    with pytest.raises(CrewletError, match=said):
        parse_company(f"name: T\nroles: [{{name: Dev, {role}}}]")


# -- priority --------------------------------------------------------------------------


@pytest.mark.certifies(882)
@pytest.mark.parametrize("dev", ["", "max_concurrent: 2"])
def test_the_most_urgent_item_is_next_and_equal_ones_keep_their_order(dev):
    async def test(scene):
        await assign(scene, "normal", "low", "normal", "low", "high", "normal", "urgent")
        await asyncio.sleep(8 * REQUEST_S)
        assert await started(scene) == [1, 7, 5, 3, 6, 2, 4]

    run(test, dev)


@pytest.mark.certifies(882)
def test_an_urgent_item_passes_several_batches_and_those_that_are_fetched():
    async def test(scene):
        await assign(scene, *["normal"] * 44, "urgent")
        await asyncio.sleep(REQUEST_S)
        await assign(scene, "urgent")
        await asyncio.sleep(2 * REQUEST_S)
        assert await started(scene) == [1, 45, 46, 2]

    run(test)


@pytest.mark.certifies(882)
def test_a_priority_counts_as_it_is_now_even_if_its_change_sent_no_message():
    async def test(scene):
        await assign(scene, "normal", "urgent", "urgent", "normal", "low")
        await asyncio.sleep(REQUEST_S)
        await scene.set("ENG-3", by=seat("dev"), priority="low")
        await scene.set("ENG-5", by=seat("dev"), priority="high")
        await asyncio.sleep(4 * REQUEST_S)
        assert await started(scene) == [1, 2, 5, 4, 3]

    run(test)


@pytest.mark.certifies(882)
def test_a_low_item_goes_before_normal_ones_that_are_over_an_hour_younger():
    async def test(scene):
        await scene.first.one("seat.pause", handle="dev")
        await assign(scene, "low")
        await asyncio.sleep(3500)
        await assign(scene, "normal")
        await asyncio.sleep(200)
        await assign(scene, "normal")
        await scene.first.one("seat.resume", handle="dev")
        await asyncio.sleep(3 * REQUEST_S)
        assert await started(scene) == [2, 1, 3]

    run(test)


@pytest.mark.certifies(882)
def test_work_goes_on_by_age_while_the_tracker_does_not_answer(monkeypatch):
    async def test(scene):
        await assign(scene, "normal", "low", "urgent")
        await asyncio.sleep(3 * REQUEST_S)
        assert await started(scene) == [1, 2, 3]

    monkeypatch.setattr(priorities, "head_starts", lambda *_: asyncio.Event().wait())
    run(test)


def test_a_python_handler_keeps_the_order_of_age():
    async def test(scene):
        await scene.first.one("seat.pause", handle="script")
        await assign(scene, "low", "urgent", to="script")
        await scene.first.one("seat.resume", handle="script")
        await asyncio.sleep(5)
        assert await started(scene) == [1, 2]

    run(test)


@pytest.mark.certifies(881)
def test_waiting_through_pauses_uses_no_delivery():
    async def test(scene):
        await assign(scene, *["normal"] * 4)
        for _ in range(4):
            await scene.first.one("seat.pause", handle="dev")
            await asyncio.sleep(REQUEST_S)
            await scene.first.one("seat.resume", handle="dev")
            await asyncio.sleep(1)
        events = await scene.first.recorded(types.AGENT_TURN_STARTED)
        assert [event.value("attempt", int, 0) for event in events] == [1, 1, 1, 1]

    run(test)


# -- what people are shown -------------------------------------------------------------


async def waits_for(scene):
    rows = await scene.first.ask("seat.waiting", handle="dev")
    return [(row["conversation"].partition(":")[2], row["waits_for"]) for row in rows]


@pytest.mark.certifies(884)
def test_a_waiting_message_says_what_is_running_and_how_many_go_first():
    async def test(scene):
        await assign(scene, "normal", "low", "normal")
        await chat(scene)
        await assign(scene, "urgent")
        for _ in scene.nodes:
            scene.nodes.reverse()
            assert await waits_for(scene) == [
                ("ENG-4", "Dev is working on ENG-1"),
                ("ENG-3", "Dev is working on ENG-1; 1 ahead"),
                ("c1", "Dev is working on ENG-1; 2 ahead"),
                ("ENG-2", "Dev is working on ENG-1; 3 ahead"),
            ]
        await scene.first.one("seat.pause", handle="dev")
        assert (await waits_for(scene))[0] == ("ENG-4", "Dev takes no messages (held: paused)")

    run(test, nodes=("n1", "n2"))


@pytest.mark.certifies(884)
def test_all_turns_are_shown_and_no_item_is_ahead_of_a_chat():
    async def test(scene):
        await assign(scene, "normal", "normal")
        for id in ("c1", "c1", "c2"):
            await chat(scene, id)
        assert (await waits_for(scene))[1:] == [
            ("c1", "Dev is working on ENG-1, an earlier message"),
            ("c2", "Dev is working on ENG-1, a chat; 1 ahead"),
        ]
        reasons = await scene.first.ask("why", handle="dev")
        item, talk = [one["text"] for one in reasons if one["code"] == "working"]
        assert "of tracker:ENG-1" in item and "of chat:c1" in talk
        (busiest,) = (await scene.first.one("top"))["busiest"]
        assert busiest["state"] == "working (tracker:ENG-1, chat:c1)"

    run(test, "max_concurrent: 2")


def test_a_pause_and_its_end_say_why_and_by_whom():
    async def test(scene):
        await scene.first.node.pauses.pause("dev", "laptop", seat="ada")
        assert (await scene.first.one("seat.pause", handle="dev", reason="Freeze"))["changed"]
        assert not (await scene.first.one("seat.pause", handle="dev"))["changed"]
        assert "UTC (Freeze): " in (await scene.first.one("why", handle="dev"))["text"]
        await scene.first.one("seat.resume", handle="dev")
        paused, amended = await scene.first.recorded(types.SEAT_PAUSED)
        (resumed,) = await scene.first.recorded(types.SEAT_RESUMED)
        assert paused.value("actor_seat", str, "") == "ada"
        assert amended.summary.endswith("paused dev: Freeze")
        assert resumed.value("paused_by", str, "") == "laptop"
        assert resumed.value("reason", str, "") == "Freeze"

    run(test)
