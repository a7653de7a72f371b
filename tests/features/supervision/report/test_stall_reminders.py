"""A stalled item is chased once, and then goes to a person."""

from asyncio import sleep

import pytest

from crewlet.agents.models.scripted import Step
from crewlet.errors import StoreUnavailable
from crewlet.features.landing.stalls import reminders, survey
from crewlet.features.work.tracker.arguments import ListEdit
from crewlet.storage.statelog.envelope import OPERATOR, SEAT, Author
from tests.features.supervision.report.night import COMPANY, NOTIFY, idle, play
from tests.features.work.wakes.scene import ADA, seat

pytestmark = [pytest.mark.slow, pytest.mark.certifies(920)]

DEV_IN_A_TURN = Author(name="dev", role=SEAT, seat="dev", turn="t-1")


def test_a_forgetful_agent_finishes_after_one_chase():
    async def test(night):
        await night.new(assignee="dev", wait_s=95)
        assert await night.reminders() == []
        assert await night.waits() == {"ENG-1": "stalled"}
        await sleep(400)
        assert await night.reminders() == [""]
        assert "nothing will move this item" in night.model.requests[1].text
        assert (await night.item()).state == "done"

    play(test, "Later.", Step("work_update", {"key": "ENG-1", "state": "done"}), "Done.")


@pytest.mark.quick
@pytest.mark.parametrize("nodes", [("n1",), ("n1", "n2")])
def test_an_agent_that_never_works_costs_two_turns_and_one_question(nodes):
    async def test(night):
        await night.new(assignee="dev", wait_s=170)
        await night.replace_node("n3")
        await sleep(600)
        assert await night.reminders() == ["", "ada"]
        assert len(night.model.requests) == 2
        assert (await night.item()).state == "todo"
        assert await night.needs() == [("asked", "ENG-1")]
        assert [one["kind"] for one in night.notices] == ["change"]
        await night.set(state="dropped", by=ADA)
        assert await night.needs() == []

    play(test, more=NOTIFY, nodes=nodes)


@pytest.mark.parametrize(
    ("act", "second"),
    [
        (lambda night: night.comment("Go on", by=ADA), ""),
        (lambda night: night.set(assignee="ops", by=seat("dev")), ""),
        (lambda night: night.comment("Soon", by=seat("dev")), "ada"),
        (lambda night: night.set(state="doing", by=DEV_IN_A_TURN), "ada"),
        (lambda night: night.set(state="doing", by=Author(name="dev", role=OPERATOR)), ""),
    ],
)
def test_only_a_person_or_a_new_assignee_starts_the_count_again(act, second):
    async def test(night):
        await night.new(assignee="dev", wait_s=170)
        await act(night)
        await sleep(170)
        assert await night.reminders() == ["", second]

    play(test)


@pytest.mark.parametrize(
    ("act", "code"),
    [
        (lambda night: night.set(blocked_by=ListEdit(add=("ENG-2",))), "blocked"),
        (lambda night: night.set("ENG-2", parent="ENG-1"), "parts"),
        (lambda night: night.comment("Which?", ask="code", by=seat("dev")), "question"),
        (lambda night: night.first.ask("seat.pause", handle="dev"), "held"),
        (lambda night: night.set(assignee="code"), "stalled"),
        (lambda night: night.set(state="review"), None),
    ],
)
def test_an_item_that_waits_for_something_is_not_chased(act, code):
    async def test(night):
        await night.new(assignee="dev")
        await night.new(assignee="ada")
        await act(night)
        await sleep(250)
        assert await night.reminders() == []
        assert (await night.waits()).get("ENG-1") == code

    play(test)


async def slow(request):
    await sleep(50)
    return Step("work_list", {"text": str(len(request.results))})


def test_a_long_turn_and_the_item_behind_it_are_not_chased():
    async def test(night):
        await night.new(assignee="dev")
        await night.new(assignee="dev", wait_s=200)
        assert await night.waits() == {"ENG-1": "working", "ENG-2": "queued"}
        assert await night.reminders() == await night.reminders("ENG-2") == []

    play(test, slow)


def test_an_item_that_a_person_has_stopped_is_only_listed():
    async def test(night):
        await night.new(assignee="dev")
        (turn,) = night.first.node.turns.all_running()
        await night.first.ask("turn.stop", handle="dev", turn_id=turn.turn_id)
        await sleep(300)
        assert await night.reminders() == []
        assert await night.waits() == {"ENG-1": "stopped"}

    play(test, slow)


def test_an_item_that_waits_for_a_run_is_not_chased():
    async def test(night):
        args = {"title": "Dear", "assignee": "dev", "budget_usd": 0.01}
        await night.first.one("state.write", verb="work.new", args=args)
        await sleep(300)
        assert await night.reminders() == []
        assert [kind for kind, _ in await night.needs()] == ["approval"]

    play(test)


def test_an_item_from_before_the_upgrade_is_only_listed():
    async def test(night):
        await night.new(assignee="dev")
        await survey.REMINDED_FROM.delete(night.first.node.broker.store, "")
        await night.replace_node("n2")
        await sleep(300)
        assert await night.reminders() == []
        assert await night.waits() == {"ENG-1": "stalled"}

    play(test)


def test_a_seat_gets_one_chase_in_a_sweep():
    async def test(night):
        for handle in ("dev", "dev", "ops"):
            await night.new(assignee=handle, wait_s=1)
        await sleep(140)
        assert [await night.reminders(f"ENG-{n}") for n in (1, 2, 3)] == [[""], [], [""]]

    play(test)


def test_zero_turns_the_chase_off():
    async def test(night):
        await night.new(assignee="dev", wait_s=200)
        assert await night.reminders() == []

    play(test, company=COMPANY.replace("after_s: 100", "after_s: 0"))


def test_nothing_is_chased_while_a_fact_cannot_be_read(monkeypatch):
    async def broken(*_):
        raise StoreUnavailable("no leader")

    async def test(night):
        monkeypatch.setattr(night.first.node.runs, "all", broken)
        await night.new(assignee="dev", wait_s=300)
        assert await night.reminders() == []
        monkeypatch.undo()
        await sleep(65)
        assert await night.reminders() == [""]

    play(test)


def test_without_a_human_the_item_is_listed_and_sent_once():
    async def test(night):
        await night.new(assignee="dev", wait_s=800)
        assert await night.needs() == [("stalled", "ENG-1")]
        assert night.texts("alarm") == [
            "ENG-1 Fix it: nothing will move it (`crewlet work show ENG-1`)"
        ]

    play(test, company=COMPANY.replace("  - {name: Ada, kind: human}\n", ""), more=NOTIFY)


async def was_for_insiders(night, key):
    parts = night.first.node.parts
    (row,) = await reminders._events(parts._host(), "dev", f"tracker:{key}")
    assert "nothing will move" in row.text
    return row.insiders


@pytest.mark.quick
@pytest.mark.parametrize("outsider", [False, True])
def test_a_chase_has_the_rights_of_the_last_wake(outsider):
    async def test(night):
        await night.new(assignee="ada")
        await night.new(assignee="dev", blocked_by=("ENG-1",))
        by = Author(name="dev", role=SEAT, seat="dev", outsider=outsider)
        await night.set(state="done", by=by, wait_s=170)
        assert await was_for_insiders(night, "ENG-2") is not outsider

    play(test)


@pytest.mark.parametrize("sender", ["ada", "stranger"])
def test_an_item_that_a_seat_gave_itself_has_the_rights_of_that_turn(sender):
    async def test(night):
        await night.say(sender, "@dev file an item for yourself", wait_s=170)
        assert await was_for_insiders(night, "ENG-1") is (sender == "ada")

    company = COMPANY
    for name in ("Ada", "Dev"):
        company = company.replace(name, f"{name}, contact: {{github_login: {name.lower()}}}")
    more = 'integrations: {github: {secret: "${SECRET}"}}\nwork_tools: all\n'
    play(
        test,
        Step("work_create", {"title": "Mine", "assignee": "dev"}),
        idle,
        company=company,
        more=more,
    )


def test_a_deadline_does_not_delay_the_chase():
    async def test(night):
        await night.new(assignee="dev", due="2999-01-01", wait_s=170)
        assert await night.reminders() == [""]

    play(test)


def test_a_chase_is_counted_whatever_its_words(monkeypatch):
    async def test(night):
        await night.new(assignee="dev", wait_s=500)
        assert await night.reminders() == ["", "ada"]

    monkeypatch.setattr(reminders, "_STALLED", "the item rests")
    play(test)


@pytest.mark.quick
@pytest.mark.certifies(1762)
def test_the_question_is_withdrawn_once_the_item_is_in_review():
    async def test(night):
        await night.new(assignee="dev", wait_s=600)
        assert await night.needs() == [("asked", "ENG-1")]
        await night.set(state="review", by=DEV_IN_A_TURN)
        await sleep(70)
        assert await night.needs() == [("review", "ENG-1")]
        assert not (await night.item()).questions

    play(test)
