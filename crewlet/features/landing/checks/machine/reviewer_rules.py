"""Has a second agent (`workspace.reviewer`) review passed work before its merge. No I/O.

The reviewer can only hold work back. Its no returns the work to the author, and after the allowed
rounds a person decides. Its yes merges nothing: the work then follows the usual rule.
"""

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.inputs import Passed, Reviewed, Stale
from crewlet.features.landing.checks.machine.landing import (
    AgentReview,
    AskReviewer,
    Hold,
    Landing,
    SetState,
    Wake,
)
from crewlet.features.landing.checks.machine.transitions import (
    offered,
    with_effects,
    with_state,
    with_verdict,
)


def held_back(landing: Landing, input: Passed) -> Landing | None:
    """Hold passed work that lacks the reviewer's yes, and return the new landing.

    Return None if the work needs no review now, or has the reviewer's yes.
    """
    if (
        not input.reviewer
        or landing.approved_by
        or not landing.is_offered
        or input.hold is not None
    ):
        return None
    check_result = input.found
    if landing.state == "waiting" and landing.check is not None:  # a person is deciding already
        return with_verdict(landing, check_result.held_by(landing.check.obstacle))
    if not landing.claims:
        return offered(landing, check_result.held_by(sentences.reviews_only_items(input.reviewer)))
    opinion = landing.opinion
    if opinion is None or opinion.reviewer != input.reviewer:
        landing = _ask_reviewer(landing, input.reviewer)
    elif opinion.verdict == "yes":
        return None
    elif opinion.verdict:
        return offered(landing, check_result)
    return with_verdict(
        landing, check_result.held_by(f"Not merged: it waits for {landing.waits_for}.")
    )


def _ask_reviewer(landing: Landing, reviewer: str) -> Landing:
    """Ask the reviewer. The items stay in `doing`, because `review` would ask a person."""
    opinion = AgentReview(reviewer=reviewer, key=min(landing.claims), commit=landing.head)
    hold = Hold("reviewer", f"a review by {reviewer}")
    landing = replace(with_state(landing, "reviewing"), opinion=opinion, hold=hold)
    return with_effects(
        landing, *(SetState(key, "doing") for key in landing.claims), AskReviewer(opinion)
    )


def reviewed(landing: Landing, input: Reviewed) -> Landing:
    """Apply the reviewer's verdict. A no sends the work back, while rounds are left.

    Otherwise the lander checks the work once more, and `held_back` then acts on the verdict.
    """
    opinion = input.opinion
    if landing.open_review is None or landing.open_review.commit != opinion.commit:
        raise Stale(f"{opinion.commit[:7]} is not under review")
    if opinion.verdict == "no" and landing.rejections < input.rounds:
        landing = replace(landing, opinion=opinion, rejections=landing.rejections + 1)
        wake = Wake(text=sentences.rejected(opinion), advice=sentences.AFTER_REVIEW)
        return with_effects(with_state(landing, "pushed"), wake)
    hold = Hold("queued", "a last check after its review")
    return replace(with_state(landing, "reviewing"), opinion=opinion, hold=hold)
