"""Applies a person's yes or no to a branch that waits for its merge. No I/O.

A yes approves the commit that the person saw. A no with a reason sends the work back to the agent,
and one without leaves it unmerged. The latest act decides.
"""

from typing import Final

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.inputs import (
    CommentHandled,
    Decided,
    Stale,
)
from crewlet.features.landing.checks.machine.landing import (
    ENDED,
    Comment,
    Hold,
    Landing,
    SetState,
    Wake,
)
from crewlet.features.landing.checks.machine.leftover_rules import with_pass
from crewlet.features.landing.checks.machine.snapshot import head_of
from crewlet.features.landing.checks.machine.transitions import (
    MAX_SHOWN,
    approved,
    held,
    posted,
    submitted,
    suspending_auto_merge,
    with_act,
    with_check,
    with_effects,
    with_refusal,
    with_state,
    with_yes,
)
from crewlet.turns.runs.request import Verdict

MAX_TAKEN: Final = 100
"""How many handled comments a landing remembers."""


def decided(landing: Landing, input: Decided) -> Landing:
    """Apply a yes, a no, or the expiry of a request. The same answer counts only once."""
    if input.run_id and input.run_id == landing.answered:
        return landing
    verdict = input.verdict
    landing = replace(landing, answered=input.run_id or landing.answered)
    if verdict.answer == "expired":
        _expect_offer(landing, input)
        return _declined(with_pass(landing), verdict)
    landing = suspending_auto_merge(landing)  # once a person has decided, `auto` asks from then on
    if verdict.answer == "yes":
        return _apply_yes(landing, input)
    return _apply_no(replace(landing, claim=""), verdict)


def comment_handled(landing: Landing, input: CommentHandled) -> Landing:
    """Note a comment as handled, and apply its yes or no unless a later yes stands."""
    others = (one for one in landing.taken if one.position != input.taken.position)
    landing = replace(landing, taken=(*others, input.taken)[-MAX_TAKEN:])
    if input.decided is None:
        return landing
    verdict = input.decided.verdict
    yes = landing.yes if landing.approved_by else None
    if verdict.answer == "no":  # a later approving review does not outrank a no; any other yes does
        yes = landing.go_ahead
    return landing if yes and yes.at > verdict.at else decided(landing, input.decided)


def _apply_yes(landing: Landing, input: Decided) -> Landing:
    """Store a person's yes, and pass the work on to its merge or its pull request."""
    _expect_offer(landing, input)
    if landing.refused_at is not None and input.verdict.at < landing.refused_at:
        raise Stale("a person has said no since")
    verdict = input.verdict
    shown = tuple(id for id, at in landing.shown.items() if at <= verdict.at)
    yes = Act(
        effect="yes",
        by=verdict.by,
        at=verdict.at,
        commit=landing.head,
        event_id=verdict.event_id,
        is_own=bool(verdict.event_id),
        position=next(
            (one.position for one in landing.taken if one.event_id == verdict.event_id), 0
        ),
        shown=shown if len(shown) < MAX_SHOWN else None,
        despite=landing.hold.code if landing.state == "held" and landing.hold else "",
        waives=head_of(landing).waiver,
    )
    # A comment without a request was shown no hold and no trouble with CI, so it overrides none.
    if verdict.event_id and not input.run_id:
        yes = replace(yes, despite="", waives=landing.yes.waives if landing.yes else "")
    if landing.yes is not None:
        yes = replace(yes, despite=yes.despite or landing.yes.despite)
    landing = with_yes(landing, yes)
    if not landing.has_pull:
        return approved(landing, sentences.said_yes(landing), in_turn=False)
    return submitted(with_check(landing, landing.check.held_by("")) if landing.check else landing)


def _apply_no(landing: Landing, verdict: Verdict) -> Landing:
    """Store a person's no. With a reason, the work goes back to the agent.

    A no counts in every open state, even if the agent has just pushed another commit.
    """
    if landing.state in ENDED:
        raise Stale(f"the work is {landing.state}")
    no = Act(effect="no", by=verdict.by, at=verdict.at)
    landing = with_refusal(with_act(replace(landing, yes=None), no))
    if warning := sentences.still_queued(landing):
        landing = posted(landing, warning)
    if verdict.text:
        return _send_back_to_agent(landing, verdict)
    landing = replace(landing, unmerged="")
    if landing.work.verdict == "passed" and landing.state != "pushed":
        return _declined(landing, verdict)
    if landing.state == "approved":  # without a pass, because the node has just rebased it
        landing = held(landing, Hold("check", "a check of its new commit"))
    return posted(landing, sentences.declined(landing, verdict))


def _declined(landing: Landing, verdict: Verdict) -> Landing:
    if landing.state == "declined":
        return landing
    return posted(with_state(landing, "declined"), sentences.declined(landing, verdict))


def _send_back_to_agent(landing: Landing, verdict: Verdict) -> Landing:
    """Reopen the items with the person's reason as a comment, and wake the agent."""
    landing = replace(with_state(landing, "pushed"), send_backs=landing.send_backs + 1)
    for key in landing.claims or landing.keys:
        comments = (Comment(key, text) for text in sentences.sent_back(verdict))
        landing = with_effects(landing, *comments, SetState(key, "doing"))
    return with_effects(landing, Wake(verdict))


def _expect_offer(landing: Landing, input: Decided) -> None:
    """Raise Stale unless the answer is about this commit and base, and a yes could merge them."""
    if input.head != landing.head:
        raise Stale(f"the branch is at {landing.head[:7]} now")
    if input.base != landing.base:
        raise Stale(f"the work is for {landing.base} now")
    if not landing.is_mergeable and landing.state != "approved":
        raise Stale(f"the work is {landing.state}")
