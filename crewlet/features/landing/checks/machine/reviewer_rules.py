"""Has a second agent (`workspace.reviewer`) review passed work before its merge. No I/O.

The reviewer can only hold work back. Its no returns the work to the author, and after the allowed
rounds a person decides. Its yes merges nothing: the work then follows the usual rule.
"""

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.inputs import Passed, Reviewed, Stale
from crewlet.features.landing.checks.machine.row import (
    AskReviewer,
    Hold,
    Landing,
    Opinion,
    SetState,
    Wake,
)
from crewlet.features.landing.checks.machine.transitions import entered, judged, offered, owing


def held_back(row: Landing, given: Passed) -> Landing | None:
    """Hold passed work that lacks the reviewer's yes, and return the new row.

    Return None if the work needs no review now, or has the reviewer's yes.
    """
    if not given.reviewer or row.approved_by or not row.is_offered or given.hold is not None:
        return None
    found = given.found
    if row.state == "waiting" and row.check is not None:  # a person is deciding already
        return judged(row, found.held_by(row.check.obstacle))
    if not row.claims:
        return offered(row, found.held_by(sentences.reviews_only_items(given.reviewer)))
    opinion = row.opinion
    if opinion is None or opinion.reviewer != given.reviewer:
        row = _asking(row, given.reviewer)
    elif opinion.verdict == "yes":
        return None
    elif opinion.verdict:
        return offered(row, found)
    return judged(row, found.held_by(f"Not merged: it waits for {row.waits_for}."))


def _asking(row: Landing, reviewer: str) -> Landing:
    """Ask the reviewer. The items stay in `doing`, because `review` would ask a person."""
    opinion = Opinion(reviewer=reviewer, key=min(row.claims), commit=row.head)
    hold = Hold("reviewer", f"a review by {reviewer}")
    row = replace(entered(row, "reviewing"), opinion=opinion, hold=hold)
    return owing(row, *(SetState(key, "doing") for key in row.claims), AskReviewer(opinion))


def reviewed(row: Landing, given: Reviewed) -> Landing:
    """Apply the reviewer's verdict. A no sends the work back, while rounds are left.

    Otherwise the lander checks the work once more, and `held_back` then acts on the verdict.
    """
    opinion = given.opinion
    if row.open_review is None or row.open_review.commit != opinion.commit:
        raise Stale(f"{opinion.commit[:7]} is not under review")
    if opinion.verdict == "no" and row.rejections < given.rounds:
        row = replace(row, opinion=opinion, rejections=row.rejections + 1)
        wake = Wake(text=sentences.rejected(opinion), advice=sentences.AFTER_REVIEW)
        return owing(entered(row, "pushed"), wake)
    hold = Hold("queued", "a last check after its review")
    return replace(entered(row, "reviewing"), opinion=opinion, hold=hold)
