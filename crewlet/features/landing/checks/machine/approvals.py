"""Decides whether an approving review on a pull request counts as the yes to merge. No I/O.

It counts if it is of the current change, has no text, and no objection stands against it. Each
review counts only once. Otherwise an old approval would merge work that a person has stopped since.
"""

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.objections import standing
from crewlet.features.landing.checks.machine.pull import Review
from crewlet.features.landing.checks.machine.pull_inputs import Seen
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.machine.transitions import (
    after_acts,
    asked,
    submitted,
    with_check,
    with_yes,
)

MAX_USED: Final = 100
"""How many ids of reviews that were already judged a pull request remembers."""


def with_reviews(row: Landing, seen: Seen, commits: tuple[str, ...]) -> Landing:
    """Return the row with the yes that the pull request's reviews give it now, if any.

    `row` is the branch's stored state, and `seen` is one read of its pull request. `commits` are
    the head and the earlier heads with the same change; a review of any of them counts. An earlier
    yes by review ends if that review is gone, or an objection still counts against it.
    """
    pull = row.pull
    assert pull is not None
    current = (one for one in seen.reviews if one.approves and not one.is_agents)
    approvals = {one.id: one for one in _without_words(current, seen)}
    # An approval that was dismissed before it counted is marked as used too. Otherwise
    # hint.py would expect it to become the yes.
    ended = (one.id for one in seen.past_approvals if one.id not in pull.used_reviews)
    used = (*ended, *pull.used_reviews)[-MAX_USED:]
    row = replace(row, pull=replace(pull, used_reviews=used))
    unused = [one for one in approvals.values() if one.id not in used and one.commit in commits]
    is_cut = seen.consent.lineage.is_cut  # what the node has not read cannot count as consent
    no_review_counts = row.needs_approver or is_cut or bool(standing(row, seen.consent))
    if row.yes is not None and row.yes.review is not None:
        if no_review_counts or (review := approvals.get(row.yes.review)) is None:
            row = replace(after_acts(row, seen.consent), yes=None)
        else:
            row = replace(row, yes=_yes_of(review, row))
    row = after_acts(row, seen.consent)
    row = _with_objections(
        row, (*approvals.values(), *_without_words(seen.past_approvals, seen)), seen
    )
    if row.approved_by:
        return row
    # Only a review after this time counts. A yes that is still here is for an earlier commit.
    outdated_at = row.yes.at if row.yes else row.refused_at
    # Try each, the oldest first: one person's approval may count where a later one does not.
    for review in sorted(unused, key=lambda one: (one.at, one.id)):
        if not row.approved_by and (outdated_at is None or review.at > outdated_at):
            used = (*used, review.id)[-MAX_USED:]
            yes = _yes_of(review, row)
            row = replace(row, pull=replace(pull, used_reviews=used), yes=yes)
            row = after_acts(row, seen.consent)
            if no_review_counts:
                row = replace(row, yes=None)
    return _moved_on(row)


def _without_words(reviews: Iterable[Review], seen: Seen) -> list[Review]:
    """Leave out the approvals with a text, which may be a condition."""
    worded = {one.review for one in seen.consent.acts if one.is_objection}
    return [one for one in reviews if one.id not in worded]


def _moved_on(row: Landing) -> Landing:
    """If the row has a yes, hand the work to its pull request.

    The yes makes up for a missing claim, the verdict of the seat's `reviewer`, or an earlier no.
    """
    if row.yes is None or not row.approved_by:
        return row
    row = with_yes(row, row.yes)
    if row.check is None or row.state not in ("passed", "reviewing", "declined"):
        return row
    return submitted(with_check(row, row.check.held_by("")))


def _with_objections(row: Landing, approvals: Iterable[Review], seen: Seen) -> Landing:
    """Require a person's yes if anyone has commented after an approval.

    That holds also if a new commit or a dismissal has ended the approval since.
    """
    for review in () if row.yes or row.needs_person or row.asked else approvals:
        if later := seen.consent.ending(_yes_of(review, row)):
            word = "yes" if review.approves else "review"  # GitHub hides a dismissed verdict
            return asked(row, sentences.yes_ended(review.by, later.by, word))
    return row


def _yes_of(review: Review, row: Landing) -> Act:
    return Act(effect="yes", by=review.by, commit=row.head, at=review.at, review=review.id)
