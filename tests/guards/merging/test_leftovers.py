"""Passed work that no item looks after: its rules, its holds and its row in the report."""

from asyncio import sleep
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from actors.system import run_virtual
from crewlet.agents.conversation.origins import Origin as Saved
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.features.landing.checks.machine import inputs, leftover_rules, sentences
from crewlet.features.landing.checks.machine.landing import LastTurn
from crewlet.features.landing.checks.machine.rules import step
from crewlet.features.landing.checks.people import colleagues
from crewlet.features.landing.checks.upgrade.fields import was_overlooked
from crewlet.features.supervision.report import branches
from crewlet.turns.inquiries.rules import reply_id
from crewlet.turns.runs.state_machine import Origin
from tests.features.landing.checks.exploration import (
    HOLD,
    ITEM,
    SOURCE,
    START,
    decided,
    finding,
    work,
)
from tests.features.landing.checks.test_controller import controller_of, in_shop
from tests.guards.merging.rows import (
    APPROVED,
    FAILED,
    PASS,
    PASSED,
    PUSHED,
    SUBMITTED,
    UNCLAIMED,
    at,
    expect,
    expect_stale,
)

TASK = LastTurn(origin=Origin(turn_id="t"), conversation="event:1", began=at(10))
ASKED = replace(SOURCE, origin=replace(SOURCE.origin, chain=("lead",)), is_trusted=True)
ALONE = replace(PUSHED, items=(), claimed_commit="", last_turn=TASK)


def after(landing, *given):
    for one in given:
        landing = replace(step(landing, one), effects=())
    return landing


def passes(merge="auto", hold=None):
    return inputs.Passed(PASS, merge, in_turn=True, hold=hold)


OFFERED = after(ALONE, passes())
HELD = after(ALONE, passes(hold=HOLD))
EXPIRED = after(OFFERED, decided(OFFERED, "expired"))
OVERTAKEN = after(HELD, inputs.Pushed(work("b")))
ASIDE = after(replace(UNCLAIMED, is_by_non_assignee=True, state="withdrawn"), passes())
LEFT = inputs.LeftOver(at(50))


@pytest.mark.certifies(1945)
def test_a_pass_is_remembered_until_it_is_merged_refused_or_taken_back():
    sent_back = after(OFFERED, decided(OFFERED, "no", "Add VAT"))
    of_a_release = after(replace(OFFERED, unmerged_commit=""), decided(OFFERED, "expired"))
    for landing in (OFFERED, HELD, EXPIRED, OVERTAKEN, ASIDE, sent_back, of_a_release):
        expect(landing, is_unmerged=True, unmerged_commit="a")
    for landing, given in [
        (ALONE, passes("off")),
        (PUSHED, passes("ask")),
        (OFFERED, decided(OFFERED, "no")),
        (OFFERED, inputs.Merged(finding("merged", "a"))),
        (OVERTAKEN, inputs.Unchanged(finding("unchanged", "b"), "auto")),
        (after(EXPIRED, LEFT), inputs.Cleared()),
    ]:
        expect(step(landing, given), unmerged_commit="", left_over_at=None)


@pytest.mark.certifies(1945)
def test_work_rests_if_only_a_turn_would_move_it():
    resting = (EXPIRED, OVERTAKEN, ASIDE, FAILED, replace(APPROVED, in_turn=True))
    moving = (OFFERED, HELD, APPROVED, SUBMITTED, step(OFFERED, decided(OFFERED, "expired")))
    assert tuple(filter(leftover_rules.needs_further_turn, (*resting, *moving))) == resting
    for given in (decided(EXPIRED, "yes"), inputs.Pushed(work("b"))):
        expect(after(EXPIRED, LEFT, given), left_over_at=None)


@pytest.mark.certifies(1943)
def test_help_on_an_item_is_offered_and_no_claim_merges_it():
    answer = inputs.Answered(
        last_turn=ASKED, base="main", claim="new", may_offer_delegated_work=True
    )
    landing = after(ALONE, answer, passes())
    expect(
        landing,
        state="waiting",
        delegated_from="ENG-1",
        last_turn__is_trusted=True,
        needs_claim=False,
    )
    expect(step(ALONE, replace(answer, has_outsider_text=True)), last_turn__is_trusted=False)
    in_a_chat = replace(ASKED, origin=replace(ASKED.origin, conversation_identity="chat:a"))
    for other in (
        {"may_offer_delegated_work": False},
        {"last_turn": SOURCE},
        {"last_turn": in_a_chat},
    ):
        expect(after(ALONE, replace(answer, **other), passes()), state="passed", delegated_from="")
    expect(step(ALONE, replace(answer, items=(ITEM,))), delegated_from="")
    expect(step(START, answer), delegated_from="")


@pytest.mark.certifies(1946)
def test_stranded_work_needs_a_yes_from_then_on():
    landing = after(HELD, inputs.Stranded(("a2a-1",)))
    expect(
        landing,
        state="waiting",
        check__obstacle=sentences.STRANDED,
        last_turn__abandoned_questions=("a2a-1",),
    )
    claim = inputs.Answered(last_turn=TASK, base="main", claim="new")
    expect(after(landing, claim, passes()), state="waiting")
    old = replace(after(replace(ALONE, last_turn=ASKED), passes()), unmerged_commit="")
    assert was_overlooked(old)
    expect(step(old, inputs.Stranded(())), state="waiting", delegated_from="ENG-1")
    for other in (after(ALONE, passes("off")), PASSED, ALONE, replace(OFFERED, unmerged_commit="")):
        assert not was_overlooked(other)
    for other in (OFFERED, replace(HELD, work=ALONE.work), replace(HELD, work=FAILED.work)):
        expect_stale(other, inputs.Stranded(()))


@pytest.mark.certifies(1941)
@pytest.mark.parametrize(
    ("facts", "holds"),
    [
        ({}, True),
        ({"in_ledger": True}, False),
        ({"in_ledger": True, "replied": 11}, True),
        ({"triggers": (reply_id("c"),)}, False),
        ({"given_up": ("c",), "replied": 11}, False),
        ({"has_model": False}, False),
        ({"saved": Saved("event:2")}, False),
        ({"saved": None}, False),
        ({"conversation": "chat:a", "saved": Saved("chat:a")}, False),
    ],
)
def test_a_reply_to_an_earlier_turn_holds_until_a_turn_has_had_it(monkeypatch, facts, holds):
    reply = SimpleNamespace(at=at(facts.get("replied", 5)))
    channel = {"id": "c", "asker": "dev", "asked_in": "", "turn_id": "first", "state": "closed"}
    stored = SimpleNamespace(channel=SimpleNamespace(**channel, reply=reply))
    monkeypatch.setattr(ChannelStore, "all", AsyncMock(return_value=[stored]))
    saved = AsyncMock(return_value=facts.get("saved", Saved("event:1")))
    monkeypatch.setattr(colleagues, "saved_origin", saved)
    host = SimpleNamespace(
        store=None,
        is_agent_or_program=lambda seat: facts.get("has_model", True),
        ledger=SimpleNamespace(has=AsyncMock(return_value="in_ledger" in facts)),
    )
    source = replace(
        TASK,
        origin=replace(TASK.origin, triggers=facts.get("triggers", ())),
        conversation=facts.get("conversation", "event:1"),
        abandoned_questions=facts.get("given_up", ()),
    )

    async def main():
        assert (
            bool(await colleagues.unsettled_questions(host, replace(ALONE, last_turn=source)))
            == holds
        )

    run_virtual(main)


def test_a_row_says_why_the_branch_is_left_and_what_to_do():
    skipped = replace(EXPIRED, work=replace(EXPIRED.work, check=replace(PASS, skipped=True)))
    for landing, words, command in [
        (OVERTAKEN, "passed its check at a, and is not merged: its task has", "turn show t"),
        (EXPIRED, "its request has expired", f"approve {OFFERED.request}"),
        (skipped, "was not checked", f"approve {OFFERED.request}"),
        (ASIDE, "ENG-1 was finished without it", "work show ENG-1"),
    ]:
        assert branches.need_of(landing, has_seat=True) is None
        need = branches.need_of(after(landing, LEFT), has_seat=True)
        assert words in need.text and need.command == f"crewlet {command}"
        assert "was removed" in branches.need_of(landing, has_seat=False).text
    assert not any(branches.need_of(landing, has_seat=False) for landing in (OFFERED, ALONE))


@pytest.mark.certifies(1945)
def test_the_report_has_the_newest_branches_of_its_period(monkeypatch):
    monkeypatch.setattr(branches, "MAX_BRANCHES", 2)

    async def test(team):
        controller = controller_of(team)
        times = []
        for name in "xyz":
            await sleep(1)
            times.append(controller.host.clock.now())
            landing = replace(OVERTAKEN, work=replace(OVERTAKEN.work, branch=name))
            await controller.apply(landing, inputs.LeftOver(times[-1]))
        older, newest = await branches.unmerged_branches(controller.host, times[0])
        assert older.text.startswith("y ") and older.text.endswith("older, not listed: 1")
        assert await branches.unmerged_branches(controller.host, times[2]) == [newest]
        await controller.apply(landing, inputs.Cleared())
        assert len(await controller.store.unmerged()) == len(controller.unmerged) == 2

    in_shop(test)


def test_failed_work_and_an_items_work_were_not_overlooked():
    old = replace(OFFERED, state="withdrawn", unmerged_commit="")
    assert was_overlooked(old)
    failed = replace(old.work, check=replace(old.check, verdict="failed"))
    for other in (replace(old, work=failed), replace(old, items=(ITEM,))):
        assert not was_overlooked(other)
