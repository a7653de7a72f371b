"""Decides when a person who has commented is told what merges the work, and says it. No I/O.

It depends on the row's state, so it serves each wording that the grammar does not know.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from msgspec import Struct

from crewlet.features.checks.machine import thread as threads
from crewlet.features.checks.machine.row import Landing
from crewlet.features.checks.machine.snapshot import head_of
from crewlet.features.checks.machine.thread import Effects, Post, Thread
from crewlet.wording import argument

NOT_YET: Final = "This is not merged yet:"
BY_COMMENT: Final = "Comment `approve` to merge."
BY_REVIEW: Final = "Approve the pull request in a review to merge."


class Hint(Struct, frozen=True):
    """The `text` for the place of `post`. It is said once for each `step`, `since` the commit
    passed or had its last yes. If `follows_words`, the agent is going to reply to the post."""

    post: Post
    text: str
    step: str
    since: datetime
    follows_words: bool


def hints(row: Landing, thread: Thread, approvers: Sequence[str]) -> list[Hint]:
    """Return one for each place where a person waits. That of the latest post is the last."""
    if thread.merge == "off" or not threads.is_waiting(row):
        return []
    is_asking = row.hold is not None and row.hold.code == "question"  # a comment would answer it
    if is_asking or row.passed is None or row.passed.shown_at is None:
        return []
    found = threads.effects(row, thread)
    if not (why := _what_is_missing(row, thread, found)):
        return []
    yeses = (post.at for post, effect in found if effect == "yes")
    since = max([threads.second_of(row.passed.at), *yeses])
    told = []
    for post, effect in _latest_by_place(found, since):
        has_yes = row.approved_by and not _yeses_since_words(found)[1]
        is_held = not has_yes and threads.is_held_for(row, thread, found, post.by)
        way_for = _way_past_hold if is_held and row.has_pull else _way_for
        who, step = way_for(row, post, approvers)
        follows_words = effect == "words" and bool(post.position)
        told.append(Hint(post, f"{NOT_YET} {why}. {who} {step}", step, since, follows_words))
    return told


def without_hint(reply: str) -> str:
    """An item's hint names handles, so the reply gets a new one on a forge."""
    words, _, last = reply.rpartition("\n\n")
    return words if words and last.startswith(NOT_YET) and last.endswith("to merge.") else reply


def _latest_by_place(found: Effects, since: datetime) -> Effects:
    written = [(post, effect) for post, effect in found if _is_persons(post) and effect != "answer"]
    recent = [(post, effect) for post, effect in written if post.at >= since] or written[-1:]
    latest = {post.place: post for post, _ in recent}
    return [(post, effect) for post, effect in recent if latest[post.place] is post]


def _is_persons(post: Post) -> bool:
    """A command is written in no place."""
    return not post.turn and (bool(post.place) or not post.is_approval)


def _what_is_missing(row: Landing, thread: Thread, found: Effects) -> str:
    yeses, ended_by = _yeses_since_words(found)
    if any(threads.is_pending(row, thread, post) for post in yeses):
        return ""
    if row.pull is not None and row.pull.needs_review:
        return row.pull.needs_review
    if row.state == "waiting" and head_of(row).waiver:
        return "CI has not passed, and this step merges it without CI"
    if row.approved_by and not ended_by:
        return ""
    if row.state == "declined" and row.refused_at:
        return "a person has said no"
    if ended_by and threads.was_shown(row, max(one.at for one, does in found if does == "yes")):
        return f"`{ended_by.rpartition(':')[2]}` wrote after the last approval"
    return "it needs an approval" if _needs_yes(row, thread, found) else ""


def _yeses_since_words(found: Effects) -> tuple[list[Post], str]:
    """Return the yeses that no person's words follow, or else who has ended the last one."""
    yeses: list[Post] = []
    ended_by = ""
    for post, effect in found:
        is_part_of_yes = post.review is not None and any(one.review == post.review for one in yeses)
        if effect == "yes":
            yeses.append(post)
            ended_by = ""
        elif yeses and effect in ("words", "no") and not (post.turn or is_part_of_yes):
            yeses = []
            ended_by = post.by
    return yeses, ended_by


def _needs_yes(row: Landing, thread: Thread, found: Effects) -> bool:
    """While CI runs, this foresees that `auto` will ask."""
    if thread.merge != "auto" or row.needs_person or row.state in ("waiting", "declined", "passed"):
        return True
    if row.state == "submitted" and row.pull is not None and row.pull.needs_yes:
        return True
    of_unknown = any(does == "words" and one.place and not one.position for one, does in found)
    return of_unknown or is_discussed(row, found)


def is_discussed(row: Landing, found: Effects) -> bool:
    """Whether a person has written words on the pull request."""
    places = {post.place for post, effect in found if effect == "words" and post.place}
    return row.pull is not None and row.pull.number in places


def _way_for(row: Landing, post: Post, approvers: Sequence[str]) -> tuple[str, str]:
    """Return who may say yes, and the step for the writer of the post."""
    names = _listed(approvers)
    if row.pull is not None and row.pull.needs_review:
        return "A comment cannot replace that review.", BY_REVIEW
    if post.is_approver and names and not (post.position or post.is_approval):
        return f"{names} may approve, but not by a review if they may not push.", BY_COMMENT
    if post.is_approver and names:
        return f"{names} may approve.", BY_COMMENT
    who = f"Only {names} may comment `approve`." if names else "No comment can approve."
    if row.has_pull and not head_of(row).waiver:  # a review waives no CI
        if post.position or post.is_approval:
            return who, BY_REVIEW
        return who, "An approving review merges it if crewlet knows that its author may push."
    return who, f"Run {_command(row)} to merge."


def _way_past_hold(row: Landing, post: Post, approvers: Sequence[str]) -> tuple[str, str]:
    """As `_way_for`, if the writer's approving review would not merge the work."""
    why = "A person may have asked to wait, and a review alone does not end that."
    if post.is_approver:
        step = "Comment `approve`"
    elif approvers:
        step = f"Ask {_listed(approvers)} to comment `approve`"
    else:
        step = f"Run {_command(row)}"
    if row.pull is not None and row.pull.needs_review:
        return why, f"{step}, and also approve in a review, to merge."
    return why, f"{step} to merge."


def _listed(approvers: Sequence[str]) -> str:
    return " or ".join(f"`{one}`" for one in approvers)


def _command(row: Landing) -> str:
    id = row.request if row.state == "waiting" else row.keys[0]
    return f"`crewlet approve {argument(id)}`"
