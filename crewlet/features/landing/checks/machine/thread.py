"""Decides what each comment on waiting work is: a yes, a no, mere courtesy, or words. No I/O.

An item, its issue and its pull request count as one thread. Only an approver's command, such as
`crewlet approve` (a *go-ahead*), is a yes or a no, and a yes only for a commit that they could see.
Courtesy, such as "Thanks!", does nothing. All else is *words*: a possible objection, which ends an
earlier yes. No comment's meaning depends on another.

`row` is the stored state of the branch that waits.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final, Literal, TypeAlias

from msgspec import Struct

from crewlet.features.approvals.grammar import Meaning
from crewlet.features.landing.checks.machine.objections import objections
from crewlet.features.landing.checks.machine.pull import Objections
from crewlet.features.landing.checks.machine.row import MERGEABLE, Landing
from crewlet.features.landing.checks.machine.yes import CommentEffect, Remark, Yes

TAKEN_WITHIN: Final = timedelta(minutes=10)
"""How long a yes in the thread may take to reach the row. After that, it never will."""


class Post(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A comment or review of a person. `at` is when it was written, cut to the second.

    - `position` is its place in the tracker's log, or 0 if the item has no copy of it.
    - `place` is the number of the issue or pull request that it is on, or 0 for the item.
    - `read_at` is when the node learnt of it, if it is from a forge.
    - `meaning` is what its text says, and `run_id` the request that the text names, if any.
    """

    by: str
    at: datetime
    position: int = 0
    place: int = 0
    read_at: datetime | None = None
    meaning: Meaning | Literal["yes"] = "words"
    """A stored post may have `yes`, which is words."""
    run_id: str = ""
    reason: str = ""
    is_approver: bool = False
    is_asked: bool = False
    """It answers a question that is recorded on the item."""
    is_approval: bool = False
    """It is a yes that is no comment: a command, a button, or the approving review `review`."""
    review: int | None = None
    commit: str = ""
    """The commit that a review approves, also if that review is no yes."""

    @property
    def as_approval(self) -> Yes | None:
        """The post as a `Yes` if it is an approving review, whether or not that counts."""
        if self.review is None or not (self.is_approval or self.commit):
            return None
        return Yes(by=self.by, commit=self.commit, at=self.at, review=self.review)


class Asked(Struct, frozen=True, kw_only=True):
    """A request that has asked people to approve the work.

    - `run_id` names the request, and `of` are the people who were asked.
    - `since` is when it was opened. `until` is when it ended, or None if it is still open.
    - `is_here` is False if it was posted in another conversation than this thread.
    """

    run_id: str
    of: tuple[str, ...]
    since: datetime
    until: datetime | None = None
    is_here: bool = True

    def is_open_for(self, post: Post) -> bool:
        """Whether the request was open to the post's writer when they wrote."""
        has_ended = self.until is not None and self.until < post.at
        return post.by in self.of and second_of(self.since) <= post.at and not has_ended


class Thread(Struct, frozen=True, kw_only=True):
    """What people have written since an agent first had the item."""

    posts: tuple[Post, ...]
    now: datetime
    requests: tuple[Asked, ...] = ()
    merge: str = "ask"
    edits: tuple[Remark, ...] = ()
    """People's changes of the item's title or description."""


Effects: TypeAlias = Sequence[tuple[Post, CommentEffect]]


def effects(row: Landing, thread: Thread) -> Effects:
    """Return each post with what it does, the oldest first.

    A post that the row has already handled (`taken`) keeps the effect that it had then.
    """
    taken = {one.position: one.effect for one in row.taken}
    found: list[tuple[Post, CommentEffect]] = []
    for post in sorted((*thread.posts, *_last_yes(row)), key=_order):
        if post.is_approval:
            found.append((post, "yes"))
        else:
            found.append((post, taken.get(post.position) or _effect(row, thread, post)))
    return found


def _effect(row: Landing, thread: Thread, post: Post) -> CommentEffect:
    """Decide what one comment does. The first case that applies decides."""
    if post.meaning == "courtesy":
        return "words" if post.is_asked else "courtesy"
    if post.meaning not in ("go-ahead", "no") or not post.is_approver:
        return "words"
    names_own_request = post.run_id and post.run_id == row.request
    if not names_own_request and _has_other_request(row, thread, post):
        return "answer"  # it goes to that other request, such as one to approve a tool call
    if post.run_id not in ("", row.request) or thread.merge == "off" or not _was_waiting(row, post):
        return "words"  # it names another request, or there was nothing to merge
    if post.meaning == "no":
        return "no"
    is_outdated = row.refused_at is not None and post.at < second_of(row.refused_at)
    return "yes" if was_shown(row, post.at) and not is_outdated else "words"


def request_for(row: Landing, thread: Thread, post: Post) -> Asked | None:
    """Return the row's open request, if it was open to this person when they wrote."""
    if row.state != "waiting" or not post.is_approver:
        return None
    own = (one for one in thread.requests if one.run_id == row.request and not one.until)
    return next((one for one in own if one.is_open_for(post)), None)


def _has_other_request(row: Landing, thread: Thread, post: Post) -> bool:
    """Whether a request other than the row's open one was open to the writer at that time."""
    others = (one for one in thread.requests if one.run_id != row.request or one.until)
    return any(one.is_open_for(post) for one in others)


def is_waiting(row: Landing) -> bool:
    """Whether passed work waits for its merge. Work that was never called finished does not."""
    if row.passed is None or row.state not in (*MERGEABLE, "approved"):
        return False
    return row.is_offered or row.passed.shown_at is not None


def _was_waiting(row: Landing, post: Post) -> bool:
    """Whether the work had passed and was not yet merged when the post was written."""
    if row.passed is None or post.at < second_of(row.passed.at):
        return False
    return is_waiting(row) or (row.state == "merged" and post.at <= row.changed_at)


def was_shown(row: Landing, at: datetime) -> bool:
    """Whether the row's commit had been offered, or was on its pull request, in that second."""
    shown_at = row.passed.shown_at if row.passed else None
    return shown_at is not None and second_of(shown_at) <= at


def objections_in(row: Landing, thread: Thread, found: Effects) -> Objections:
    """Return who objects, by the thread itself. The row learns of words only at its next read."""
    approvals = [*filter(None, (post.as_approval for post in thread.posts))]
    return objections(row, (*remarks_in(thread, found), *row.said), approvals)


def is_yes(post: Post, effect: CommentEffect) -> bool:
    """Whether the post is a yes to the merge or to a tool call, and so no objection.

    `crewlet approve` as the answer to an agent's question is neither, and counts as words.
    """
    is_for_call = effect == "answer" and post.meaning == "go-ahead"
    return effect == "yes" or (is_for_call and not post.is_asked)


def remarks_in(thread: Thread, found: Effects) -> list[Remark]:
    """Return the comments and edits whose order with a yes matters, in the form for yes.py."""
    written = (
        Remark(
            by=post.by,
            position=post.position,
            at=post.at,
            is_yes=is_yes(post, does),
            is_copied=bool(post.place),
            read_at=None if post.position else post.read_at,
            review=post.review,
        )
        for post, does in found
        if not (post.is_approval or does == "courtesy")
    )
    return [*written, *thread.edits]


def is_pending(row: Landing, thread: Thread, yes: Post) -> bool:
    """Whether this yes is in the thread and has yet to reach the row, but is expected to.

    A comment has reached it once it is in `row.taken`, and a review once it is in `used_reviews`.
    """
    if thread.now - (yes.read_at or yes.at) > TAKEN_WITHIN or not was_shown(row, yes.at):
        return False
    if row.refused_at is not None and yes.at <= row.refused_at:
        return False
    if not yes.is_approval:
        return all(one.position != yes.position for one in row.taken)
    if row.pull is None or yes.review is None:
        return False
    # A later approval of the same person replaces it.
    own = (one for one in thread.posts if one.is_approval and one.by == yes.by)
    reviews = {yes.review, *(one.review for one in own if one.at > yes.at)}
    return reviews.isdisjoint(row.pull.used_reviews)


def _last_yes(row: Landing) -> list[Post]:
    """Return the row's last yes as a post, unless it was a comment, which the thread has."""
    yes = row.yes or row.last_yes
    return [] if yes is None or yes.is_comment else [_post_of(yes)]


def _post_of(yes: Yes) -> Post:
    at = second_of(yes.at)
    return Post(by=yes.by, at=at, position=yes.heard, is_approval=True, review=yes.review)


def _order(post: Post) -> tuple[datetime, int, bool]:
    """Sort by time. In one second, an approving review comes first, and then by position.

    A yes by command follows the last change that was stored before it.
    """
    is_review = post.is_approval and post.review is not None
    return post.at, -1 if is_review else post.position, post.is_approval


def second_of(moment: datetime) -> datetime:
    """Cut a time to whole seconds, as the tracker and the forges give those of comments."""
    return moment.replace(microsecond=0)
