"""Decides what a comment means for work that waits for its merge. No I/O.

- An approver's `crewlet approve` approves the work, but only a commit that they could see.
- An approver's `crewlet refuse` refuses it.
- Courtesy, such as "Thanks!", does nothing.
- Any other comment is a possible objection (`words`), and voids an earlier approval.

The work's stored state is its `Landing`, and each comment comes as an `Act` named `post`.

Comments on the item, on its issue and on its pull request count alike. No comment's meaning depends
on another.
"""

from collections.abc import Sequence
from datetime import datetime

from msgspec import Struct
from msgspec.structs import replace

from crewlet.features.approvals.grammar import ParsedComment
from crewlet.features.landing.checks.machine.acts import Act, CommentEffect, Effect, whole_seconds
from crewlet.features.landing.checks.machine.landing import MERGEABLE_STATES, Landing


class AskedRequest(Struct, frozen=True, kw_only=True):
    """A request that has asked people to approve the work.

    - `run_id` names the request, and `approvers` are the people who were asked.
    - `since` is when it was opened. `until` is when it ended, or None if it is still open.
    """

    run_id: str
    approvers: tuple[str, ...]
    since: datetime
    until: datetime | None = None

    def is_open_for(self, post: Act) -> bool:
        """Whether the request was open to the post's writer when they wrote."""
        has_ended = self.until is not None and self.until < whole_seconds(post.at)
        return post.by in self.approvers and whole_seconds(self.since) <= post.at and not has_ended


class CommentContext(Struct, frozen=True, kw_only=True):
    """What decides the meaning of a command on the item, besides the landing.

    `merge` is the seat's `workspace.merge`.
    """

    approvers: Sequence[str]
    merge: str
    requests: Sequence[AskedRequest] = ()


def with_effect_on_merge(
    landing: Landing, context: CommentContext, post: Act, *, is_asked: bool = False
) -> Act:
    """Return the comment with its effect. With `is_asked`, it answers a question on the item.

    A comment that the landing has already handled keeps the effect that it had then.
    """
    parsed = post.parsed or ParsedComment("words")
    earlier_effect = next(
        (one.effect for one in landing.handled_comments if one.position == post.position), None
    )
    handled = earlier_effect or _handling_of(landing, context, post, parsed, is_asked=is_asked)
    # `handled` says what the node does with the comment, and `effect` what it means for the merge.
    # They can differ for `words` and `answer`, so that an objection is not lost. A refusal is still
    # a `no`, and a comment that also answers a question on the item is still `words`.
    effect: Effect = "no" if parsed.meaning == "no" else "words"
    if handled != "words" and (handled != "answer" or (parsed.meaning != "no" and not is_asked)):
        effect = handled
    return replace(post, effect=effect, handled_as=handled)


def _handling_of(
    landing: Landing, context: CommentContext, post: Act, parsed: ParsedComment, *, is_asked: bool
) -> CommentEffect:
    """Decide what the node does with one comment. The first case that applies decides."""
    is_approver = post.by in context.approvers
    if parsed.meaning == "courtesy":
        # It may still be an objection if it answers a question, or if its writer adds `automerge`
        # without being an approver.
        return "words" if is_asked or (parsed.automerge and not is_approver) else "courtesy"
    if parsed.meaning not in ("go-ahead", "no") or not is_approver:
        return "words"
    names_own_request = parsed.run_id and parsed.run_id == landing.request
    others = (one for one in context.requests if one.run_id != landing.request or one.until)
    if not names_own_request and any(one.is_open_for(post) for one in others):
        return "answer"  # it goes to that other request, such as one to approve a tool call
    if (
        parsed.run_id not in ("", landing.request)
        or context.merge == "off"
        or not _was_waiting(landing, post)
    ):
        return "words"  # it names another request, or there was nothing to merge
    if parsed.meaning == "no":
        return "no"
    is_outdated = landing.refused_at is not None and post.at < whole_seconds(landing.refused_at)
    return "yes" if was_shown(landing, post.at) and not is_outdated else "words"


def answers_request(landing: Landing, context: CommentContext, post: Act) -> bool:
    """Whether the landing's request is open, and was open to this person when they wrote."""
    own = (one for one in context.requests if one.run_id == landing.request and not one.until)
    return landing.state == "waiting" and any(one.is_open_for(post) for one in own)


def is_waiting(landing: Landing) -> bool:
    """Whether work that has passed its check waits for its merge.

    Work that was never called finished does not.
    """
    if landing.passed is None or landing.state not in (*MERGEABLE_STATES, "approved"):
        return False
    return landing.is_proposed or landing.passed.shown_at is not None


def _was_waiting(landing: Landing, post: Act) -> bool:
    """Whether the work had passed and was not yet merged when the post was written."""
    if landing.passed is None or post.at < whole_seconds(landing.passed.at):
        return False
    return is_waiting(landing) or (
        landing.state == "merged" and whole_seconds(post.at) <= landing.changed_at
    )


def was_shown(landing: Landing, at: datetime) -> bool:
    """Whether people could see the commit at that time, in a request or on its pull request."""
    shown_at = landing.passed.shown_at if landing.passed else None
    return shown_at is not None and whole_seconds(shown_at) <= at
