"""Decides what each comment does while passed work waits. No I/O.

An item, its issue and its pull request are one thread. approvals/grammar.py says what a comment
means by itself. A short one may answer any earlier comment, so it is for the node only if the
thread is quiet.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final, TypeAlias

from msgspec import Struct

from crewlet.features.approvals.grammar import Meaning
from crewlet.features.checks.machine.objections import objections
from crewlet.features.checks.machine.pull import Objections
from crewlet.features.checks.machine.row import MERGEABLE, Landing
from crewlet.features.checks.machine.snapshot import head_of
from crewlet.features.checks.machine.yes import CommentEffect, Remark, Yes

TAKEN_WITHIN: Final = timedelta(minutes=10)
"""A go-ahead or an approval that is not the row's yes after this time will not become it."""


class Post(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A comment or review of a person, or of an agent's `turn`. It was written in the second `at`.

    `position` is the tracker's, or 0 if the item has no copy. `place` is the number of the issue
    or pull request, or 0 for the item. The node has learnt of a forge's post at `read_at`."""

    by: str
    at: datetime
    position: int = 0
    place: int = 0
    read_at: datetime | None = None
    turn: str = ""
    meaning: Meaning = "words"
    run_id: str = ""
    quotes_id: bool = False
    """Only a quotation has that id."""
    says_more: bool = False
    """It is a yes with further words, as `Yes please`."""
    asks: bool = False
    """It has a question mark."""
    is_approver: bool = False
    is_asked: bool = False
    """It goes to a question that the item has recorded."""
    is_chased: bool = False
    """The only such question is the node's own, about a stalled item."""
    is_approval: bool = False
    """It is a yes that is no comment: a writer's approving `review`, a command or a button."""
    review: int | None = None
    commit: str = ""
    """The commit that a review approves, also if that review is no yes."""

    @property
    def is_bare(self) -> bool:
        """Whether it is a yes that could also answer a question."""
        return self.meaning == "yes" and (self.quotes_id or not self.run_id)

    @property
    def as_approval(self) -> Yes | None:
        if self.review is None or not (self.is_approval or self.commit):
            return None
        return Yes(by=self.by, commit=self.commit, at=self.at, review=self.review)


class Asked(Struct, frozen=True, kw_only=True):
    """A request to the people `of`. Unless it `is_here`, it is posted in another conversation."""

    run_id: str
    of: tuple[str, ...]
    since: datetime
    until: datetime | None = None
    is_here: bool = True

    def is_open_for(self, post: Post) -> bool:
        has_ended = self.until is not None and self.until < post.at
        return post.by in self.of and second_of(self.since) <= post.at and not has_ended


class Thread(Struct, frozen=True, kw_only=True):
    """It has neither the node's own sentences nor the approval of `workspace.reviewer`."""

    posts: tuple[Post, ...]
    now: datetime
    requests: tuple[Asked, ...] = ()
    merge: str = "ask"
    has_model: bool = True
    """An `agent` or a `program` has done the work."""
    edits: tuple[Remark, ...] = ()
    """People's changes of the item's title or description."""


Effects: TypeAlias = Sequence[tuple[Post, CommentEffect]]


def effects(row: Landing, thread: Thread) -> Effects:
    """Return each post with what it does, oldest first. What the row has `taken` stays so."""
    taken = {one.position: one.effect for one in row.taken}
    found: list[tuple[Post, CommentEffect]] = []
    for post in sorted((*thread.posts, *_last_yes(row)), key=_order):
        if post.is_approval:
            found.append((post, "yes"))
        elif post.turn:
            found.append((post, "words"))
        else:
            found.append((post, taken.get(post.position) or _effect(row, thread, found, post)))
    return found


def _effect(row: Landing, thread: Thread, earlier: Effects, post: Post) -> CommentEffect:
    """The first situation that applies decides."""
    if post.meaning == "words":
        return "words"  # it is no short comment
    if (
        post.meaning in ("yes", "go-ahead")
        and is_rows_yes(row, post)
        and post.by == row.approved_by
    ):
        return "yes"  # an earlier version has taken it
    if post.review is not None and not post.position and post.meaning == "courtesy":
        return "courtesy"  # an approving review that does not count
    short: CommentEffect = "no" if post.meaning == "no" else "yes"
    request = request_for(row, thread, post)
    is_answer = request is not None and request.is_here and post.meaning != "courtesy"
    may_be_for_agent = post.meaning == "yes" and thread.has_model
    if is_answer and post.run_id == row.request and not (post.is_bare and thread.has_model):
        return short  # it names the open request
    if _has_other_request(row, thread, post):  # as for a tool call
        return "words" if post.meaning == "courtesy" else "answer"
    is_go_ahead = post.meaning == "go-ahead" and post.is_approver
    is_asked = post.is_asked and not (post.is_chased and is_go_ahead)
    if is_asked or post.run_id not in ("", row.request):
        return "words"  # it answers a recorded question, or names another request
    if thread.merge == "off" or not _was_waiting(row, post):  # there was nothing to merge
        # The row takes no post without a copy, so one about an earlier commit is judged anew.
        is_harmless = not (post.position or post.meaning == "no" or may_be_for_agent)
        return "courtesy" if is_harmless and _was_always_quiet(earlier) else "words"
    if is_go_ahead:  # it is clear in any thread
        # The row will refuse an outdated one. As a yes, it would hold nothing until then.
        is_outdated = row.refused_at is not None and post.at < second_of(row.refused_at)
        return "yes" if was_shown(row, post.at) and not is_outdated else "words"
    if not _is_quiet(row, thread, earlier, post.by):
        return "words"  # it may answer what was said last
    if may_be_for_agent and (post.says_more or not is_answer):  # it may accept the agent's offer
        return "courtesy" if _has_yes(row, thread, earlier) else "words"
    if is_answer:
        return short  # only the request has asked anything
    return "words" if post.meaning == "no" else "courtesy"  # its writer was not asked


def request_for(row: Landing, thread: Thread, post: Post) -> Asked | None:
    """Return the row's open request, if it was open to this person when they wrote."""
    if row.state != "waiting" or not post.is_approver:
        return None
    own = (one for one in thread.requests if one.run_id == row.request and not one.until)
    return next((one for one in own if one.is_open_for(post)), None)


def _has_other_request(row: Landing, thread: Thread, post: Post) -> bool:
    others = (one for one in thread.requests if one.run_id != row.request or one.until)
    return any(one.is_open_for(post) for one in others)


def is_waiting(row: Landing) -> bool:
    """Whether passed work waits for its merge. Work that was never called finished does not."""
    if row.passed is None or row.state not in (*MERGEABLE, "approved"):
        return False
    return row.is_offered or row.passed.shown_at is not None


def _was_waiting(row: Landing, post: Post) -> bool:
    if row.passed is None or post.at < second_of(row.passed.at):
        return False
    return is_waiting(row) or (row.state == "merged" and post.at <= row.changed_at)


def was_shown(row: Landing, at: datetime) -> bool:
    """Whether the row's commit had been offered, or was on its pull request, in that second."""
    shown_at = row.passed.shown_at if row.passed else None
    return shown_at is not None and second_of(shown_at) <= at


# -- a quiet thread --------------------------------------------------------------------


def _is_quiet(row: Landing, thread: Thread, earlier: Effects, person: str) -> bool:
    earlier = [(post, does) for post, does in earlier if not _is_for_other_work(row, post)]
    return not _has_new_words(row, thread, earlier) and not _has_new_question(earlier, person)


def _is_for_other_work(row: Landing, post: Post) -> bool:
    """Whether it approves another commit than the one that waited."""
    if not post.is_approval or post.review is None or is_rows_yes(row, post):
        return False
    return _was_waiting(row, post) and post.commit not in (row.head, *head_of(row).earlier)


def _was_always_quiet(earlier: Effects) -> bool:
    """Whether the only words are those of one turn, which has asked nothing."""
    words = [post for post, effect in earlier if effect == "words"]
    return all(post.turn and post.turn == words[0].turn and not post.asks for post in words)


def _has_new_words(row: Landing, thread: Thread, earlier: Effects) -> bool:
    """Look back to the standing yes, or else to the answer with which the commit first passed."""
    passed = row.passed
    assert passed is not None
    for post, effect in reversed(earlier):
        if (post.turn and post.turn == passed.turn) or post.at < second_of(passed.at):
            return False
        if effect == "yes" and _stands(row, thread, earlier, post):
            return False
        if effect == "words":
            return True
    return False


def _has_new_question(earlier: Effects, person: str) -> bool:
    """Look back to the person's last comment or yes."""
    for post, _ in reversed(earlier):
        if post.by == person and not post.turn:
            return False
        if post.asks:
            return True
    return False


# -- the yeses in a thread -------------------------------------------------------------


def _has_yes(row: Landing, thread: Thread, earlier: Effects) -> bool:
    yeses = [post for post, effect in earlier if effect == "yes" and _was_waiting(row, post)]
    # The row gets the answer to its request a moment after it has taken the comment.
    is_open = any(one.run_id == row.request and not one.until for one in thread.requests)
    if yeses and row.state == "waiting" and not is_open:
        return True
    return any(_stands(row, thread, earlier, post) for post in yeses)


def _stands(row: Landing, thread: Thread, found: Effects, yes: Post) -> bool:
    """Whether this yes counts for the row, or is about to."""
    if is_rows_yes(row, yes):
        needs_claim = row.yes is not None and row.yes.needs_claim
        return not needs_claim or _has_claim(row, found)
    is_void = yes.review is not None and is_held_for(row, thread, found, yes.by)
    return is_pending(row, thread, yes) and not is_void


def _has_claim(row: Landing, found: Effects) -> bool:
    """Words end the claim, but the row learns that only when the agent reads them."""
    read = max((item.read for item in row.items), default=0)
    words = (post for post, effect in found if effect == "words" and not post.turn)
    return row.is_claimed and all(post.position <= read for post in words)


def is_held_for(row: Landing, thread: Thread, found: Effects, reviewer: str) -> bool:
    """Whether this person's approving review would be no yes."""
    return not objections_in(row, thread, found).allow([reviewer])


def objections_in(row: Landing, thread: Thread, found: Effects) -> Objections:
    """The thread can be ahead of the row, which learns of words only at its next read."""
    if not thread.has_model:
        return Objections()
    approvals = [*filter(None, (post.as_approval for post in thread.posts))]
    return objections(row, remarks_in(thread, found), approvals, has_claim=_has_claim(row, found))


def remarks_in(thread: Thread, found: Effects) -> list[Remark]:
    written = (
        Remark(
            by=post.by,
            position=post.position,
            at=post.at,
            is_yes=does in ("yes", "answer") and post.meaning != "no",
            is_bare=post.is_bare,
            is_copied=bool(post.place),
            read_at=None if post.position else post.read_at,
            review=post.review,
        )
        for post, does in found
        if not (post.turn or post.is_approval or does == "courtesy")
    )
    return [*written, *thread.edits]


def is_rows_yes(row: Landing, post: Post) -> bool:
    if row.yes is None:
        return False
    return post == _post_of(row.yes) or 0 < post.position == row.yes.heard


def is_pending(row: Landing, thread: Thread, yes: Post) -> bool:
    """Whether the row is about to get this yes. Comments and reviews reach it by different ways."""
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
    """A yes in a comment is in the thread already."""
    yes = row.yes or row.last_yes
    return [] if yes is None or yes.is_comment else [_post_of(yes)]


def _post_of(yes: Yes) -> Post:
    at = second_of(yes.at)
    return Post(by=yes.by, at=at, position=yes.heard, is_approval=True, review=yes.review)


def _order(post: Post) -> tuple[datetime, int, bool]:
    """Within one second, an approving review is first, and a command follows what it has heard."""
    is_review = post.is_approval and post.review is not None
    return post.at, -1 if is_review else post.position, post.is_approval


def second_of(moment: datetime) -> datetime:
    """The tracker and the forges tell the time of a comment in whole seconds."""
    return moment.replace(microsecond=0)
