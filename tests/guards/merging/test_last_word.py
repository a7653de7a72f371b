"""A yes, a no, a move of the item and a deleted branch: the latest of them decides."""

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import inputs, sentences
from crewlet.features.landing.checks.machine.landing import HandledComment, Move
from crewlet.features.landing.checks.machine.person_rules import MAX_HANDLED_COMMENTS
from crewlet.features.landing.checks.machine.rules import step
from crewlet.features.landing.checks.machine.snapshot_rules import with_head
from crewlet.features.landing.checks.machine.transitions import with_check
from crewlet.turns.runs.request import Verdict
from tests.features.landing.checks.exploration import HOLD, ITEM, SOURCE, answered, having, work
from tests.guards.merging.rows import (
    APPROVED,
    BY_REVIEW,
    DECLINED,
    DONE,
    FAILED,
    HELD,
    MERGED,
    PASS,
    PASSED,
    PULL,
    PUSHED,
    REQUEST,
    SECOND,
    SUBMITTED,
    UNCLAIMED,
    WAITING,
    WITHDRAWN,
    YES,
    at,
    expect,
    expect_stale,
    remark,
    stop,
)

TAKEN = HandledComment(5, "yes", "e")


def said(answer, seconds=100, run_id="", by="ada", **more):
    verdict = Verdict(answer=answer, at=at(seconds), by=by, **more)
    return inputs.Decided("a", "main", verdict, run_id)


def move(seconds, key="ENG-1", turn=""):
    return Move(key, "bob", at(seconds), turn)


def test_a_yes_counts_only_for_the_work_that_its_giver_saw():
    for landing in (PASSED, WAITING, DECLINED, APPROVED, UNCLAIMED):
        expect(
            step(landing, said("yes")), state="approved", approval=YES, in_turn=False, items=(DONE,)
        )
    for given in (said("yes"), said("expired")):
        expect_stale(WAITING, replace(given, head="z"))
        expect_stale(WAITING, replace(given, base="next"))
        for landing in (PUSHED, FAILED, MERGED, WITHDRAWN):
            expect_stale(landing, given)
    landing = with_check(replace(WAITING, pull=PULL), PASS.with_obstacle("It asks."))
    expect(step(landing, said("yes")), state="submitted", check=PASS)


def test_a_yes_that_arrives_again_or_late_undoes_no_later_word():
    landing = step(step(WAITING, said("yes", run_id=REQUEST)), said("no"))
    assert step(landing, said("yes", run_id=REQUEST)) == landing
    expect_stale(DECLINED, said("yes", 49))
    expect(step(DECLINED, said("yes", 50)), approved_by="ada")
    for landing, seconds, by in [
        (APPROVED, 99, "ada"),
        (APPROVED, 100, "bob"),
        (replace(HELD, approval=replace(YES, commit="z")), 99, "bob"),
    ]:
        heard = inputs.CommentHandled(TAKEN, said("yes", seconds, by="bob"))
        expect(step(landing, heard), approved_by=by, handled_comments=(TAKEN,))


def test_each_of_the_latest_comments_has_one_effect():
    landing = replace(
        WAITING,
        handled_comments=tuple(HandledComment(n, "words", "") for n in range(MAX_HANDLED_COMMENTS)),
    )
    expect(
        step(landing, inputs.CommentHandled(TAKEN)),
        handled_comments=(*landing.handled_comments[:5], *landing.handled_comments[6:], TAKEN),
    )
    newest = replace(TAKEN, position=999)
    expect(
        step(landing, inputs.CommentHandled(newest)),
        handled_comments=(*landing.handled_comments[1:], newest),
        approval=None,
    )


def test_a_yes_overrides_only_the_hold_and_the_trouble_that_were_shown():
    landing = with_head(replace(HELD, pull=PULL, handled_comments=(TAKEN,)), waiver="slow")
    shown = replace(YES, overridden_hold=HOLD.code, ci_waiver="slow")
    comment = said("yes", event_id="e")
    by_comment = {"event_id": "e", "is_own": True, "position": 5}
    expect(step(landing, said("yes")), approval=shown)
    expect(step(replace(landing, approval=YES), said("yes")), approval=shown)
    expect(step(replace(landing, state="submitted"), said("yes")), approval__overridden_hold="")
    expect(step(landing, comment), approval=replace(YES, **by_comment))
    expect(step(landing, replace(comment, run_id=REQUEST)), approval=replace(shown, **by_comment))
    expect(step(replace(landing, approval=shown), comment), approval=replace(shown, **by_comment))


def test_a_no_stops_the_merge_in_every_open_state():
    for landing, state, owes in [
        (WAITING, "declined", "EndRequest Comment"),
        (APPROVED, "declined", "Comment"),
        (DECLINED, "declined", ""),
        (with_head(SUBMITTED, queued_since=at(1), is_stuck=True), "declined", "Comment Comment"),
        (replace(PASSED, state="pushed"), "pushed", "Comment"),
        (FAILED, "failed", "Comment"),
        (replace(APPROVED, work=work("b")), "held", "Comment"),
    ]:
        after = step(landing, said("no"))
        expect(after, owes, state=state, approval=None, claimed_commit="", refused_at=at(100))
        expect(after, why_auto_asks=sentences.ASKED_BEFORE)
    expect(step(replace(WAITING, why_needs_person="Odd."), said("no")), why_needs_person="Odd.")
    expect(step(WAITING, said("expired")), state="declined", refused_at=None, claimed_commit="a")
    expect_stale(MERGED, said("no"))


def test_the_reason_for_a_no_is_on_the_item_before_the_agent_wakes():
    for landing in (replace(APPROVED, items=(DONE, SECOND)), UNCLAIMED):
        after = step(landing, said("no", text="Add VAT"))
        expect(after, "Comment SetState Wake", state="pushed", send_backs=1, approval=None)


def test_words_after_a_yes_stop_a_merge_that_is_under_way():
    words = inputs.ActsRead(having(remark(101)))
    for landing, state in [(APPROVED, "held"), (SUBMITTED, "held"), (FAILED, "failed")]:
        expect(step(replace(landing, approval=YES), words), state=state, approval=None)
    seen = replace(APPROVED, approval=replace(YES, shown_act_ids=(remark(99).id,)))
    expect(
        step(seen, inputs.ActsRead(having(remark(99)))), state="approved", approval=seen.approval
    )
    expect(step(APPROVED, inputs.ActsRead(having(remark(99)))), state="held", approval=None)


def test_if_their_order_is_in_doubt_the_words_end_the_yes():
    def copy(seconds, position, **more):
        return remark(seconds, position=position, thread=2, **more)

    comment = replace(YES, position=5, is_own=True)
    for_all_earlier = replace(comment, shown_act_ids=None)
    on_item = remark(100, "ada", position=5, effect="yes")
    copied = copy(60, 5, effect="yes")
    for yes, others, words, ends in [
        (comment, [], copy(96, 4), False),
        (comment, [], copy(96, 6), True),  # the item did not have it yet
        (for_all_earlier, [], copy(96, 6), False),
        (for_all_earlier, [], copy(97, 6), True),
        (for_all_earlier, [], copy(99, 0, read_at=at(100)), True),
        (for_all_earlier, [copy(60, 5)], copy(70, 6), False),
        (for_all_earlier, [copy(60, 4, effect="yes")], copy(70, 6), False),
        (comment, [on_item], remark(50), True),
        (comment, [on_item], copy(50, 6), True),
        (comment, [on_item], copy(50, 6, by="ada"), False),
        (for_all_earlier, [on_item], copy(50, 6), False),
        (comment, [replace(copied, by="ada")], remark(50, position=4), True),  # not on the forge
        (comment, [replace(copied, by="ada")], remark(50, "ada", position=4), False),
        (comment, [copied], copy(60, 0), True),
        (comment, [copied], copy(60, 4), False),
        (comment, [copied], copy(60, 5), False),
        (comment, [copied], copy(60, 6), True),
        (comment, [copied], copy(59, 6), False),
        (BY_REVIEW, [], copy(100, 9, review=6), False),
        (BY_REVIEW, [], copy(101, 9, review=6), True),
        (replace(BY_REVIEW, at=at(100.5)), [], remark(100), True),
    ]:
        assert (having(*others, words).act_that_voids(yes) is not None) == ends, (others, words)


def test_moving_the_item_back_ends_the_claim_and_an_earlier_yes():
    back = inputs.MovedBack(move(100))
    landing = step(APPROVED, back)
    expect(
        landing,
        state="passed",
        approval=None,
        claimed_commit="",
        claimed_states={},
        refused_at=at(100),
    )
    expect(landing, why_needs_person=sentences.moved_after_approval(back.move, "ada"))
    expect(
        step(APPROVED, inputs.MovedBack(move(99))),
        state="approved",
        approval=YES,
        claimed_commit="",
    )
    for landing in (PUSHED, FAILED, DECLINED):
        expect(step(landing, back), state=landing.state, claimed_states={}, refused_at=at(100))
        expect(step(landing, back), why_needs_person=sentences.STOPPED, stopped_by=back.move.by)
    expect(step(replace(PUSHED, items=(SECOND,)), back), why_needs_person="")
    both = replace(WAITING, items=(DONE, replace(SECOND, claimed_state="done")))
    expect(step(both, back), "EndRequest", state="held", claimed_states={"ENG-2": "done"})
    expect(step(replace(APPROVED, work=work("b")), back), state="held")
    assert step(MERGED, back) == MERGED


def test_a_move_that_is_read_again_takes_back_no_later_refusal():
    assert step(DECLINED, inputs.MovedBack(move(50))) == DECLINED
    landing = replace(WAITING, acts=(stop(50),), moves=(move(40), move(41)))
    expect(
        step(landing, inputs.MovedBack(move(40))),
        claimed_commit="",
        refused_at=at(50),
        moves=(move(41),),
    )


def test_only_a_claim_in_the_same_turn_undoes_the_agents_own_move():
    first, second, again = move(1, turn="s"), move(2, "ENG-2", "s"), move(3, turn="s")
    landing = step(WAITING, inputs.MovedBackInTurn(first))
    thrice = step(step(landing, inputs.MovedBackInTurn(second)), inputs.MovedBackInTurn(again))
    expect(thrice, state="waiting", moves=(second, again))
    expect(
        step(landing, inputs.MovedBackInTurn(move(2, turn="next"))),
        state="passed",
        refused_at=at(1),
    )

    claim = replace(answered("done"), last_turn=replace(SOURCE, turn_key="s"))
    for state, owes in [("waiting", "SetState"), ("submitted", "SetState"), ("held", "")]:
        expect(
            step(replace(landing, state=state), claim), owes, state=state, moves=(), refused_at=None
        )
    for other in (answered("done"), replace(claim, items=(ITEM,))):
        expect(step(landing, other), state="passed", moves=(), refused_at=at(1))


def test_deleting_the_branch_ends_a_yes_but_not_the_next_one():
    gone = inputs.Passed(PASS, "auto", in_turn=False, is_deleted=True)
    landing = step(APPROVED, gone)
    expect(
        landing,
        state="waiting",
        approval=None,
        claimed_commit="",
        why_needs_person=sentences.BRANCH_DELETED,
    )
    landing = step(landing, said("yes"))
    expect(step(landing, gone), state="approved")
    expect(step(step(landing, replace(gone, is_deleted=False)), gone), state="waiting")
