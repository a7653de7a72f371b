"""Decides whose words stand against an approving review of a model's work. No I/O.

The node cannot tell "Please wait until Monday" from other words, and a model may claim its work
whatever it has read. So all words since the opening of a pull request stand, until their writer
approves in a review or an approver says yes in another way.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import datetime

from crewlet.features.checks.machine.pull import Objections
from crewlet.features.checks.machine.row import NEVER, Landing
from crewlet.features.checks.machine.yes import Remark, Yes, objection


def words_since_opening(row: Landing, remarks: Iterable[Remark]) -> list[Remark]:
    if (opened_at := row.opened_at) is None:
        return []
    return [one for one in remarks if not (one.is_yes or one.is_drop) and one.at >= opened_at]


def standing(row: Landing, remarks: Sequence[Remark], approvals: Sequence[Yes]) -> list[Remark]:
    """Return the words that void each review. `approvals` are all approving reviews so far."""
    yeses = [one for one in remarks if one.is_yes]

    def stands(words: Remark) -> bool:
        own = (one for one in approvals if one.by == words.by)
        return all(objection(yes, (words, *yeses)) for yes in (*own, row.go_ahead) if yes)

    return [*filter(stands, words_since_opening(row, remarks))]


def may_be_held(row: Landing, reviewer: str, remarks: Iterable[Remark]) -> bool:
    """Whether the work was stopped, or another person has written, since its pull request opened.

    Such a review needs the agent's claim too, even if no words stand any more."""
    return _was_stopped(row) or bool(_writers(row, remarks) - {reviewer})


def objections(
    row: Landing, remarks: Sequence[Remark], approvals: Sequence[Yes], *, has_claim: bool
) -> Objections:
    """Apply both rules to a review that is yet to be given."""
    words = standing(row, remarks, approvals)
    by = {one.by for one in words}
    reviewers = by if has_claim else by | _writers(row, remarks)
    lacks_claim = not has_claim and (_was_stopped(row) or len(reviewers) > 1)
    is_unknown = any(not one.position for one in words)  # so their own approval is no yes
    if row.is_stopped and row.stopped_by:
        by = by | {row.stopped_by}
    return Objections(
        by=tuple(sorted(by)),
        reviewers=tuple(sorted(reviewers)),
        needs_approver=lacks_claim or is_unknown,
    )


def _was_stopped(row: Landing) -> bool:
    was_refused = row.refused_at is not None and row.refused_at >= _passed_or_opened(row)
    return was_refused or bool(row.moves) or not row.is_offered


def _writers(row: Landing, remarks: Iterable[Remark]) -> set[str]:
    return {one.by for one in remarks if not one.is_yes and one.at >= _passed_or_opened(row)}


def _passed_or_opened(row: Landing) -> datetime:
    passed_at = row.passed.at if row.passed else row.changed_at
    return min(passed_at, (row.pull and row.pull.first_try) or NEVER).replace(microsecond=0)
