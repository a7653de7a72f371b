"""Applies a person's approval or refusal to a branch that waits for its merge. No I/O.

An approval is for the commit that the person saw. A refusal with a reason sends the work back to
the agent, and one without leaves it unmerged. The latest act decides.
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
    ENDED_STATES,
    Comment,
    Hold,
    Landing,
    SetState,
    Wake,
)
from crewlet.features.landing.checks.machine.leftover_rules import with_unmerged_commit
from crewlet.features.landing.checks.machine.snapshot_rules import head_of
from crewlet.features.landing.checks.machine.transitions import (
    MAX_SHOWN_ACTS,
    approved,
    held,
    submitted,
    suspending_auto_merge,
    with_act,
    with_approval,
    with_check,
    with_effects,
    with_post,
    with_refusal,
    with_state,
)
from crewlet.turns.runs.request import Verdict

MAX_HANDLED_COMMENTS: Final = 100
"""How many handled comments a landing remembers."""


def decided(landing: Landing, input: Decided) -> Landing:
    """Apply an approval, a refusal, or the expiry of a request. Each answer counts only once."""
    if input.run_id and input.run_id == landing.answered_request:
        return landing
    verdict = input.verdict
    landing = replace(landing, answered_request=input.run_id or landing.answered_request)
    if verdict.answer == "expired":
        _expect_mergeable(landing, input)
        return _declined(with_unmerged_commit(landing), verdict)
    landing = suspending_auto_merge(landing)  # once a person has decided, `auto` asks from then on
    if verdict.answer == "yes":
        return _apply_approval(landing, input)
    return _apply_refusal(replace(landing, claimed_commit=""), verdict)


def comment_handled(landing: Landing, input: CommentHandled) -> Landing:
    """Record a comment as handled, and apply its verdict unless a later approval is in force."""
    others = (one for one in landing.handled_comments if one.position != input.comment.position)
    landing = replace(landing, handled_comments=(*others, input.comment)[-MAX_HANDLED_COMMENTS:])
    if input.decided is None:
        return landing
    verdict = input.decided.verdict
    approval = landing.approval if landing.approved_by else None
    if verdict.answer == "no":  # no review overrides a refusal; a later command or comment does
        approval = landing.last_direct_approval
    return landing if approval and approval.at > verdict.at else decided(landing, input.decided)


def _apply_approval(landing: Landing, input: Decided) -> Landing:
    """Store a person's approval, and pass the work on to its merge or its pull request."""
    _expect_mergeable(landing, input)
    if landing.refused_at is not None and input.verdict.at < landing.refused_at:
        raise Stale("a person has said no since")
    verdict = input.verdict
    # A replaced request stays open for a moment, or until the node is back from a crash. Its yes
    # must not cover the words that only the new request quotes.
    is_replaced = input.run_id in landing.outdated_requests
    read_at = input.asked_at if is_replaced and input.asked_at else verdict.at
    shown = tuple(id for id, at in landing.act_shown_at.items() if at <= read_at)
    approval = Act(
        effect="yes",
        by=verdict.by,
        at=verdict.at,
        commit=landing.head,
        event_id=verdict.event_id,
        is_own=bool(verdict.event_id),
        position=next(
            (one.position for one in landing.handled_comments if one.event_id == verdict.event_id),
            0,
        ),
        shown_act_ids=shown if len(shown) < MAX_SHOWN_ACTS else None,
        overridden_hold=landing.hold.code if landing.state == "held" and landing.hold else "",
        ci_waiver=head_of(landing).waiver,
    )
    # A comment without a request was shown no hold and no problem with CI, so it overrides none.
    if verdict.event_id and not input.run_id:
        approval = replace(
            approval,
            overridden_hold="",
            ci_waiver=landing.approval.ci_waiver if landing.approval else "",
        )
    if landing.approval is not None:
        approval = replace(
            approval, overridden_hold=approval.overridden_hold or landing.approval.overridden_hold
        )
    landing = with_approval(landing, approval)
    if not landing.has_pull:
        return approved(landing, sentences.said_yes(landing), in_turn=False)
    return submitted(
        with_check(landing, landing.check.with_obstacle("")) if landing.check else landing
    )


def _apply_refusal(landing: Landing, verdict: Verdict) -> Landing:
    """Store a person's refusal. With a reason, the work goes back to the agent.

    A refusal counts in every open state, even if the agent has just pushed another commit.
    """
    if landing.state in ENDED_STATES:
        raise Stale(f"the work is {landing.state}")
    refusal = Act(effect="no", by=verdict.by, at=verdict.at)
    landing = with_refusal(with_act(replace(landing, approval=None), refusal))
    if warning := sentences.still_queued(landing):
        landing = with_post(landing, warning)
    if verdict.text:
        return _send_back_to_agent(landing, verdict)
    landing = replace(landing, unmerged_commit="")
    if landing.work.verdict == "passed" and landing.state != "pushed":
        return _declined(landing, verdict)
    if landing.state == "approved":  # but not checked yet, because the node has just rebased it
        landing = held(landing, Hold("check", "a check of its new commit"))
    return with_post(landing, sentences.declined(landing, verdict))


def _declined(landing: Landing, verdict: Verdict) -> Landing:
    if landing.state == "declined":
        return landing
    return with_post(with_state(landing, "declined"), sentences.declined(landing, verdict))


def _send_back_to_agent(landing: Landing, verdict: Verdict) -> Landing:
    """Reopen the items with the person's reason as a comment, and wake the agent."""
    landing = replace(with_state(landing, "pushed"), send_backs=landing.send_backs + 1)
    for key in landing.claimed_states or landing.keys:
        comments = (Comment(key, text) for text in sentences.sent_back(verdict))
        landing = with_effects(landing, *comments, SetState(key, "doing"))
    return with_effects(landing, Wake(verdict))


def _expect_mergeable(landing: Landing, input: Decided) -> None:
    """Raise Stale unless the answer is about this commit and base, and they could be merged."""
    if input.head != landing.head:
        raise Stale(f"the branch is at {landing.head[:7]} now")
    if input.base != landing.base:
        raise Stale(f"the work is for {landing.base} now")
    if not landing.is_mergeable and landing.state != "approved":
        raise Stale(f"the work is {landing.state}")
