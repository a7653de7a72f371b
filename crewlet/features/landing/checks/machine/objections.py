"""Decides whose comments keep an approving review from merging a pull request. No I/O.

The node cannot tell "Please wait until Monday" from any other comment, and a model may call its
work finished whatever it has read. So each comment stands against a colleague's approval, until its
author approves in a review without a text, or an approver gives `crewlet approve`.
"""

from crewlet.features.landing.checks.machine.acts import Act, is_later
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.pull import Objections

_OBJECTING_FIELDS = ("", "comment", "title", "body", "labels", "undo")
"""The fields of the work's own item whose change also keeps a later review from merging it."""


def standing_objections(landing: Landing, consent: Consent) -> list[Act]:
    """Return the objections that keep an approving review from merging the work.

    An objection stops counting once its author has approved in a later review, or an approver who
    was shown it has approved by a command or a comment. An agent's `hold` on the item (`brake`) is
    never returned, because any later review ends it.
    """
    own = (
        one
        for one in consent.acts
        if one.is_own and one.is_objection and one.field in _OBJECTING_FIELDS
    )
    candidates = [
        *own,
        *(one for one in consent.objections if not one.is_own and one.effect != "brake"),
    ]
    approvals = [one for one in consent.acts if one.is_approving_review and one.is_own]
    return [
        one
        for one in (
            consent.not_covered_by(landing.last_direct_approval, candidates)
            if landing.last_direct_approval
            else candidates
        )
        if all(is_later(one, approval) for approval in approvals if approval.by == one.by)
    ]


def objections(landing: Landing, consent: Consent) -> Objections:
    """Return who objects, and whose approving review would therefore be needed."""
    counting = standing_objections(landing, consent)
    reviewers = {one.by for one in counting}
    # A comment is not copied to the item if its author's rights are unknown. Their review could not
    # allow the merge either.
    is_unknown = any(one.thread and not one.position for one in counting)
    stopped_by = {landing.stopped_by} - {""}
    reviews = {one.review for one in consent.acts if one.is_approving_review}
    elsewhere = {one.by for one in counting if one.review not in reviews}
    return Objections(
        by=tuple(sorted(reviewers | stopped_by)),
        reviewers=tuple(sorted(reviewers)),
        needs_approver=landing.needs_approver or is_unknown or consent.lineage.is_cut,
        approving=tuple(sorted(reviewers - elsewhere - stopped_by)),
    )
