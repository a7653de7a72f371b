"""Decides whose comments keep an approving review from merging a pull request. No I/O.

The node cannot tell "Please wait until Monday" from any other comment, and a model may call its
work finished whatever it has read. So each comment stands against a colleague's approval, until its
writer approves without a text or an approver says yes.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from crewlet.features.landing.checks.machine.pull import Objections
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.machine.yes import Remark, Yes, objection


def words_in(remarks: Iterable[Remark]) -> list[Remark]:
    """Return the remarks that may object: all but yeses, and changes of a state or a link."""
    return [one for one in remarks if not (one.is_yes or one.is_drop)]


def standing(row: Landing, remarks: Sequence[Remark], approvals: Sequence[Yes]) -> list[Remark]:
    """Return the comments that keep any approving review from being the yes.

    A comment stops counting once its writer has approved after it, or an approver has said yes
    after it. `approvals` are all approving reviews so far.
    """
    yeses = [one for one in remarks if one.is_yes]

    def stands(words: Remark) -> bool:
        own = (one for one in approvals if one.by == words.by)
        return all(objection(yes, (words, *yeses)) for yes in (*own, row.go_ahead) if yes)

    return [*filter(stands, words_in(remarks))]


def objections(row: Landing, remarks: Sequence[Remark], approvals: Sequence[Yes]) -> Objections:
    """Return who objects, and whose approving review would therefore be needed."""
    words = standing(row, remarks, approvals)
    reviewers = {one.by for one in words}
    # The item has no copy of a comment if its writer is unknown, and their review would be no yes.
    is_unknown = any(one.is_copied and not one.position for one in words)
    stopped_by = {row.stopped_by} - {""}
    reviews = {one.review for one in approvals} - {None}
    elsewhere = {one.by for one in words if one.review not in reviews}
    return Objections(
        by=tuple(sorted(reviewers | stopped_by)),
        reviewers=tuple(sorted(reviewers)),
        needs_approver=row.needs_approver or is_unknown,
        approving=tuple(sorted(reviewers - elsewhere - stopped_by)),
    )
