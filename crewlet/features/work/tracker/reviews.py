"""Finds a reviewing agent's request and verdict among an item's comments. No I/O.

The node asks for a review with a question that has two options, and the reviewer's choice is the
verdict.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from crewlet.sources.native import NODE

if TYPE_CHECKING:
    from crewlet.features.work.tracker.results import CommentView

SEND_BACK: Final = "send back"
"""The option that refuses. It is stored with each question, so its wording must never change."""


def options_for(commit: str) -> tuple[str, str]:
    """Return the two options of a review. The approval names its commit, and holds for no other."""
    return (f"approve {commit[:7]}", SEND_BACK)


def is_review(comment: CommentView) -> bool:
    return comment.by == NODE and SEND_BACK in comment.options


def replies_to(review: CommentView, comments: Sequence[CommentView]) -> list[CommentView]:
    """Return the reviewer's replies to the question `review`.

    Those are the verdict, the reviewer's comments before it, and those from the same turn.
    """
    verdict = next((one for one in comments if one.number == review.answered_in), None)

    def is_reply(comment: CommentView) -> bool:
        if comment.by != review.ask or comment.ask or comment.number < review.number:
            return False
        if verdict is None or comment.number < verdict.number:
            return True
        return bool(comment.turn) and comment.turn == verdict.turn

    return [one for one in comments if one is verdict or is_reply(one)]


def for_the_node(comments: Sequence[CommentView]) -> set[str]:
    """Return the numbers of the replies to all reviews, as an item's history has them."""
    reviews = filter(is_review, comments)
    return {str(reply.number) for review in reviews for reply in replies_to(review, comments)}


def only_gave_verdict(turns: Sequence[str], comments: Sequence[CommentView]) -> bool:
    """Whether one of `turns` answered a review, with no person's comment since its request."""
    own = {one.number for one in comments if one.turn and one.turn in turns}
    review = next((one for one in comments if is_review(one) and one.answered_in in own), None)
    if review is None:
        return False
    return all(one.turn or one.by == NODE for one in comments if one.number > review.number)
