"""The state machine of a branch on its way to a merge: `step` applies one input. No I/O.

The state is a `Landing`, called `row` here. `given` is the input, and `RULES` at the end names the
function for each. Those for the agent's work, the check and the merge are here; the others are in
the files beside this one.

__init__.py explains the terms (claim, yes, words, hold, lander), and docs/internals/landing.md
shows all transitions as a table.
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
from crewlet.features.landing.checks.machine.reason import (
    Facts,
    Keep,
    Merge,
    Offer,
    Tell,
    has_doubt,
    ruling,
)
from crewlet.features.landing.checks.machine.row import (
    ENDED,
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
from crewlet.features.landing.checks.machine.transitions import (
    approved,
    asking,
    carried_over,
    doubted,
    entered,
    held,
    judged,
    merged,
    offered,
    owing,
    posted,
    renewed,
    settled,
    telling,
    unclaimed,
    with_check,
    with_consent,
    with_new_work,
    with_refusal,
    withdrawn,
)
from crewlet.features.landing.checks.machine.verdict import Finding

# The most entries of a row's `starts`, `merges`, `tasks` and `places`, in this order.
MAX_STARTS: Final = 200
MAX_MERGES: Final = 20
MAX_TASKS: Final = 100
MAX_PLACES: Final = 20


def step(row: Landing, given: Input) -> Landing:
    """Return the row after the input. Its `effects` say what the caller must do next.

    Raises Stale if the input is about another commit or state.
    """
    return renewed(RULES[type(given)](row, given))


# -- the agent works -------------------------------------------------------------------


def _started(row: Landing, given: inputs.Started) -> Landing:
    """Note what a starting turn knows: its base, its items and its conversation."""
    # `starts[0]` is the base's commit at which the unmerged work began. After a merge, new work
    # begins at the base's tip, unless the checkout has kept unpushed edits on an older commit.
    is_at_tip = given.has_tip or not row.work.unpushed
    begins_anew = not row.starts or (row.state == "merged" and is_at_tip)
    if given.tip:
        row = replace(row, late="")
    first = [given.tip] if given.tip and begins_anew else []
    starts = tuple(dict.fromkeys([*first, *row.starts, *given.starts]))
    # Drop the middle. The newest commits contain those, unless the base was rewritten.
    if len(starts) > MAX_STARTS:
        starts = (*starts[: MAX_STARTS // 2], *starts[-MAX_STARTS // 2 :])
    for item in given.items[:1]:
        # A branch is *aside* if a seat other than the item's assignee has begun it.
        is_aside = given.is_aside and (row.is_aside or not (row.made_for or row.head))
        row = replace(row, made_for=item.id, is_aside=is_aside)
    if given.place:
        row = _in_place(row, given.place)
    if given.chat:  # without unmerged changes, the turn's first message orders new work
        asked_at = row.asked_at if row.has_edits else given.asked_at or row.asked_at
        row = replace(row, chat=given.chat, asked_at=asked_at)
    row = replace(row, has_outsider=row.has_outsider or given.has_outsider)
    row = replace(row, tasks=tuple(dict.fromkeys((*row.tasks, *given.tasks)))[-MAX_TASKS:])
    return replace(_with_items(row, given.items), base=row.base or given.base, starts=starts)


def _in_place(row: Landing, place: str) -> Landing:
    """Add a conversation to those whose turns have had the checkout.

    The list starts anew if the branch has no unmerged changes. If it grows too long to follow, a
    person must approve the merge.
    """
    earlier = (row.places or (row.source.conversation, row.chat)) if row.has_edits else ()
    places = tuple(dict.fromkeys(filter(None, (*earlier, place))))
    if len(places) > MAX_PLACES:
        row = doubted(row, sentences.MANY_PLACES)
    return replace(row, places=places[-MAX_PLACES:])


def _pushed(row: Landing, given: inputs.Pushed) -> Landing:
    """Update the row to the branch as git has it now. A new commit needs a new check.

    A new commit that is found outside a turn was pushed by someone else, and is noted as `foreign`.
    """
    work = given.work
    row = replace(row, has_outsider=row.has_outsider or given.has_outsider)
    is_known = work.head in ("", row.head, row.late) or (row.state == "merged" and not work.files)
    if is_known and not given.new_base:
        # A branch that was merged or deleted has no diff, so the earlier one stays.
        row = replace(row, work=replace(row.work, unpushed=work.unpushed))
        return row if row.state in ENDED else _with_items(row, given.items)
    if not given.in_turn:
        _expect(row, "approved", "held", "reviewing", "failed")
        row = replace(row, base=given.new_base or row.base)
        if not is_known:
            row = replace(row, foreign=work.head)
        return held(with_new_work(row, work), Hold("check", "a check of its new commit"))
    if row.merge is not None:
        row = replace(row, merges=(*row.merges, row.merge)[-MAX_MERGES:], late="")
        row = owing(row, *(Reopen(item.key) for item in given.items))
    if row.state in ENDED:
        row = replace(row, description="", described_in="")
        ids = {item.id for item in given.items}
        row = replace(row, items=tuple(item for item in row.items if item.id in ids))
    return _with_items(with_new_work(row, work), given.items)


def _with_items(row: Landing, items: Iterable[Item]) -> Landing:
    known = {item.id for item in row.items}
    return replace(row, items=(*row.items, *(one for one in items if one.id not in known)))


def _replayed(row: Landing, given: inputs.Replayed) -> Landing:
    """Take over the rebased commit. It is the same change, so a claim and a yes stay."""
    _expect_head(row, given.old)
    row = doubted(row, given.needs_person)
    row = carried_over(row, replace(row, work=replace(given.work, check=None), starts=given.starts))
    return entered(row, "pushed") if row.state in ("passed", "waiting", "declined") else row


def _read(row: Landing, given: inputs.Read) -> Landing:
    """Note how far the agent has read an item. If that was news for it, its claim ends."""
    items = tuple(
        replace(item, read=max(item.read, given.position)) if item.key == given.key else item
        for item in row.items
    )
    return replace(row, items=items, claim="" if given.had_words else row.claim)


def _answered(row: Landing, given: inputs.Answered) -> Landing:
    """Store the turn's answer, and whether it has called the work finished."""
    row = stops.after_answer(row, given)
    if row.state == "withdrawn":  # it got no `Read` inputs during the turn, so catch up
        for item in given.items:
            row = _read(row, inputs.Read(item.key, item.read, had_words=False))
    is_decided = row.state not in ENDED and row.yes is not None
    # Once a person has said yes, the agent can make a claim but not take one back.
    claims = {item.id: item.claim for item in given.items if item.claim or not is_decided}
    items = _with_items(row, given.items).items
    # No new claim counts for stopped work.
    claimed = row.claim if row.is_stopped(given.automerge) else row.head
    # An earlier claim ends if the agent has been given new instructions since.
    kept = row.claim if given.told_at <= row.told_at else ""
    new = replace(
        doubted(row, given.needs_person),
        source=given.source,
        base=given.base,
        answer=given.answer,
        items=tuple(replace(one, claim=claims.get(one.id, one.claim)) for one in items),
        claim={"new": claimed, "kept": kept, "lapsed": ""}[given.claim],
        told_at=max(row.told_at, given.told_at),
        work=replace(row.work, sent_back=max(row.work.sent_back, given.source.sent_back)),
    )
    if row.state == "merged":
        return new
    if given.offers_help and leftover_rules.is_help(new):
        new = leftover_rules.as_help(new, has_guest=given.has_guest)
    if row.base not in ("", given.base):
        return with_new_work(new, new.work)
    is_offered = row.state in ("waiting", "submitted")
    asks_for_other_items = is_offered and new.claims.keys() != row.claims.keys()
    return entered(new, "pushed") if row.state == "withdrawn" or asks_for_other_items else new


def _flagged(row: Landing, given: inputs.Flagged) -> Landing:
    """Require a person's yes, because the model's provider has stopped a turn as unsafe."""
    return replace(row, needs_person=sentences.FLAGGED)


# -- the node checks -------------------------------------------------------------------


def _passed(row: Landing, given: inputs.Passed) -> Landing:
    """Send work that has passed on: to its reviewer, to a pull request, or to reason.py."""
    found = given.found
    _expect_check(row, found, in_turn=given.in_turn)
    if row.state == "merged":  # by the lander, during the turn's check
        return row
    if given.merge != "off":
        row = leftover_rules.with_pass(row)
    if row.state == "withdrawn":
        why = sentences.ASIDE if row.is_aside else sentences.CLOSED
        return judged(row, found if given.merge == "off" else found.held_by(why))
    row = with_refusal(row) if given.is_refused else row
    row = stops.with_branch(with_consent(row, given.consent), is_deleted=given.is_deleted)
    if row.state != "approved":
        row = owing(row, CloseQuestion(sentences.no_answer_needed(found)))
    if given.submits:
        row = pull_rules.described(row)
    if (unreviewed := reviewer_rules.held_back(row, given)) is not None:
        return unreviewed
    if given.submits:
        return pull_rules.passed(row, given)
    return _as_ruled(pull_rules.without_pull(row), given)


def _as_ruled(row: Landing, given: inputs.Passed) -> Landing:
    """Do what reason.py rules. The node pushes only right after this has approved the row."""
    found = given.found
    facts = Facts(
        merge=given.merge,
        found=found,
        hold=given.hold,
        is_paused=given.is_paused,
        doubt=given.doubt,
        consent=given.consent,
    )
    match ruling(row, facts):
        case Merge(reason=reason, automerge=automerge):
            is_left_to_lander = row.state == "approved" and row.approved_by and not row.in_turn
            in_turn = given.in_turn and not is_left_to_lander
            row = replace(with_check(row, found), automerge=automerge)
            return approved(row, reason, in_turn=in_turn)
        case Offer() as offer:
            return asking(row, found, offer, has_doubt=has_doubt(row, facts))
        case Tell() as tell:
            row = telling(with_check(row, found), tell)
            return judged(row, row.check or found)
        case Hold() as hold:
            row = held(with_check(row, found), hold)
            return judged(row, row.check or found)
        case Keep(why=why):
            state = "" if row.is_claimed else "review"
            return settled(judged(entered(row, "passed"), found.held_by(why)), state)


def _failed(row: Landing, given: inputs.Failed) -> Landing:
    """Store a failed check, and pass it to the `mender`: the agent, the node or a person.

    The claim and a yes stay, in case the same commit passes later.
    """
    found = given.found
    _expect_check(row, found, in_turn=given.in_turn)
    if row.state in ENDED:
        return row if given.mender == "agent" else _for_the_turn(row, found)
    if row.has_pull and not given.in_turn:
        row, given = pull_rules.counted_failure(row, given)
    was_asked = row.state == "failed" and row.mender == "person"
    rechecks = 0 if given.in_turn else row.rechecks + 1
    new = replace(entered(row, "failed"), mender=given.mender, rechecks=rechecks)
    if given.mender == "agent" and given.in_turn:
        return with_check(new, found)  # the turn goes on, and records only its last verdict
    if row.requests or row.has_pull:
        new = owing(new, *(SetState(key, "doing") for key in row.claims))
    new = judged(new, found)
    if given.mender == "agent":
        return owing(new, CloseQuestion(sentences.no_answer_needed(found)), Wake())
    if given.mender == "node":
        return replace(new, hold=Hold("setup", "another try of `setup`"))
    if found.reason == "base":
        new = replace(new, hold=Hold("base", f"{row.base} to be mended"))
    if was_asked and not given.in_turn:
        return new
    if row.items or given.in_turn:
        return owing(new, AskForHelp(is_repeated=was_asked and given.is_rerun))
    return posted(new, with_work("", found.text))


def _unchanged(row: Landing, given: inputs.Unchanged) -> Landing:
    """Handle a branch that adds nothing to the base, so that there is nothing to merge.

    If the seat merges, its claimed items go to `review`, for a person to accept. A goal whose parts
    have done the work gets the state that the agent has claimed.
    """
    found = given.found
    _expect_head(row, found.head)
    if row.state not in ENDED:
        was_merged_by_hand = row.work.files and row.work.verdict == "passed"
        row = entered(row if was_merged_by_hand else with_check(row, found), "passed")
    row = replace(row, unmerged="")
    row = owing(_for_the_turn(row, found), CloseQuestion(sentences.no_answer_needed(found)))
    return settled(row, "" if given.merge == "off" else "review", but=given.goals)


def _for_the_turn(row: Landing, found: Finding) -> Landing:
    """Record a verdict as the turn's result, without making it the verdict on the row's work."""
    source = replace(row.source, verdict="" if found == row.check else found.text)
    return owing(replace(row, source=source), Record(found))


def _held(row: Landing, given: inputs.Held) -> Landing:
    _expect(row, "waiting", "held")
    return held(row, given.hold)


# -- the item changes ------------------------------------------------------------------


def _withdrawn(row: Landing, given: inputs.Withdrawn) -> Landing:
    """Withdraw the work, because its items were closed or taken from the seat.

    If the branch has other items too, and no lost item was claimed, it goes on without the lost.
    """
    if row.state in ENDED:
        return row
    others = tuple(item for item in row.items if item.key not in given.keys)
    if given.keys and others and row.claims.keys().isdisjoint(given.keys):
        return replace(row, items=others)
    if others or not (row.needs_claim or row.made_for):  # later work will include these commits
        row = doubted(row, sentences.HAS_WITHDRAWN_WORK)
    return withdrawn(row)


def _restored(row: Landing, given: inputs.Restored) -> Landing:
    """Bring back passed work that was withdrawn or sent back, because a person says yes to it."""
    _expect_head(row, given.head)
    if not row.is_set_aside:
        raise Stale(f"the work is {row.state}")
    return entered(row, "passed")


def _moved(row: Landing, given: inputs.Moved) -> Landing:
    """Give the branch to the item's new assignee. The former seat's lander ends its request."""
    if given.seat == row.seat:
        return row
    work = replace(row.work, seat=given.seat, unpushed="")
    if row.state == "merged":
        return replace(row, work=work)
    return replace(unclaimed(entered(replace(row, request=""), "pushed")), work=work, yes=None)


# -- the node merges -------------------------------------------------------------------


def _refused(row: Landing, given: inputs.Refused) -> Landing:
    """Ask a person, because the node could not push the merge."""
    _expect(row, "approved", "reviewing")
    _expect_head(row, given.head)
    if row.check is None:
        return held(replace(row, yes=None), Hold("check", "a check of its new commit"))
    return offered(row, row.check.held_by(given.reason))


def _merged(row: Landing, given: inputs.Merged) -> Landing:
    """Record the merge. The base has the work, whatever was decided meanwhile."""
    found = given.found
    _expect_head(row, found.head)
    if row.state == "merged":
        return row
    return merged(unclaimed(row) if given.has_news else row, found, in_turn=given.in_turn)


def _adopted(row: Landing, given: inputs.Adopted) -> Landing:
    """Replace the row by one that was built from an older release's records."""
    return given.row


def _expect_check(row: Landing, found: Finding, *, in_turn: bool) -> None:
    """Raise Stale if the verdict is outdated.

    Any verdict is outdated once the head has changed. One from outside a turn is also outdated if a
    turn or a person has changed the row's state meanwhile.
    """
    _expect_head(row, found.head)
    if not in_turn:
        _expect(row, "approved", "held", "reviewing", "failed", "submitted")


def _expect(row: Landing, *states: str) -> None:
    if row.state not in states:
        raise Stale(f"the work is {row.state}")


def _expect_head(row: Landing, head: str) -> None:
    if head != row.head:
        raise Stale(f"the branch is at {row.head[:7]} now")


RULES: Final[dict[type[Input], Callable[[Landing, Any], Landing]]] = {
    inputs.Started: _started,
    inputs.Pushed: _pushed,
    inputs.Replayed: _replayed,
    inputs.Read: _read,
    inputs.Answered: _answered,
    inputs.Flagged: _flagged,
    inputs.Passed: _passed,
    inputs.Reviewed: reviewer_rules.reviewed,
    inputs.Failed: _failed,
    inputs.Unchanged: _unchanged,
    inputs.Held: _held,
    inputs.Decided: person_rules.decided,
    inputs.Heard: person_rules.heard,
    inputs.Consented: consent_rules.consented,
    inputs.Noted: consent_rules.noted,
    inputs.TakingBack: stops.taking_back,
    inputs.MovedBack: stops.moved_back,
    inputs.Withdrawn: _withdrawn,
    inputs.Restored: _restored,
    inputs.Moved: _moved,
    inputs.Refused: _refused,
    inputs.Merged: _merged,
    inputs.Adopted: _adopted,
    inputs.Stranded: leftover_rules.stranded,
    inputs.Overlooked: leftover_rules.overlooked,
    inputs.LeftOver: leftover_rules.left_over,
    inputs.Cleared: leftover_rules.cleared,
    inputs.Reverted: undo_rules.reverted,
    inputs.UndoFiled: undo_rules.filed,
    inputs.Reapplied: undo_rules.reapplied,
    **pull_rules.RULES,
}
