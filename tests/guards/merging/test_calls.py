"""A verdict on a tool call or a question serves that one, in its conversation and for a day."""

from asyncio import sleep
from datetime import timedelta
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from crewlet.agents.models.reply import Call
from crewlet.errors import StoreUnavailable
from crewlet.events import types
from crewlet.features.approvals import answers
from crewlet.features.approvals import approvals as module
from crewlet.features.approvals.answers import TakeVerdicts
from crewlet.turn import Suspend
from crewlet.turns.context import fence_of
from crewlet.turns.contract.turn import state_of
from crewlet.turns.runs.runs import Runs
from tests.features.approvals.office import MERGE, approvals, in_office
from tests.guards.merging.rows import at
from tests.guards.virtual import virtual

YES = "crewlet approve"


def test_a_call_that_is_too_long_to_show_is_refused(monkeypatch):
    monkeypatch.setattr(module, "MAX_QUESTION_CHARS", len("{}"))

    async def handler(office, turn):
        await office.call(turn)
        return await office.call(turn, Call("c", "merge", "{}"))

    async def test(office):
        await office.say("bob", "@dev merge it")
        assert len(await office.waiting()) == 1
        assert ["too long" in one for one in office.told] == [True]

    in_office(test, handler)


def test_a_call_with_the_id_of_another_does_not_get_its_approval(monkeypatch):
    monkeypatch.setattr(module, "run_id_of", lambda *_: "approval-0123456789")

    async def handler(office, turn):
        if "approved" in turn.text:
            await office.call(turn, Call("c", "merge", "{}"))
            await office.call(turn, Call("c", "delete", MERGE.arguments))
        return await office.call(turn)

    async def test(office):
        await office.say("bob", "@dev merge it")
        await office.say("bob", "@dev merge it", issue=8)
        await office.answer("yes")
        assert office.made == [("dev", MERGE.arguments)]
        assert ["another run" in one for one in office.told] == [True] * 3

    in_office(test, handler)


def test_an_old_approval_releases_no_call(monkeypatch):
    monkeypatch.setattr(module, "KEPT", timedelta(seconds=1))

    async def handler(office, turn):
        await sleep(2)
        return await office.call(turn)

    async def test(office):
        await office.say("bob", "@dev merge it")
        await office.answer("yes")
        assert not office.made and await office.waiting()

    in_office(test, handler)


def test_a_refusal_stands_for_its_turn_and_no_longer():
    async def handler(office, turn):
        await office.call(turn, key="first")
        return await office.call(turn, key="second")

    async def test(office):
        await office.say("bob", "@dev merge it")
        await office.answer("no")
        assert len(office.told) == 2 and not await office.waiting()
        await office.say("bob", "@dev ask again")
        assert len(office.told) == 2 and not office.made and await office.waiting()

    in_office(test, handler)


def test_a_request_names_its_own_task_and_the_seats_owner():
    async def test(office):
        for issue in (7, 8):
            await office.say("bob", "@dev merge it", issue=issue, wait_s=2)
        for text in ("one", "two"):
            await office.first.one("send", handle="dev", text=text)
            await sleep(2)
        origins = {one.origin.turn_id: one.origin for one in office.first.node.parts.runs.of("dev")}
        assert len(origins) == 4
        turn = office.turns[0]
        origin = origins[turn.turn_id]
        assert origin.triggers == (turn.events[0].id,)
        assert origin.partition_key == turn.conversation.partition_key
        assert origin.epoch > 0 and origin.agent_id == office.company.seat("dev").agent_id

    in_office(test)


def test_a_question_is_asked_once_and_its_answer_is_never_made_up():
    async def handler(office, turn):
        if "which port" not in turn.text:
            return "done"
        parked = await approvals(turn).ask_person(turn, "Port?", fence=fence_of(turn))
        office.service = approvals(turn)
        return Suspend(parked.run_id)

    async def test(office):
        await office.say("bob", "@dev which port")
        await office.say("bob", "@dev which port")
        service, turn = office.service, office.turns[0]
        (id,) = (one["run_id"] for one in await office.waiting())
        assert await service.answer_of(turn, id) is await service.verdict_of(turn, id) is None
        await office.answer("8080")
        assert "8080" in await service.answer_of(turn, id)
        assert (await service.verdict_of(turn, id)).text == "8080"
        assert "no longer known" in await service.answer_of(turn, "gone")
        assert (await service.verdict_of(turn, "gone")).answer == "expired"

        assert (await service.ask_person(turn, "Port?", fence=None)).run_id == id
        assert not await office.waiting()
        await office.say("bob", "@dev which port now")
        assert await office.waiting()

    in_office(test, handler)


@pytest.mark.certifies(2564)
@pytest.mark.parametrize(
    ("comments", "is_taken"), [([YES], True), (["Thanks!", YES], True), (["Docs too", YES], False)]
)
def test_a_yes_to_a_paused_seat_overtakes_no_other_words(comments, is_taken):
    async def test(office):
        await office.say("bob", "@dev merge it")
        await office.first.ask("seat.pause", handle="dev")
        for text in comments:
            await office.say("ada", await office.yes() if text == YES else text, wait_s=6)
        conversation = office.turns[0].conversation.conversation_identity
        await office.first.node.parts.features.get(TakeVerdicts).take_ahead(
            "dev", {conversation}, None
        )
        assert bool(await office.waiting()) != is_taken

    in_office(test)


@pytest.mark.parametrize("verdict", [YES, "crewlet refuse"])
def test_a_verdict_from_before_the_request_decides_nothing(verdict):
    async def slow(office, turn):
        await sleep(8)
        return await office.call(turn)

    async def test(office):
        await office.say("bob", "@dev merge it")
        await office.say("ada", f"@dev {verdict}", wait_s=20)
        assert not office.made and await office.waiting()

    in_office(test, slow)


def test_a_no_during_an_outage_of_the_store_is_not_lost(monkeypatch):
    async def test(office):
        await office.say("bob", "@dev merge it")
        with monkeypatch.context() as patch:
            patch.setattr(Runs, "decide", AsyncMock(side_effect=StoreUnavailable("down")))
            await office.say("ada", "crewlet refuse not today")
        await sleep(5)
        assert ["not today" in one for one in office.told] == [True]

    in_office(test)


def test_a_verdict_after_a_colleagues_answer_returns_to_the_first_conversation():
    events = [
        SimpleNamespace(
            id="a", type=types.A2A_MESSAGE, metadata={"asked_in": "slack:a", "triggers": ["x"]}
        ),
        SimpleNamespace(id="b", type=types.RUN_COMPLETED, metadata={"triggers": ["first"]}),
        SimpleNamespace(id="c", type=types.RUN_FAILED, metadata={}),
    ]
    for key, partition in [("", "slack:a"), ("own", "own")]:
        turn = Mock(events=events, conversation=Mock(partition_key=key, conversation_identity=""))
        origin = module.origin_of_request(turn, Mock(), "n1", None)
        assert (origin.partition_key, origin.triggers) == (partition, ("first", "a", "b", "c"))


@pytest.mark.parametrize(("id", "made"), [(MERGE.id, 2), ("another", 1)])
def test_the_rerun_of_a_turn_gets_its_approval_only_for_the_same_call(id, made):
    async def handler(office, turn):
        await office.call(turn)
        state_of(turn).approvals_given.clear()  # as after a crash
        return await office.call(turn, Call(id, MERGE.name, MERGE.arguments))

    async def test(office):
        await office.say("bob", "@dev merge it")
        await office.answer("yes")
        assert len(office.made) == made

    in_office(test, handler)


@pytest.mark.parametrize(("said", "is_told"), [("Use tabs", False), ("crewlet approve", True)])
@virtual
async def test_words_get_no_hint_about_the_request_to_merge_that_they_end(
    monkeypatch, said, is_told
):
    monkeypatch.setattr(answers, "_was_open", lambda run, event: True)
    monkeypatch.setattr(answers, "_is_namesake", lambda run, act: False)
    monkeypatch.setattr(answers, "_item_key_of", lambda event: "ENG-1")
    stage = AsyncMock()
    stage._runs.all.return_value = []
    stage._host.ledger.has.return_value = False
    run = Mock(run_id="r", of=["ada"], opened_at=at(0), request=Mock(tool=answers.MERGE))
    act = Mock(said=said, person="ada", agent="", is_bot=False)
    await answers.TakeVerdicts._say_still_open(stage, [run], Mock(), act)
    assert stage._notifier.still_open.called is is_told
