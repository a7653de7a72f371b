"""Decides whether an approving review on a pull request allows the merge. No I/O.

It does if it is of the current change, has no text, and no objection stands against it. The review
then becomes the `approval` of the branch's stored state, the `Landing`. An `approval` stays stored
after a new commit, but is then outdated: `approved_by` names its giver only while it is for the
head.

An objection that follows an approval voids it. `without_voided_approval` then removes the approval,
and also suspends `merge: auto`, so that the branch does not merge without a person. It looks only
at the stored `approval`. So it must run after a review is stored there, and before that is cleared.

Each review counts only once. Otherwise an old review would merge work that a person has stopped
since.
"""

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.objections import standing_objections
from crewlet.features.landing.checks.machine.pull import Review
from crewlet.features.landing.checks.machine.pull_inputs import PullSnapshot
from crewlet.features.landing.checks.machine.transitions import (
    submitted,
    suspending_auto_merge,
    with_approval,
    with_check,
    without_voided_approval,
)

MAX_USED_REVIEWS: Final = 100
"""How many ids of reviews that were already judged a pull request remembers."""


def with_review_approval(
    landing: Landing, snapshot: PullSnapshot, commits: tuple[str, ...]
) -> Landing:
    """Set or clear the landing's `approval` from the pull request's reviews in `snapshot`.

    `commits` are the head, and the earlier heads with the same change. A review of any of them
    counts. An approval that came from a review is cleared if that review is gone, or if an
    objection stands against it.
    """
    pull = landing.pull
    assert pull is not None
    current = (one for one in snapshot.reviews if one.approves and not one.is_by_agent)
    approvals = {one.id: one for one in _without_text(current, snapshot)}
    # A review that was dismissed before it counted is marked as used too. Otherwise the hint that
    # tells people what the merge needs would treat it as an approval that is about to count.
    ended = (one.id for one in snapshot.past_approvals if one.id not in pull.used_reviews)
    used = (*ended, *pull.used_reviews)[-MAX_USED_REVIEWS:]
    landing = replace(landing, pull=replace(pull, used_reviews=used))
    unused = [one for one in approvals.values() if one.id not in used and one.commit in commits]
    is_cut = snapshot.consent.lineage.is_cut  # what the node has not read cannot count as consent
    no_review_counts = (
        landing.needs_approver or is_cut or bool(standing_objections(landing, snapshot.consent))
    )
    if landing.approval is not None and landing.approval.review is not None:
        if no_review_counts or (review := approvals.get(landing.approval.review)) is None:
            # The approval ends either way. If it was also voided, suspend `merge: auto` first.
            landing = replace(without_voided_approval(landing, snapshot.consent), approval=None)
        else:
            landing = replace(landing, approval=_approval_of(review, landing))
    # An approval that is left, from a review or not, may be voided too. Check before it is used.
    landing = without_voided_approval(landing, snapshot.consent)
    landing = _suspend_auto_merge_if_voided(
        landing, (*approvals.values(), *_without_text(snapshot.past_approvals, snapshot)), snapshot
    )
    if landing.approved_by:
        return landing
    # Only a review after this time counts. An approval that is still here is for an earlier commit.
    outdated_at = landing.approval.at if landing.approval else landing.refused_at
    # Try each, the oldest first: one person's approval may count where a later one does not.
    for review in sorted(unused, key=lambda one: (one.at, one.id)):
        if not landing.approved_by and (outdated_at is None or review.at > outdated_at):
            used = (*used, review.id)[-MAX_USED_REVIEWS:]
            candidate = _approval_of(review, landing)
            # Store it even if no review counts: if it is voided, `merge: auto` must be suspended.
            landing = replace(landing, pull=replace(pull, used_reviews=used), approval=candidate)
            landing = without_voided_approval(landing, snapshot.consent)
            if no_review_counts:
                landing = replace(landing, approval=None)
    return _submit_if_approved(landing)


def _without_text(reviews: Iterable[Review], snapshot: PullSnapshot) -> list[Review]:
    """Leave out the reviews that have a text, because it may state a condition."""
    with_text = {one.review for one in snapshot.consent.acts if one.is_objection}
    return [one for one in reviews if one.id not in with_text]


def _submit_if_approved(landing: Landing) -> Landing:
    """If the head is approved, record that, and move a checked branch to the state `submitted`.

    In that state the branch waits only for its pull request. It gets there even if the agent has
    not called it finished (`passed`), the seat's `reviewer` has not answered (`reviewing`), or a
    person refused it earlier (`declined`).
    """
    if landing.approval is None or not landing.approved_by:
        return landing
    # `approval` is set already. This call adds it to the landing's history of acts, and marks the
    # tracker items as done if the agent has claimed none.
    landing = with_approval(landing, landing.approval)
    if landing.check is None or landing.state not in ("passed", "reviewing", "declined"):
        return landing
    return submitted(with_check(landing, landing.check.with_obstacle("")))


def _suspend_auto_merge_if_voided(
    landing: Landing, approvals: Iterable[Review], snapshot: PullSnapshot
) -> Landing:
    """Make `merge: auto` ask a person if a comment has followed one of these approving reviews.

    That applies even if a new commit or a dismissal has ended the review since, so that it is not
    the stored `approval`. Does nothing if an approval is stored, or a person must be asked anyway.
    """
    for review in (
        () if landing.approval or landing.why_needs_person or landing.why_auto_asks else approvals
    ):
        if later := snapshot.consent.act_that_voids(_approval_of(review, landing)):
            word = "yes" if review.approves else "review"  # GitHub hides a dismissed verdict
            return suspending_auto_merge(
                landing, sentences.approval_voided(review.by, later.by, word)
            )
    return landing


def _approval_of(review: Review, landing: Landing) -> Act:
    return Act(effect="yes", by=review.by, commit=landing.head, at=review.at, review=review.id)
