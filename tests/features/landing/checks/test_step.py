"""The rules of a landing, as properties of every step that its inputs can reach. No git."""

from pathlib import Path
from typing import get_args

import msgspec
import pytest
from msgspec.structs import replace

from crewlet.features.landing.checks.machine import inputs, rules
from crewlet.features.landing.checks.machine.landing import (
    ENDED_STATES,
    EndRequest,
    Landing,
    SetState,
    State,
)
from tests.features.landing.checks.exploration import (
    ITEM,
    START,
    answered,
    decided,
    finding,
    page,
    steps,
    work,
)

pytestmark = pytest.mark.quick


def each(condition):
    found = list(filter(condition, steps()))
    assert found
    return found


def pushes():
    """The node pushes only if a pass leaves the row approved."""
    return each(lambda one: isinstance(one.given, inputs.Passed) and one.new.state == "approved")


def test_every_state_is_reached():
    assert {one.new.state for one in steps()} == set(get_args(State))


def test_the_table_of_states_is_current():
    assert (Path(__file__).parents[4] / "docs/internals/landing.md").read_text() == page()


def test_a_row_is_stored_with_its_effects():
    for one in {tuple(one.effects): one for one in steps()}.values():
        assert msgspec.json.decode(msgspec.json.encode(one.new), type=Landing) == one.new


@pytest.mark.certifies(843)
def test_only_the_head_that_passed_is_pushed():
    for one in pushes():
        assert one.given.check_result.head == one.new.head
        assert one.given.merge != "off"


@pytest.mark.certifies(840)
def test_a_turn_that_lands_its_work_records_one_verdict():
    for one in pushes():
        assert "Record" not in one.effects
    for one in each(lambda one: one.name == "the base has it"):
        assert one.effects.count("Record") == 1


@pytest.mark.certifies(844, 845)
def test_without_a_yes_for_this_change_and_base_only_undoubted_work_of_auto_is_pushed():
    for one in pushes():
        if not one.past.has_yes:
            assert one.given.merge == "auto"
            assert not one.given.check_result.doubt
            assert not one.past.was_asked


@pytest.mark.certifies(842)
def test_only_claimed_work_is_pushed():
    for one in pushes():
        assert one.past.has_yes or one.new.claimed_states == {ITEM.key: "done"}


@pytest.mark.certifies(952)
def test_held_work_is_neither_pushed_nor_offered():
    for one in each(lambda one: one.name == "a pass with a hold" and not one.past.has_yes):
        assert one.new.state not in ("approved", "waiting")


@pytest.mark.certifies(952)
def test_a_claim_from_before_the_news_pushes_nothing():
    for one in pushes():
        assert one.past.has_yes or not one.past.has_news


@pytest.mark.certifies(951)
def test_a_yes_approves_passed_work_also_after_a_no_or_in_a_hold():
    rows = [one.new for one in each(lambda one: one.new.state in ("waiting", "declined", "held"))]
    for landing in (landing for landing in rows if landing.work.verdict == "passed"):
        assert rules.step(landing, decided(landing, "yes")).state == "approved"


@pytest.mark.certifies(844)
def test_only_a_reason_or_a_failure_wakes_the_agent():
    names = {one.name for one in each(lambda one: "Wake" in one.effects)}
    assert names == {"a reason", "a failure, for the agent", "the reviewer's no"}


@pytest.mark.certifies(844)
def test_a_reason_is_on_the_item_before_the_agent_wakes():
    for one in each(lambda one: one.name == "a reason"):
        assert one.effects[-3:] == ["Comment", "SetState", "Wake"]


def test_a_request_lasts_as_long_as_its_row_waits():
    for one in each(lambda one: "waiting" in (one.old.state, one.new.state)):
        assert ("Ask" in one.effects) == (one.old.state != "waiting")
        if one.new.state not in ("waiting", "approved") and one.name != "a new assignee":
            assert EndRequest(one.old.request) in one.new.effects


@pytest.mark.certifies(846)
def test_a_closed_item_ends_its_landing():
    for one in each(lambda one: isinstance(one.given, inputs.Withdrawn)):
        assert one.new.state in ENDED_STATES
    for one in each(lambda one: one.old.state in ENDED_STATES):
        assert one.new.state not in ("approved", "waiting")


@pytest.mark.certifies(842)
def test_with_merge_only_the_merge_closes_an_item():
    names = {one.name for one in each(lambda one: SetState(ITEM.key, "done") in one.new.effects)}
    assert names == {"the base has it", "a pass, `off`"}


@pytest.mark.certifies(848)
def test_a_repeated_answer_or_merge_has_no_effect():
    for one in each(lambda one: one.name == "the base has it" or getattr(one.given, "run_id", "")):
        landing = replace(one.new, effects=())
        assert rules.step(landing, one.given) == landing


@pytest.mark.certifies(841)
def test_a_claim_survives_a_failure():
    for one in each(lambda one: isinstance(one.given, inputs.Failed)):
        assert one.new.claimed_states == one.old.claimed_states


@pytest.mark.certifies(953)
def test_new_work_reopens_a_merged_item():
    for one in each(lambda one: one.name == "a new commit"):
        assert ("Reopen" in one.effects) == (one.old.state == "merged")


def test_a_replay_keeps_a_yes_and_needs_a_new_pass():
    for one in each(lambda one: one.name == "a replay" and one.old.state == "approved"):
        assert one.new.approved_by == one.old.approved_by
        assert one.new.check is None


@pytest.mark.certifies(849)
@pytest.mark.parametrize("head", ["1", "", "the base's"])
def test_a_merged_branch_keeps_its_diff_and_its_verdict(head):
    landing = START
    for given in (
        inputs.Pushed(work("1")),
        answered("done"),
        inputs.Merged(finding("merged", "1")),
    ):
        landing = rules.step(landing, given)
    later = rules.step(landing, inputs.Pushed(replace(work(head), files=())))
    assert later.work == landing.work
