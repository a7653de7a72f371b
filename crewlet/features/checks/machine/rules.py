"""What each input does to a landing. docs/internals/landing.md has the table. No I/O."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final

from msgspec.structs import replace

from crewlet.features.checks.machine import inputs, pull_rules, reviewer_rules, sentences
from crewlet.features.checks.machine.inputs import Input, Stale
from crewlet.features.checks.machine.row import (
    ENDED,
    AskForHelp,
    CloseQuestion,
    Comment,
    Hold,
    Item,
    Landing,
    Record,
    Reopen,
    SetState,
    Wake,
)
from crewlet.features.checks.machine.transitions import (
    approved,
    entered,
    held,
    judged,
    merged,
    offered,
    owing,
    posted,
    settled,
    unclaimed,
    why_auto_asks,
    with_check,
    with_new_work,
    withdrawn,
)
from crewlet.features.checks.machine.verdict import Finding
from crewlet.wording import with_work

MAX_STARTS: Final = 200


def step(row: Landing, given: Input) -> Landing:
    """Return the row after the input, with the effects that it owes. Raises Stale."""
    return RULES[type(given)](row, given)


# -- the agent works -------------------------------------------------------------------


def _started(row: Landing, given: inputs.Started) -> Landing:
    starts = tuple(dict.fromkeys([*row.starts, *given.starts]))
    if len(starts) > MAX_STARTS:  # the later ones contain those between, unless they were lost
        starts = (*starts[: MAX_STARTS // 2], *starts[-MAX_STARTS // 2 :])
    for item in given.items[:1]:
        is_aside = given.is_aside and (row.is_aside or not (row.made_for or row.head))
        row = replace(row, made_for=item.id, is_aside=is_aside)
    return replace(_with_items(row, given.items), base=row.base or given.base, starts=starts)


def _pushed(row: Landing, given: inputs.Pushed) -> Landing:
    work = given.work
    is_known = work.head in ("", row.head) or (row.state == "merged" and not work.files)
    if is_known and not given.new_base:
        # A branch that was merged or deleted has no diff, so the earlier one stays.
        row = replace(row, work=replace(row.work, unpushed=work.unpushed))
        return row if row.state in ENDED else _with_items(row, given.items)
    if not given.in_turn:
        _expect(row, "approved", "held", "reviewing", "failed")
        row = replace(row, base=given.new_base or row.base)
        return held(with_new_work(row, work), Hold("check", "a check of its new commit"))
    if row.state == "merged":
        row = owing(row, *(Reopen(item.key) for item in given.items))
    if row.state in ENDED:
        ids = {item.id for item in given.items}
        row = replace(row, items=tuple(item for item in row.items if item.id in ids))
    return _with_items(with_new_work(row, work), given.items)


def _with_items(row: Landing, items: Iterable[Item]) -> Landing:
    known = {item.id for item in row.items}
    return replace(row, items=(*row.items, *(one for one in items if one.id not in known)))


def _replayed(row: Landing, given: inputs.Replayed) -> Landing:
    """It is the same change, so a yes stays. The new head has yet to pass."""
    _expect_head(row, given.old)
    row = replace(row, work=replace(given.work, check=None), starts=given.starts)
    return entered(row, "pushed") if row.state in ("passed", "waiting", "declined") else row


def _read(row: Landing, given: inputs.Read) -> Landing:
    items = tuple(
        replace(item, read=max(item.read, given.position)) if item.key == given.key else item
        for item in row.items
    )
    return replace(row, items=items, must_claim=row.must_claim or given.had_words)


def _answered(row: Landing, given: inputs.Answered) -> Landing:
    is_decided = row.state == "approved" and row.approved_by
    claims = {item.id: item.claim for item in given.items if item.claim or not is_decided}
    items = _with_items(row, given.items).items
    new = replace(
        row,
        source=given.source,
        base=given.base,
        answer=given.answer,
        items=tuple(replace(one, claim=claims.get(one.id, one.claim)) for one in items),
        must_claim=given.must_claim,
        needs_person=row.needs_person or given.needs_person,
        work=replace(row.work, sent_back=max(row.work.sent_back, given.source.sent_back)),
    )
    if row.state == "merged":
        return new
    if row.base not in ("", given.base):
        return with_new_work(new, new.work)
    is_offered = row.state in ("waiting", "submitted")
    asks_for_other_items = is_offered and new.claims.keys() != row.claims.keys()
    return entered(new, "pushed") if row.state == "withdrawn" or asks_for_other_items else new


# -- the node checks -------------------------------------------------------------------


def _passed(row: Landing, given: inputs.Passed) -> Landing:
    found = given.found
    _expect_check(row, found, in_turn=given.in_turn)
    if row.state == "merged":  # by the lander, during the turn's check
        return row
    if row.state == "withdrawn":
        return judged(row, found if given.merge == "off" else found.held_by(sentences.CLOSED))
    if row.state != "approved":
        row = owing(row, CloseQuestion(sentences.no_answer_needed(found)))
    if (unreviewed := reviewer_rules.held_back(row, given)) is not None:
        return unreviewed
    if given.submits:
        return pull_rules.passed(row, given)
    row = replace(row, pull=None)
    if given.merge == "off":
        return settled(judged(entered(row, "passed"), found))
    if row.state == "approved" and row.approved_by:  # a person's yes outranks each hold
        return with_check(row, found)
    if not row.is_offered:
        return judged(entered(row, "passed"), found.held_by(sentences.UNCLAIMED))
    if given.hold is not None:
        row = held(with_check(row, found), given.hold)
        return judged(row, row.check or found)
    return _cleared(row, given)


def _cleared(row: Landing, given: inputs.Passed) -> Landing:
    """Nothing holds the claimed work, so it is merged or a person is asked."""
    found = given.found
    if row.state == "waiting" and row.check is not None:
        return judged(row, found.held_by(row.check.obstacle))
    if row.approved_by and not row.must_claim:
        return approved(with_check(row, found), in_turn=given.in_turn)
    if given.merge == "ask":
        return offered(row, found)
    if (why := why_auto_asks(row)) or found.doubt:
        return offered(row, found.held_by(why))
    return approved(with_check(row, found), in_turn=given.in_turn)


def _failed(row: Landing, given: inputs.Failed) -> Landing:
    """The claims stay. So does a yes, in case the same commit passes later."""
    found = given.found
    _expect_check(row, found, in_turn=given.in_turn)
    if row.state in ENDED:
        return row if given.mender == "agent" else owing(row, Record(found))
    if row.has_pull and not given.in_turn:
        row, given = pull_rules.counted_failure(row, given)
    was_asked = row.state == "failed" and row.mender == "person" and not given.in_turn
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
    if was_asked:
        return new
    if row.items or given.in_turn:
        return owing(new, AskForHelp())
    return posted(new, with_work("", found.text))


def _unchanged(row: Landing, given: inputs.Unchanged) -> Landing:
    found = given.found
    _expect_head(row, found.head)
    if row.state not in ENDED:
        was_merged_by_hand = row.work.files and row.work.verdict == "passed"
        row = entered(row if was_merged_by_hand else with_check(row, found), "passed")
    row = owing(row, Record(found), CloseQuestion(sentences.no_answer_needed(found)))
    return settled(row, "" if given.merge == "off" else "review", but=given.goals)


def _held(row: Landing, given: inputs.Held) -> Landing:
    _expect(row, "waiting", "held")
    return held(row, given.hold)


# -- a person decides ------------------------------------------------------------------


def _decided(row: Landing, given: inputs.Decided) -> Landing:
    if given.run_id and given.run_id == row.answered:
        return row
    verdict = given.verdict
    needs_person = row.needs_person or sentences.ASKED_BEFORE
    row = replace(row, answered=given.run_id or row.answered, needs_person=needs_person)
    if verdict.answer != "yes" and verdict.text:
        return _sent_back(row, given)
    _expect_head(row, given.head)
    if given.base != row.base:
        raise Stale(f"the work is for {row.base} now")
    if not row.is_mergeable and row.state != "approved":
        raise Stale(f"the work is {row.state}")
    if verdict.answer == "yes":
        items = row.items if row.claims else tuple(replace(one, claim="done") for one in row.items)
        row = replace(row, items=items, approved_by=verdict.by, must_claim=False)
        return pull_rules.after_yes(row) if row.has_pull else approved(row, in_turn=False)
    if row.has_pull and verdict.answer == "no":
        row = pull_rules.after_no(row)
    if row.state == "declined":
        return row
    row = replace(entered(row, "declined"), approved_by="")
    return posted(row, sentences.declined(row, verdict))


def _sent_back(row: Landing, given: inputs.Decided) -> Landing:
    """A reason counts also if the agent has just pushed another commit."""
    if row.state in ENDED:
        raise Stale(f"the work is {row.state}")
    row = replace(entered(row, "pushed"), approved_by="", send_backs=row.send_backs + 1)
    for key in row.claims or row.keys:
        row = owing(row, Comment(key, sentences.sent_back(given.verdict)), SetState(key, "doing"))
    return owing(row, Wake(given.verdict))


def _withdrawn(row: Landing, given: inputs.Withdrawn) -> Landing:
    if row.state in ENDED:
        return row
    others = tuple(item for item in row.items if item.key not in given.keys)
    if given.keys and others and row.claims.keys().isdisjoint(given.keys):
        return replace(row, items=others)
    if others or not (row.needs_claim or row.made_for):  # the branch goes on, for other work
        row = replace(row, needs_person=row.needs_person or sentences.HAS_WITHDRAWN_WORK)
    return withdrawn(row)


def _moved(row: Landing, given: inputs.Moved) -> Landing:
    """The former seat's lander ends its request."""
    if given.seat == row.seat:
        return row
    work = replace(row.work, seat=given.seat, unpushed="")
    if row.state == "merged":
        return replace(row, work=work)
    return replace(
        unclaimed(entered(replace(row, request=""), "pushed")), work=work, approved_by=""
    )


# -- the node merges -------------------------------------------------------------------


def _refused(row: Landing, given: inputs.Refused) -> Landing:
    _expect(row, "approved", "reviewing")
    _expect_head(row, given.head)
    if row.check is None:
        return held(row, Hold("check", "a check of its new commit"))
    return offered(row, row.check.held_by(given.reason))


def _merged(row: Landing, given: inputs.Merged) -> Landing:
    """The base has the work, whatever was decided meanwhile."""
    found = given.found
    _expect_head(row, found.head)
    if row.state == "merged":
        return row
    return merged(row, found, in_turn=given.in_turn)


def _adopted(row: Landing, given: inputs.Adopted) -> Landing:
    return given.row


def _expect_check(row: Landing, found: Finding, *, in_turn: bool) -> None:
    """The lander's check is void if a turn or a person has acted meanwhile."""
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
    inputs.Passed: _passed,
    inputs.Reviewed: reviewer_rules.reviewed,
    inputs.Failed: _failed,
    inputs.Unchanged: _unchanged,
    inputs.Held: _held,
    inputs.Decided: _decided,
    inputs.Withdrawn: _withdrawn,
    inputs.Moved: _moved,
    inputs.Refused: _refused,
    inputs.Merged: _merged,
    inputs.Adopted: _adopted,
    **pull_rules.RULES,
}
