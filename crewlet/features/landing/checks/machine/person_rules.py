"""Applies a person's yes or no to a branch that waits for its merge. No I/O.

A yes approves the commit that the person saw. A no with a reason sends the work back to the agent,
and one without leaves it unmerged. The latest act decides.
"""

from typing import Final

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.inputs import (
    Decided,
    Heard,
    Stale,
)
from crewlet.features.landing.checks.machine.leftover_rules import with_pass
from crewlet.features.landing.checks.machine.row import (
    ENDED,
    Comment,
    Hold,
    Landing,
    SetState,
    Wake,
)
from crewlet.features.landing.checks.machine.snapshot import head_of
from crewlet.features.landing.checks.machine.transitions import (
    MAX_SHOWN,
    approved,
    asked,
    entered,
    held,
    owing,
    posted,
    submitted,
    with_act,
    with_check,
    with_refusal,
    with_yes,
)
from crewlet.turns.runs.request import Verdict

MAX_TAKEN: Final = 100
"""How many handled comments a row remembers."""


def decided(row: Landing, given: Decided) -> Landing:
    """Apply a yes, a no, or the expiry of a request. The same answer counts only once."""
    if given.run_id and given.run_id == row.answered:
        return row
    verdict = given.verdict
    row = replace(row, answered=given.run_id or row.answered)
    if verdict.answer == "expired":
        _expect_offer(row, given)
        return _declined(with_pass(row), verdict)
    row = asked(row)  # once a person has decided, `auto` asks from then on
    if verdict.answer == "yes":
        return _accepted(row, given)
    return _refused(replace(row, claim=""), verdict)


def heard(row: Landing, given: Heard) -> Landing:
    """Note a comment as handled, and apply its yes or no unless a later yes stands."""
    others = (one for one in row.taken if one.position != given.taken.position)
    row = replace(row, taken=(*others, given.taken)[-MAX_TAKEN:])
    if given.decided is None:
        return row
    verdict = given.decided.verdict
    yes = row.yes if row.approved_by else None
    if verdict.answer == "no":  # a later approving review does not outrank a no; any other yes does
        yes = row.go_ahead
    return row if yes and yes.at > verdict.at else decided(row, given.decided)


def _accepted(row: Landing, given: Decided) -> Landing:
    """Store a person's yes, and pass the work on to its merge or its pull request."""
    _expect_offer(row, given)
    if row.refused_at is not None and given.verdict.at < row.refused_at:
        raise Stale("a person has said no since")
    verdict = given.verdict
    shown = tuple(id for id, at in row.shown.items() if at <= verdict.at)
    yes = Act(
        effect="yes",
        by=verdict.by,
        at=verdict.at,
        commit=row.head,
        event_id=verdict.event_id,
        is_own=bool(verdict.event_id),
        position=next((one.position for one in row.taken if one.event_id == verdict.event_id), 0),
        shown=shown if len(shown) < MAX_SHOWN else None,
        despite=row.hold.code if row.state == "held" and row.hold else "",
        waives=head_of(row).waiver,
    )
    # A comment without a request was shown no hold and no trouble with CI, so it overrides none.
    if verdict.event_id and not given.run_id:
        yes = replace(yes, despite="", waives=row.yes.waives if row.yes else "")
    if row.yes is not None:
        yes = replace(yes, despite=yes.despite or row.yes.despite)
    row = with_yes(row, yes)
    if not row.has_pull:
        return approved(row, sentences.said_yes(row), in_turn=False)
    return submitted(with_check(row, row.check.held_by("")) if row.check else row)


def _refused(row: Landing, verdict: Verdict) -> Landing:
    """Store a person's no. With a reason, the work goes back to the agent.

    A no counts in every open state, even if the agent has just pushed another commit.
    """
    if row.state in ENDED:
        raise Stale(f"the work is {row.state}")
    no = Act(effect="no", by=verdict.by, at=verdict.at)
    row = with_refusal(with_act(replace(row, yes=None), no))
    if warning := sentences.still_queued(row):
        row = posted(row, warning)
    if verdict.text:
        return _sent_back(row, verdict)
    row = replace(row, unmerged="")
    if row.work.verdict == "passed" and row.state != "pushed":
        return _declined(row, verdict)
    if row.state == "approved":  # without a pass, because the node has just rebased it
        row = held(row, Hold("check", "a check of its new commit"))
    return posted(row, sentences.declined(row, verdict))


def _declined(row: Landing, verdict: Verdict) -> Landing:
    if row.state == "declined":
        return row
    return posted(entered(row, "declined"), sentences.declined(row, verdict))


def _sent_back(row: Landing, verdict: Verdict) -> Landing:
    """Reopen the items with the person's reason as a comment, and wake the agent."""
    row = replace(entered(row, "pushed"), send_backs=row.send_backs + 1)
    for key in row.claims or row.keys:
        comments = (Comment(key, text) for text in sentences.sent_back(verdict))
        row = owing(row, *comments, SetState(key, "doing"))
    return owing(row, Wake(verdict))


def _expect_offer(row: Landing, given: Decided) -> None:
    """Raise Stale unless the answer is about this commit and base, and a yes could merge them."""
    if given.head != row.head:
        raise Stale(f"the branch is at {row.head[:7]} now")
    if given.base != row.base:
        raise Stale(f"the work is for {row.base} now")
    if not row.is_mergeable and row.state != "approved":
        raise Stale(f"the work is {row.state}")
