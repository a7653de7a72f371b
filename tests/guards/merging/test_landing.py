"""What a turn, a check and a change of the item do to a landing."""

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import inputs, sentences
from crewlet.features.landing.checks.machine.landing import SetState
from crewlet.features.landing.checks.machine.rules import MAX_MERGES, MAX_STARTS, step
from crewlet.turns.contract.branch import MergeRecord
from tests.features.landing.checks.exploration import (
    HOLD,
    ITEM,
    SOURCE,
    START,
    answered,
    finding,
    work,
)
from tests.guards.merging.rows import (
    APPROVED,
    CHAT,
    DECLINED,
    DONE,
    FAILED,
    FAILURE,
    MERGED,
    PASS,
    PASSED,
    PUSHED,
    REQUEST,
    SECOND,
    SUBMITTED,
    UNCLAIMED,
    WAITING,
    WITHDRAWN,
    YES,
    expect,
    expect_stale,
)


def passed(merge="auto", *, in_turn=True, **more):
    return inputs.Passed(PASS, merge, in_turn, **more)


def failed(mender, *, in_turn=False, **more):
    return inputs.Failed(replace(FAILURE, **more), mender, in_turn)


# -- the agent works -------------------------------------------------------------------


def test_work_is_judged_from_where_its_unmerged_part_began():
    started = inputs.Started("next", ("old",), tip="tip")
    dirty = replace(MERGED, work=replace(MERGED.work, unpushed="1 file"))
    expect(step(replace(START, base=""), started), starts=("tip", "old"), base="next")
    expect(step(START, replace(started, tip="")), starts=("old",))
    expect(step(PUSHED, started), starts=("m", "old"), base="main")
    expect(step(MERGED, started), starts=("tip", "m", "old"))
    expect(step(dirty, started), starts=("m", "old"))
    expect(step(dirty, replace(started, has_tip=True)), starts=("tip", "m", "old"))


def test_an_old_branch_does_not_grow_its_row_without_bound():
    starts = step(PUSHED, inputs.Started("main", (*map(str, range(999)), "last"))).starts
    assert (len(starts), starts[0], starts[-1]) == (MAX_STARTS, "m", "last")
    landing = replace(MERGED, merges=(MergeRecord("x", "y"),) * MAX_MERGES)
    merges = step(landing, inputs.Pushed(work("b"))).merges
    assert (len(merges), merges[-1]) == (MAX_MERGES, MergeRecord("a", "n"))


def test_a_new_assignee_does_not_lose_a_branch_that_an_assignee_has_made():
    aside = inputs.Started("main", (), (ITEM, SECOND), is_by_non_assignee=True)
    expect(step(START, aside), is_by_non_assignee=True, made_for_item=ITEM.id, items=(ITEM, SECOND))
    expect(
        step(replace(PUSHED, is_by_non_assignee=True), aside),
        is_by_non_assignee=True,
        items=(DONE, SECOND),
    )
    expect(step(START, replace(aside, is_by_non_assignee=False)), is_by_non_assignee=False)
    expect(step(PUSHED, aside), is_by_non_assignee=False)
    expect(step(replace(START, made_for_item=ITEM.id), aside), is_by_non_assignee=False)


def test_a_commit_that_missed_the_merge_is_new_work_only_in_the_next_turn():
    landing, pushed = replace(MERGED, late_commit="b"), inputs.Pushed(work("b"), (ITEM,))
    assert step(step(landing, inputs.Started("main", ())), pushed) == landing
    expect(step(step(landing, inputs.Started("main", (), tip="n")), pushed), "Reopen", head="b")
    expect(step(landing, inputs.Pushed(work("c"))), late_commit="", state="pushed")


def test_a_turn_without_a_commit_costs_no_yes_and_reopens_nothing():
    for head in ("a", ""):
        landing = step(APPROVED, inputs.Pushed(replace(work(head), unpushed="1 file"), (SECOND,)))
        expect(
            landing, approved_by="ada", items=(DONE, SECOND), work__unpushed="1 file", check=PASS
        )
    assert step(MERGED, inputs.Pushed(replace(work("n"), files=()), (SECOND,))) == MERGED


def test_a_new_commit_inherits_no_pass_claim_or_yes():
    for new in (work("b"), replace(work("b"), files=())):
        landing = step(replace(APPROVED, description="Why"), inputs.Pushed(new, (SECOND,)))
        expect(
            landing, "", state="pushed", check=None, approval=None, is_claimed=False, passed=None
        )
        expect(landing, items=(DONE, SECOND), description="Why", foreign_commit="")
    landing = step(APPROVED, inputs.Pushed(work("b"), in_turn=False))
    expect(landing, state="held", approval=None, claimed_commit="", foreign_commit="b", base="main")
    expect_stale(WAITING, inputs.Pushed(work("b"), in_turn=False))


def test_a_yes_to_one_base_merges_into_no_other():
    landing = step(APPROVED, inputs.Pushed(work("a"), in_turn=False, new_base="next"))
    expect(landing, state="held", base="next", approval=None, check=None, foreign_commit="")
    expect(step(APPROVED, answered(base="next")), state="pushed", base="next", approval=None)
    expect(step(MERGED, answered(base="next")), state="merged")


def test_later_work_closes_no_item_of_the_earlier_work():
    for ended in (MERGED, WITHDRAWN):
        landing = replace(ended, description="Why", described_in="t")
        landing = step(landing, inputs.Pushed(work("b"), (SECOND,)))
        expect(landing, items=(SECOND,), description="", described_in="")


def test_a_replay_needs_a_new_check_but_no_new_yes():
    replayed = inputs.Replayed("a", replace(work("b"), check=PASS), ("n",), "Mixed.")
    landing = step(APPROVED, replayed)
    expect(landing, state="approved", approved_by="ada", check=None, starts=("n",))
    expect(landing, why_needs_person="Mixed.")
    for before in (PASSED, WAITING, DECLINED):
        landing = step(replace(before, why_needs_person="Asked."), replayed)
        expect(landing, state="pushed", why_needs_person="Asked.")
    expect_stale(APPROVED, replace(replayed, old="z"))


def test_words_for_the_agent_end_its_claim_and_are_read_once():
    landing = step(
        replace(PUSHED, items=(DONE, SECOND)), inputs.ItemRead("ENG-1", 7, had_updates=False)
    )
    expect(landing, items=(replace(DONE, read_position=7), SECOND), claimed_commit="a")
    expect(
        step(landing, inputs.ItemRead("ENG-1", 3, had_updates=True)),
        items=landing.items,
        claimed_commit="",
    )
    answer = replace(answered(), items=(replace(DONE, read_position=7),))
    expect(step(WITHDRAWN, answer), items=answer.items, state="pushed")
    expect(step(PUSHED, answer), items=(DONE,))


def test_an_answer_claims_only_what_the_agent_has_called_finished():
    for claiming, claim in [("new", "a"), ("kept", "z"), ("lapsed", "")]:
        expect(
            step(replace(PUSHED, claimed_commit="z"), replace(answered(), claim=claiming)),
            claimed_commit=claim,
        )
    expect(step(APPROVED, answered("")), items=(DONE,))
    expect(step(APPROVED, answered("review")), claimed_states={"ENG-1": "review"})
    for landing in (PASSED, replace(APPROVED, state="merged")):
        expect(step(landing, answered("")), claimed_states={}, state=landing.state)


def test_a_later_answer_hides_no_doubt_and_no_failure():
    first = replace(answered(why_needs_person="Odd."), last_turn=replace(SOURCE, sent_back=2))
    expect(step(step(PUSHED, first), answered()), why_needs_person="Odd.", work__sent_back=2)


def test_a_request_closes_no_item_that_it_did_not_name():
    both = replace(answered(), items=(replace(SECOND, claimed_state="done"),))
    for landing in (WAITING, SUBMITTED):
        expect(step(landing, both), state="pushed")
        expect(step(landing, answered("done")), "", state=landing.state)


# -- the node checks -------------------------------------------------------------------


def test_a_late_verdict_overrides_no_new_commit_and_no_decision():
    other = finding("passed", "z")
    for given in (passed(), failed("agent"), inputs.Unchanged(PASS, "auto"), inputs.Merged(PASS)):
        expect_stale(APPROVED, replace(given, check_result=other))
    for landing in (PUSHED, PASSED, WAITING, DECLINED, WITHDRAWN):
        expect_stale(landing, passed(in_turn=False))
        expect_stale(landing, failed("agent"))
    for landing in (APPROVED, DECLINED, MERGED):
        expect_stale(landing, inputs.Held(HOLD))


def test_a_check_revives_no_work_that_has_ended():
    assert step(MERGED, passed()) == MERGED
    expect(step(WITHDRAWN, passed()), state="withdrawn", check__obstacle=sentences.CLOSED)
    expect(step(WITHDRAWN, passed("off")), state="withdrawn", check=PASS)
    assert step(MERGED, failed("agent", in_turn=True)) == MERGED
    landing = step(MERGED, failed("person", in_turn=True))
    expect(landing, "Record", state="merged", check=MERGED.check, last_turn__verdict=FAILURE.text)


def test_a_pass_goes_only_as_far_as_the_rule_allows():
    expect(step(PUSHED, passed()), "CloseQuestion", state="approved", check=PASS, in_turn=True)
    for given in (passed("ask"), passed(why_needs_person="Odd."), passed(is_deleted=True)):
        expect(step(PUSHED, given), state="waiting")
    expect(step(PUSHED, passed(is_paused=True)), state="held", claimed_commit="a")
    expect(step(PUSHED, passed(reviewer="lead")), state="reviewing")
    landing = step(PUSHED, passed(hold=HOLD))
    expect(landing, "CloseQuestion Record", state="held", claimed_commit="")
    assert HOLD.text in landing.check.text
    expect(step(WAITING, inputs.Held(HOLD)), "EndRequest", state="held", claimed_commit="")


def test_work_for_a_forge_is_never_pushed_to_the_base():
    landing = replace(APPROVED, answer="Why")
    expect(step(landing, passed(has_forge=True)), state="submitted", description="Why")
    expect(step(replace(SUBMITTED, approval=YES), passed("ask")), state="waiting", pull=None)


def test_a_turn_and_the_lander_never_both_merge():
    expect(step(APPROVED, passed()), "", in_turn=False)
    expect(step(replace(APPROVED, approval=None), passed(in_turn=False)), in_turn=False)
    for change in ({"in_turn": True}, {"approval": None}, {"state": "failed"}):
        expect(step(replace(APPROVED, **change), passed()), in_turn=True)


def test_without_merges_a_lapsed_claim_closes_no_item():
    for claim, state in [("a", "done"), ("", "review")]:
        landing = step(replace(PUSHED, claimed_commit=claim), passed("off"))
        assert (landing.state, landing.effects[-1]) == ("passed", SetState("ENG-1", state))


def test_each_failure_reaches_the_one_who_can_mend_it_once():
    asked = replace(FAILED, fixer="person", rechecks=1)
    in_chat = replace(APPROVED, items=(), last_turn=CHAT)
    for landing, given, owes in [
        (PUSHED, failed("agent", in_turn=True), ""),
        (APPROVED, failed("agent"), "Record CloseQuestion Wake"),
        (APPROVED, failed("node"), "Record"),
        (replace(APPROVED, fixer="person"), failed("person"), "Record AskForHelp"),
        (replace(APPROVED, requests=1), failed("person"), "SetState Record AskForHelp"),
        (SUBMITTED, failed("person"), "SetState Record AskForHelp"),
        (FAILED, failed("person"), "Record AskForHelp"),
        (asked, failed("person"), "Record"),
        (asked, failed("person", in_turn=True), "Record AskForHelp"),
        (in_chat, failed("person"), "Record Post"),
        (in_chat, failed("person", in_turn=True), "Record AskForHelp"),
    ]:
        expect(
            step(landing, given),
            owes,
            state="failed",
            check=FAILURE,
            approval=landing.approval,
            claimed_commit="a",
        )
    expect(step(asked, failed("person")), hold=None, rechecks=2)
    expect(step(asked, failed("person", reason="base")), hold__code="base")
    expect(step(asked, failed("node", in_turn=True)), hold__code="setup", rechecks=0)


def test_only_the_moves_of_the_base_count_against_a_pull_request():
    expect(step(SUBMITTED, failed("agent")), pull__conflicts=1)
    expect(step(SUBMITTED, failed("agent", in_turn=True)), pull__conflicts=0)
    expect(step(APPROVED, failed("agent")), pull=None)


def test_a_claim_without_a_change_closes_only_a_finished_goal():
    nothing = finding("unchanged", "a")
    for merge, goals, state in [
        ("auto", (), "review"),
        ("auto", ("ENG-1",), "done"),
        ("off", (), "done"),
    ]:
        landing = step(PUSHED, inputs.Unchanged(nothing, merge, goals))
        expect(landing, "Record CloseQuestion SetState", check=nothing, last_turn__verdict="")
        assert landing.effects[-1] == SetState("ENG-1", state)
    given = inputs.Unchanged(nothing, "auto")
    expect(step(WAITING, given), state="passed", check=PASS, last_turn__verdict=nothing.text)
    expect(step(replace(PASSED, work=replace(PASSED.work, files=())), given), check=nothing)
    expect(step(MERGED, given), state="merged", check=MERGED.check)


# -- the item changes, or the node merges ----------------------------------------------


def test_dropped_work_is_not_merged_with_the_next_work_on_its_branch():
    both, warning = replace(APPROVED, items=(DONE, SECOND)), sentences.HAS_WITHDRAWN_WORK
    for landing, keys, why in [
        (APPROVED, ("ENG-1",), ""),
        (UNCLAIMED, ("ENG-1",), ""),
        (both, ("ENG-1",), warning),
        (both, (), warning),
        (replace(both, why_needs_person="Odd."), (), "Odd."),
        (replace(APPROVED, last_turn=CHAT), ("ENG-1",), warning),
        (replace(APPROVED, last_turn=CHAT, made_for_item=ITEM.id), ("ENG-1",), ""),
    ]:
        after = step(landing, inputs.Withdrawn(keys))
        expect(
            after,
            state="withdrawn",
            why_needs_person=why,
            approval=None,
            claimed_commit="",
            claimed_states={},
        )
    assert step(both, inputs.Withdrawn(("ENG-2",))) == APPROVED
    assert step(MERGED, inputs.Withdrawn()) == MERGED


def test_a_new_assignee_inherits_no_claim_and_no_yes():
    landing = step(replace(APPROVED, request=REQUEST), inputs.Reassigned("ops"))
    expect(
        landing,
        "",
        seat="ops",
        state="pushed",
        approval=None,
        claimed_commit="",
        claimed_states={},
        request="",
    )
    expect(step(MERGED, inputs.Reassigned("ops")), seat="ops", state="merged")
    assert step(APPROVED, inputs.Reassigned("dev")) == APPROVED


def test_a_refused_push_needs_a_new_yes():
    refused = inputs.PushRefused("a", "Protected.")
    expect(step(APPROVED, refused), state="waiting", approval=None, check__obstacle="Protected.")
    expect(step(replace(APPROVED, work=work("a")), refused), state="held", approval=None)
    expect_stale(DECLINED, refused)
    expect_stale(APPROVED, replace(refused, head="z"))


def test_a_merge_is_told_once_and_closes_no_item_with_unread_news():
    merged = inputs.Merged(MERGED.check)
    expect(step(APPROVED, merged), "Record Comment SetState", state="merged")
    expect(step(APPROVED, replace(merged, in_turn=True)), "Record SetState")
    expect(step(APPROVED, replace(merged, has_unread_updates=True)), "Record Comment")
    assert step(MERGED, merged) == MERGED


def test_a_check_that_fails_after_the_works_end_does_not_revive_it():
    for ended in (MERGED, WITHDRAWN):
        assert step(ended, failed("agent", in_turn=True)) == ended
        expect(step(ended, failed("person", in_turn=True)), state=ended.state)
