"""The state machine of a branch on its way to a merge: `step` applies one input. No I/O.

The state is a `Landing`, and inputs.py has the inputs. `RULES` at the end names the function for
each input. Those for the agent's work, the check and the merge are here. The others are in the
files beside this one.

docs/internals/landing.md shows all transitions as a table.
"""

from collections.abc import Callable, Iterable
from typing import Any, Final

from msgspec.structs import replace

from crewlet.common.wording import with_work
from crewlet.features.landing.checks.machine import (
    consent_rules,
    inputs,
    leftover_rules,
    person_rules,
    pull_rules,
    reviewer_rules,
    sentences,
    stops,
    undo_rules,
)
from crewlet.features.landing.checks.machine.inputs import Input, Stale
from crewlet.features.landing.checks.machine.landing import (
    ENDED_STATES,
    AskForHelp,
    CloseQuestion,
    Hold,
    Item,
    Landing,
    Record,
    Reopen,
    SetState,
    Wake,
)
from crewlet.features.landing.checks.machine.reason import (
    AskPerson,
    DoNotMerge,
    Facts,
    InstructAgent,
    Merge,
    must_store_reason,
    ruling,
)
from crewlet.features.landing.checks.machine.transitions import (
    approved,
    asking_person,
    carried_over,
    held,
    instructing_agent,
    merged,
    requiring_approval,
    unclaimed,
    with_agent_told,
    with_check,
    with_claims_applied,
    with_consent,
    with_current_request,
    with_effects,
    with_lasting_request,
    with_new_work,
    with_post,
    with_refusal,
    with_state,
    with_verdict,
    withdrawn,
)
from crewlet.features.landing.checks.machine.verdict import CheckResult

# The most entries of a landing's `starts`, `merges`, `tasks` and `worked_in`, in this order.
MAX_STARTS: Final = 200
MAX_MERGES: Final = 20
MAX_TASKS: Final = 100
MAX_CONVERSATIONS: Final = 20


def step(landing: Landing, input: Input) -> Landing:
    """Return the landing after the input. Its `effects` say what the caller must do next.

    Raises Stale if the input is about another commit or state.
    """
    return with_current_request(RULES[type(input)](landing, input))


# -- the agent works -------------------------------------------------------------------


def _started(landing: Landing, input: inputs.Started) -> Landing:
    """Note what a starting turn knows: its base, its items and its conversation."""
    # `starts[0]` is the base's commit at which the unmerged work began. After a merge, new work
    # begins at the base's tip, unless the checkout has kept unpushed edits on an older commit.
    is_at_tip = input.has_tip or not landing.work.unpushed
    begins_anew = not landing.starts or (landing.state == "merged" and is_at_tip)
    if input.tip:
        landing = replace(landing, late_commit="")
    first = [input.tip] if input.tip and begins_anew else []
    starts = tuple(dict.fromkeys([*first, *landing.starts, *input.starts]))
    # Drop the middle. The newest commits contain those, unless the base was rewritten.
    if len(starts) > MAX_STARTS:
        starts = (*starts[: MAX_STARTS // 2], *starts[-MAX_STARTS // 2 :])
    for item in input.items[:1]:
        # `is_by_non_assignee` stays set if a seat other than the item's assignee has begun it.
        is_by_non_assignee = input.is_by_non_assignee and (
            landing.is_by_non_assignee or not (landing.made_for_item or landing.head)
        )
        landing = replace(landing, made_for_item=item.id, is_by_non_assignee=is_by_non_assignee)
    if input.conversation:
        landing = _with_conversation(landing, input.conversation)
    if input.chat:  # without unmerged changes, the turn's first message orders new work
        ordered_at = (
            landing.ordered_at if landing.has_edits else input.ordered_at or landing.ordered_at
        )
        landing = replace(landing, chat=input.chat, ordered_at=ordered_at)
    landing = replace(landing, has_outsider=landing.has_outsider or input.has_outsider)
    landing = replace(
        landing, tasks=tuple(dict.fromkeys((*landing.tasks, *input.tasks)))[-MAX_TASKS:]
    )
    return replace(
        _with_items(landing, input.items), base=landing.base or input.base, starts=starts
    )


def _with_conversation(landing: Landing, conversation: str) -> Landing:
    """Add a conversation to those whose turns have had the checkout.

    The list starts anew if the branch has no unmerged changes. If it grows too long to follow, a
    person must approve the merge.
    """
    earlier = (
        (landing.worked_in or (landing.last_turn.conversation, landing.chat))
        if landing.has_edits
        else ()
    )
    worked_in = tuple(dict.fromkeys(filter(None, (*earlier, conversation))))
    if len(worked_in) > MAX_CONVERSATIONS:
        landing = requiring_approval(landing, sentences.MANY_CONVERSATIONS)
    return replace(landing, worked_in=worked_in[-MAX_CONVERSATIONS:])


def _pushed(landing: Landing, input: inputs.Pushed) -> Landing:
    """Update the landing to the branch as git has it now. A new commit needs a new check.

    A commit that appears outside a turn is not the agent's, and is stored as `foreign_commit`.
    """
    work = input.work
    landing = replace(landing, has_outsider=landing.has_outsider or input.has_outsider)
    has_no_new_commit = work.head in ("", landing.head, landing.late_commit) or (
        landing.state == "merged" and not work.files
    )
    if has_no_new_commit and not input.new_base:
        # A branch that was merged or deleted has no diff, so the earlier one stays.
        landing = replace(landing, work=replace(landing.work, unpushed=work.unpushed))
        return landing if landing.state in ENDED_STATES else _with_items(landing, input.items)
    if not input.in_turn:
        _expect(landing, "approved", "held", "reviewing", "failed")
        landing = replace(landing, base=input.new_base or landing.base)
        if not has_no_new_commit:
            landing = replace(landing, foreign_commit=work.head)
        return held(with_new_work(landing, work), Hold("check", "a check of its new commit"))
    if landing.merge is not None:
        landing = replace(
            landing, merges=(*landing.merges, landing.merge)[-MAX_MERGES:], late_commit=""
        )
        landing = with_effects(landing, *(Reopen(item.key) for item in input.items))
    if landing.state in ENDED_STATES:
        landing = replace(landing, description="", described_in="")
        ids = {item.id for item in input.items}
        landing = replace(landing, items=tuple(item for item in landing.items if item.id in ids))
    return _with_items(with_new_work(landing, work), input.items)


def _with_items(landing: Landing, items: Iterable[Item]) -> Landing:
    known = {item.id for item in landing.items}
    return replace(landing, items=(*landing.items, *(one for one in items if one.id not in known)))


def _replayed(landing: Landing, input: inputs.Replayed) -> Landing:
    """Take over the rebased commit. It is the same change, so a claim and an approval stay."""
    _expect_head(landing, input.old)
    landing = requiring_approval(landing, input.why_needs_person)
    landing = carried_over(
        landing, replace(landing, work=replace(input.work, check=None), starts=input.starts)
    )
    return (
        with_state(landing, "pushed")
        if landing.state in ("passed", "waiting", "declined")
        else landing
    )


def _item_read(landing: Landing, input: inputs.ItemRead) -> Landing:
    """Note how far the agent has read an item. A new comment or edit ends its claim."""
    items = tuple(
        replace(item, read_position=max(item.read_position, input.position))
        if item.key == input.key
        else item
        for item in landing.items
    )
    return replace(
        landing, items=items, claimed_commit="" if input.had_updates else landing.claimed_commit
    )


def _answered(landing: Landing, input: inputs.Answered) -> Landing:
    """Store the turn's answer, and whether it has called the work finished."""
    landing = stops.confirm_own_moves(landing, input)
    if landing.state == "withdrawn":  # it got no `ItemRead` during the turn, so catch up
        for item in input.items:
            landing = _item_read(
                landing, inputs.ItemRead(item.key, item.read_position, had_updates=False)
            )
    is_decided = landing.state not in ENDED_STATES and landing.approval is not None
    # Once a person has approved, the agent can make a claim but not take one back.
    claims = {
        item.id: item.claimed_state for item in input.items if item.claimed_state or not is_decided
    }
    items = _with_items(landing, input.items).items
    # No new claim counts for stopped work.
    new_claim = landing.claimed_commit if landing.is_stopped(input.automerge) else landing.head
    # An earlier claim ends if the agent has been given new instructions since.
    has_news = input.instructed_until > landing.instructed_until or any(
        id not in landing.told_act_ids for id in input.told_act_ids
    )
    earlier_claim = "" if has_news else landing.claimed_commit
    landing = with_agent_told(landing, input.told_act_ids, input.instructed_until)
    new = replace(
        requiring_approval(landing, input.why_needs_person),
        last_turn=input.last_turn,
        base=input.base,
        answer=input.answer,
        items=tuple(
            replace(one, claimed_state=claims.get(one.id, one.claimed_state)) for one in items
        ),
        claimed_commit={"new": new_claim, "kept": earlier_claim, "lapsed": ""}[input.claim],
        work=replace(
            landing.work, sent_back=max(landing.work.sent_back, input.last_turn.sent_back)
        ),
    )
    if landing.state == "merged":
        return new
    if input.may_offer_delegated_work and leftover_rules.is_delegated_work(new):
        new = leftover_rules.as_delegated_work(new, has_outsider_text=input.has_outsider_text)
    if landing.base not in ("", input.base):
        return with_new_work(new, new.work)
    is_proposed = landing.state in ("waiting", "submitted")
    asks_for_other_items = (
        is_proposed and new.claimed_states.keys() != landing.claimed_states.keys()
    )
    return (
        with_state(new, "pushed") if landing.state == "withdrawn" or asks_for_other_items else new
    )


def _safety_stopped(landing: Landing, input: inputs.SafetyStopped) -> Landing:
    """Require a person's approval, because the model's provider has stopped a turn as unsafe."""
    return replace(landing, why_needs_person=sentences.FLAGGED)


# -- the node checks -------------------------------------------------------------------


def _passed(landing: Landing, input: inputs.Passed) -> Landing:
    """Send work that has passed on: to its reviewer, to a pull request, or to reason.py."""
    check_result = input.check_result
    _expect_check(landing, check_result, in_turn=input.in_turn)
    if landing.state == "merged":  # by the lander, during the turn's check
        return landing
    if input.merge != "off":
        landing = leftover_rules.with_unmerged_commit(landing)
    if landing.state == "withdrawn":
        why = sentences.NOT_ASSIGNEE if landing.is_by_non_assignee else sentences.CLOSED
        return with_verdict(
            landing, check_result if input.merge == "off" else check_result.with_obstacle(why)
        )
    landing = with_refusal(landing) if input.is_refused else landing
    landing = stops.note_deleted_branch(
        with_consent(landing, input.consent), is_deleted=input.is_deleted
    )
    if landing.state != "approved":
        landing = with_effects(landing, CloseQuestion(sentences.no_answer_needed(check_result)))
    if input.has_forge:
        landing = pull_rules.with_description(landing)
    if (unreviewed := reviewer_rules.held_for_review(landing, input)) is not None:
        return unreviewed
    if input.has_forge:
        return pull_rules.after_passed_check(landing, input)
    return _apply_ruling(pull_rules.without_pull(landing), input)


def _apply_ruling(landing: Landing, input: inputs.Passed) -> Landing:
    """Do what reason.py rules. The node pushes only right after this has approved the landing."""
    check_result = input.check_result
    facts = Facts(
        merge=input.merge,
        check_result=check_result,
        hold=input.hold,
        is_paused=input.is_paused,
        why_needs_person=input.why_needs_person,
        consent=input.consent,
    )
    match ruling(landing, facts):
        case Merge(reason=reason, automerge=automerge):
            is_left_to_lander = (
                landing.state == "approved" and landing.approved_by and not landing.in_turn
            )
            in_turn = input.in_turn and not is_left_to_lander
            landing = replace(with_check(landing, check_result), automerge=automerge)
            return approved(landing, reason, in_turn=in_turn)
        case AskPerson() as ask:
            return asking_person(
                landing, check_result, ask, always_needs_person=must_store_reason(landing, facts)
            )
        case InstructAgent() as instruction:
            landing = instructing_agent(with_check(landing, check_result), instruction)
            return with_verdict(landing, landing.check or check_result)
        case Hold() as hold:
            landing = held(with_check(landing, check_result), hold)
            return with_verdict(landing, landing.check or check_result)
        case DoNotMerge(why=why):
            state = "" if landing.is_claimed else "review"
            return with_claims_applied(
                with_verdict(with_state(landing, "passed"), check_result.with_obstacle(why)), state
            )


def _failed(landing: Landing, input: inputs.Failed) -> Landing:
    """Store a failed check, and pass it to the `fixer`: the agent, the node or a person.

    The claim and an approval stay, in case the same commit passes later.
    """
    check_result = input.check_result
    _expect_check(landing, check_result, in_turn=input.in_turn)
    if landing.state in ENDED_STATES:
        return landing if input.fixer == "agent" else _report_to_turn_only(landing, check_result)
    if landing.has_pull and not input.in_turn:
        landing, input = pull_rules.count_failure(landing, input)
    was_asked = landing.state == "failed" and landing.fixer == "person"
    rechecks = 0 if input.in_turn else landing.rechecks + 1
    new = replace(with_state(landing, "failed"), fixer=input.fixer, rechecks=rechecks)
    if input.fixer == "agent" and input.in_turn:
        return with_check(new, check_result)  # the turn goes on, and records only its last verdict
    if landing.requests or landing.has_pull:
        new = with_effects(new, *(SetState(key, "doing") for key in landing.claimed_states))
    new = with_verdict(new, check_result)
    if input.fixer == "agent":
        return with_effects(new, CloseQuestion(sentences.no_answer_needed(check_result)), Wake())
    if input.fixer == "node":
        return replace(new, hold=Hold("setup", "another try of `setup`"))
    if check_result.reason == "base":
        new = replace(new, hold=Hold("base", f"{landing.base} to be mended"))
    if was_asked and not input.in_turn:
        return new
    if landing.items or input.in_turn:
        return with_effects(new, AskForHelp(is_repeated=was_asked and input.is_rerun))
    return with_post(new, with_work("", check_result.text))


def _unchanged(landing: Landing, input: inputs.Unchanged) -> Landing:
    """Handle a branch that adds nothing to the base, so that there is nothing to merge.

    If the seat merges, its claimed items go to `review`, for a person to accept. A goal whose parts
    have done the work gets the state that the agent has claimed.
    """
    check_result = input.check_result
    _expect_head(landing, check_result.head)
    if landing.state not in ENDED_STATES:
        was_merged_by_hand = landing.work.files and landing.work.verdict == "passed"
        landing = with_state(
            landing if was_merged_by_hand else with_check(landing, check_result), "passed"
        )
    landing = replace(landing, unmerged_commit="")
    landing = with_effects(
        _report_to_turn_only(landing, check_result),
        CloseQuestion(sentences.no_answer_needed(check_result)),
    )
    return with_claims_applied(landing, "" if input.merge == "off" else "review", but=input.goals)


def _report_to_turn_only(landing: Landing, check_result: CheckResult) -> Landing:
    """Record a verdict as the turn's result, and leave the landing's own verdict as it is."""
    last_turn = replace(
        landing.last_turn, verdict="" if check_result == landing.check else check_result.text
    )
    return with_effects(replace(landing, last_turn=last_turn), Record(check_result))


def _held(landing: Landing, input: inputs.Held) -> Landing:
    _expect(landing, "waiting", "held")
    return held(landing, input.hold)


# -- the item changes ------------------------------------------------------------------


def _withdrawn(landing: Landing, input: inputs.Withdrawn) -> Landing:
    """Withdraw the work, because its items were closed or taken from the seat.

    If the branch has other items too, and none of the lost ones was called finished, the work goes
    on for the others.
    """
    if landing.state in ENDED_STATES:
        return landing
    others = tuple(item for item in landing.items if item.key not in input.keys)
    if input.keys and others and landing.claimed_states.keys().isdisjoint(input.keys):
        return replace(landing, items=others)
    if others or not (landing.needs_claim or landing.made_for_item):
        # Later work will include these commits.
        landing = requiring_approval(landing, sentences.HAS_WITHDRAWN_WORK)
    return withdrawn(landing)


def _restored(landing: Landing, input: inputs.Restored) -> Landing:
    """Bring back passed work that was withdrawn or sent back, because a person approves it."""
    _expect_head(landing, input.head)
    if not landing.is_restorable:
        raise Stale(f"the work is {landing.state}")
    return with_state(landing, "passed")


def _reassigned(landing: Landing, input: inputs.Reassigned) -> Landing:
    """Give the branch to the item's new assignee. The former seat's lander ends its request."""
    if input.seat == landing.seat:
        return landing
    work = replace(landing.work, seat=input.seat, unpushed="")
    if landing.state == "merged":
        return replace(landing, work=work)
    return replace(
        unclaimed(with_state(replace(landing, request=""), "pushed")), work=work, approval=None
    )


# -- the node merges -------------------------------------------------------------------


def _push_refused(landing: Landing, input: inputs.PushRefused) -> Landing:
    """Ask a person, because the node could not push the merge."""
    _expect(landing, "approved", "reviewing")
    _expect_head(landing, input.head)
    if landing.check is None:
        return held(replace(landing, approval=None), Hold("check", "a check of its new commit"))
    return with_lasting_request(landing, landing.check.with_obstacle(input.reason))


def _merged(landing: Landing, input: inputs.Merged) -> Landing:
    """Record the merge. The base has the work, whatever was decided meanwhile."""
    check_result = input.check_result
    _expect_head(landing, check_result.head)
    if landing.state == "merged":
        return landing
    return merged(
        unclaimed(landing) if input.has_unread_updates else landing,
        check_result,
        in_turn=input.in_turn,
    )


def _expect_check(landing: Landing, check_result: CheckResult, *, in_turn: bool) -> None:
    """Raise Stale if the verdict is outdated.

    Any verdict is outdated once the head has changed. One from outside a turn is also outdated if a
    turn or a person has changed the landing's state meanwhile, or ended the approval for which the
    check ran.
    """
    _expect_head(landing, check_result.head)
    if not in_turn:
        _expect(landing, "approved", "held", "reviewing", "failed", "submitted")
        if check_result.under_yes and landing.state == "held" and landing.approval is None:
            raise Stale("the approval has ended during the check")


def _expect(landing: Landing, *states: str) -> None:
    if landing.state not in states:
        raise Stale(f"the work is {landing.state}")


def _expect_head(landing: Landing, head: str) -> None:
    if head != landing.head:
        raise Stale(f"the branch is at {landing.head[:7]} now")


RULES: Final[dict[type[Input], Callable[[Landing, Any], Landing]]] = {
    inputs.Started: _started,
    inputs.Pushed: _pushed,
    inputs.Replayed: _replayed,
    inputs.ItemRead: _item_read,
    inputs.Answered: _answered,
    inputs.SafetyStopped: _safety_stopped,
    inputs.Passed: _passed,
    inputs.Reviewed: reviewer_rules.reviewed,
    inputs.Failed: _failed,
    inputs.Unchanged: _unchanged,
    inputs.Held: _held,
    inputs.Decided: person_rules.decided,
    inputs.CommentHandled: person_rules.comment_handled,
    inputs.RequestRefreshed: consent_rules.request_refreshed,
    inputs.ActsRead: consent_rules.acts_read,
    inputs.MovedBackInTurn: stops.note_own_move,
    inputs.MovedBack: stops.apply_move_back,
    inputs.Withdrawn: _withdrawn,
    inputs.Restored: _restored,
    inputs.Reassigned: _reassigned,
    inputs.PushRefused: _push_refused,
    inputs.Merged: _merged,
    inputs.Stranded: leftover_rules.ask_about_stranded,
    inputs.LeftOver: leftover_rules.mark_left_over,
    inputs.Cleared: leftover_rules.forget_unmerged,
    inputs.Reverted: undo_rules.record_revert,
    inputs.UndoFiled: undo_rules.attach_item,
    inputs.Reapplied: undo_rules.record_reapplied_commit,
    **pull_rules.RULES,
}
