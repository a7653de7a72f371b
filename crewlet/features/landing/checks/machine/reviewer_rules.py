"""Has a second agent (`workspace.reviewer`) review work that has passed its check. No I/O.

The reviewer can only hold work back. If it rejects the work, that goes back to the author, and
after the allowed rounds a person decides. If it accepts the work, that merges nothing: the usual
rules then apply.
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
    with_effects,
    with_lasting_request,
    with_state,
    with_verdict,
)


def held_for_review(landing: Landing, input: Passed) -> Landing | None:
    """Hold checked work that lacks the reviewer's approval, and return the new landing.

    Return None if the work needs no review now, or has the reviewer's approval.
    """
    if (
        not input.reviewer
        or landing.approved_by
        or not landing.is_proposed
        or input.hold is not None
    ):
        return None
    check_result = input.check_result
    if landing.state == "waiting" and landing.check is not None:  # a person is deciding already
        return with_verdict(landing, check_result.with_obstacle(landing.check.obstacle))
    if not landing.claimed_states:
        # The reviewer is asked on an item that the agent has finished. Without one, ask a person.
        return with_lasting_request(
            landing, check_result.with_obstacle(sentences.reviews_only_items(input.reviewer))
        )
    review = landing.agent_review
    if review is None or review.reviewer != input.reviewer:
        landing = _ask_reviewer(landing, input.reviewer)
    elif review.verdict == "yes":
        return None
    elif review.verdict:  # not accepted, and not sent back either: a person decides
        return with_lasting_request(landing, check_result)
    return with_verdict(
        landing, check_result.with_obstacle(f"Not merged: it waits for {landing.waits_for}.")
    )


def _ask_reviewer(landing: Landing, reviewer: str) -> Landing:
    """Ask the reviewer. The items stay in `doing`, because `review` would ask a person."""
    review = AgentReview(reviewer=reviewer, key=min(landing.claimed_states), commit=landing.head)
    hold = Hold("reviewer", f"a review by {reviewer}")
    landing = replace(with_state(landing, "reviewing"), agent_review=review, hold=hold)
    return with_effects(
        landing, *(SetState(key, "doing") for key in landing.claimed_states), AskReviewer(review)
    )


def reviewed(landing: Landing, input: Reviewed) -> Landing:
    """Apply the reviewer's verdict. A rejection sends the work back while rounds are left.

    Otherwise the node checks the work once more, and `held_for_review` then acts on the verdict.
    """
    review = input.review
    if landing.open_review is None or landing.open_review.commit != review.commit:
        raise Stale(f"{review.commit[:7]} is not under review")
    if review.verdict == "no" and landing.rejections < input.rounds:
        landing = replace(landing, agent_review=review, rejections=landing.rejections + 1)
        wake = Wake(text=sentences.rejected(review), advice=sentences.AFTER_REVIEW)
        return with_effects(with_state(landing, "pushed"), wake)
    hold = Hold("queued", "a last check after its review")
    return replace(with_state(landing, "reviewing"), agent_review=review, hold=hold)
