"""Tells a person who has commented why the work is not merged yet, and what would merge it.

A comment such as "Looks good" merges nothing, and its writer would not know. So the node answers
where they wrote: "This is not merged yet: it needs an approval. Comment `crewlet approve` to
merge." advice.py works out the action. This module decides when to say it, and has the wording. No
I/O.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.common.wording import counted
from crewlet.features.landing.checks.machine import comment_rules as threads
from crewlet.features.landing.checks.machine.acts import Act, sorted_by_time, whole_seconds
from crewlet.features.landing.checks.machine.advice import (
    Audience,
    RequiredSteps,
    describe_objectors,
    steps_to_merge,
)
from crewlet.features.landing.checks.machine.consent import Consent, is_item, name_of_item
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.objections import objections as objections_of
from crewlet.features.landing.checks.machine.pull import Objections
from crewlet.features.landing.checks.machine.snapshot_rules import head_of

TAG_PREFIX: Final = "hint-"
"""The start of the `turn` field of a comment that is only a hint. `Hint.tag` has the rest."""

NOT_YET: Final = "This is not merged yet:"
_TO_MERGE: Final = "to merge."


BY_REVIEW: Final = f"Approve the pull request in a review without a text {_TO_MERGE}"
_OWN_REVIEW: Final = "approve in a review without a text"

APPROVAL_APPLIED_WITHIN: Final = timedelta(minutes=10)
"""How long an approval in a thread may take to be applied. After that, it never will be."""

MAX_APPROVAL_AGE: Final = timedelta(days=1)
"""A comment on a forge approves nothing if the node reads it later than this."""


class Hint(Struct, frozen=True):
    """A reply that tells a person what would merge the work.

    - `post` is what the person wrote. The reply goes to the same thread.
    - `text` is the whole reply, and `next_step` is its last sentence, which says what to do.
    - `since` is when the commit passed or last had an approval, valid or not. The same `next_step`
      is posted only once after that time.
    - `follows_agent_reply` says that the agent is going to reply to the post too.
    - `names_request` says that `next_step` has the id of the open request.
    """

    post: Act
    text: str
    next_step: str
    since: datetime
    follows_agent_reply: bool
    names_request: bool = False

    @property
    def tag(self) -> str:
        """The `turn` field of the node's comment. Hints with the same `next_step` share it."""
        return TAG_PREFIX + digest_of(self.next_step.encode())[:16]


class Situation(Struct, frozen=True, kw_only=True):
    """What people have done about the work (`consent`), as of `now`.

    `merge` is the seat's `workspace.merge`, and `ancestor` names the item that the hints are for.
    """

    consent: Consent
    merge: str
    now: datetime
    ancestor: str


def hints(landing: Landing, situation: Situation, audience: Audience) -> list[Hint]:
    """Return a hint for each thread (item, issue, pull request) where a person has written.

    The hint for the latest post is last.
    The list is empty if the work needs nothing from a person.
    """
    if situation.merge == "off" or not threads.is_waiting(landing):
        return []
    # While the agent's question is open, a comment may be its answer, so it gets no hint.
    awaits_answer = landing.hold is not None and landing.hold.code == "question"
    if awaits_answer or landing.passed is None or landing.passed.shown_at is None:
        return []
    posts = _posts(landing, situation)
    if not (why := _what_is_missing(landing, situation, posts, audience)):
        return []
    approvals = (one.at for one in posts if one.effect == "yes" or _has_failed(one, audience))
    since = whole_seconds(max([landing.passed.at, *approvals]))
    # A stored approval no longer counts if an objection has followed it.
    has_approval = bool(landing.approved_by) and not _approvals_since_objection(posts)[1]
    is_held = landing.has_pull and not has_approval
    objections = objections_of(landing, situation.consent) if is_held else Objections()
    written = _latest_by_thread(posts)
    number = landing.pull.number if landing.pull and objections.by else 0
    # Reviewers who object look at the pull request. So it gets a hint even without a comment.
    if number and all(post.thread != number for post in written):
        written = [Act(effect="courtesy", by="", at=since, thread=number), *written]
    result = []
    for post in written:
        reviewers = [post.by] if _is_by_collaborator(post) else []
        steps = steps_to_merge(
            landing, objections, audience, has_approval=has_approval, reviewers=reviewers
        )
        unquoted = _unquoted(landing, situation.consent, post, audience)
        if not all(is_item(one.ancestor) for one in unquoted):
            steps = replace(steps, comment="")  # no item shows a chat, but the command does
        where = _where_to_comment(landing, situation.ancestor, post, unquoted)
        who, how = _describe_steps(landing, steps, post, audience, where)
        text = " ".join(filter(None, (_objectors_sentence(steps, objections, audience), who, how)))
        follows_agent_reply = post.handled_as == "words" and bool(post.field)
        names_request = bool(landing.request) and landing.request in how
        result.append(
            Hint(post, f"{NOT_YET} {why}. {text}", how, since, follows_agent_reply, names_request)
        )
    return result


def _posts(landing: Landing, situation: Situation) -> tuple[Act, ...]:
    """Return the comments and reviews on the item, and the last approval if that was neither."""
    own = (
        one for one in situation.consent.acts if one.is_own and one.ancestor == situation.ancestor
    )
    posts = [one for one in own if one.field == "comment" or one.thread]
    approval = landing.approval or landing.last_approval
    return sorted_by_time([*posts, approval] if approval and not approval.position else posts)


def for_reply(found: Sequence[Hint]) -> Hint | None:
    """Return the one of these hints that follows the agent's reply, if any.

    A hint that names the open request is left out. The person's comment will replace that request
    with a new one, so its id would merge nothing. The node posts a hint with the new id after the
    turn."""
    if not found or (found[-1].follows_agent_reply and found[-1].names_request):
        return None
    return found[-1]


def _latest_by_thread(posts: Sequence[Act]) -> list[Act]:
    """Return the last post of each thread to which a hint could reply.

    An approval by command or button is in no thread.
    """
    written = [one for one in posts if (one.thread or one.field) and one.handled_as != "answer"]
    latest = {one.thread: one for one in written}
    return [one for one in written if latest[one.thread] is one]


def _is_by_collaborator(post: Act) -> bool:
    """Whether the post's author may push. Only such people's posts are copied to the item."""
    return bool(post.position) or post.effect == "yes"


def _what_is_missing(
    landing: Landing, situation: Situation, posts: Sequence[Act], audience: Audience
) -> str:
    """Return why the work is not merged, or '' if it needs nothing from a person."""
    approvals, ended_by = _approvals_since_objection(posts)
    commits = ("", landing.head, *head_of(landing).earlier)
    if any(
        one.commit in commits and _is_pending(landing, situation.now, posts, one)
        for one in approvals
    ):
        return ""
    if landing.pull is not None and landing.pull.needs_review:
        return landing.pull.needs_review
    if landing.state == "waiting" and head_of(landing).waiver:
        return "CI has not passed, and this step merges it without CI"
    if landing.approved_by and not ended_by:
        return ""
    if landing.state == "declined" and landing.refused_at:
        return "a person has said no"
    if posts and _has_failed(posts[-1], audience):
        return _why_failed(posts[-1], audience)
    if ended_by and threads.was_shown(landing, max(one.at for one in posts if one.effect == "yes")):
        return f"{audience.listed([ended_by])} wrote after the last approval"
    return "it needs an approval" if _needs_approval(landing, situation) else ""


def _is_pending(landing: Landing, now: datetime, posts: Sequence[Act], approval: Act) -> bool:
    """Whether this approval is in the thread, and is expected to reach the landing soon.

    A comment has reached the landing once it is in `handled_comments`, and a review once it is in
    `used_reviews`.
    """
    if now - (approval.read_at or approval.at) > APPROVAL_APPLIED_WITHIN or not threads.was_shown(
        landing, approval.at
    ):
        return False
    if landing.refused_at is not None and approval.at <= landing.refused_at:
        return False
    if approval.field:
        return all(one.position != approval.position for one in landing.handled_comments)
    if landing.pull is None or approval.review is None:
        return False
    # A later approval of the same person replaces it.
    own = (one for one in posts if one.effect == "yes" and one.by == approval.by)
    reviews = {approval.review, *(one.review for one in own if one.at > approval.at)}
    return reviews.isdisjoint(landing.pull.used_reviews)


def _has_failed(post: Act, audience: Audience) -> bool:
    """Whether an approver's `crewlet approve` did not count as an approval."""
    is_go_ahead = post.parsed is not None and post.parsed.meaning == "go-ahead"
    return is_go_ahead and post.handled_as == "words" and post.by in audience.approvers


def _why_failed(approval: Act, audience: Audience) -> str:
    """Say why an approver's `crewlet approve` did not count."""
    start = f"the last yes of {audience.listed([approval.by])} did not count"
    if (age := (approval.read_at or approval.at) - approval.at) > MAX_APPROVAL_AGE:
        return f"{start}, because it was {counted(age.days, 'day')} old when the node read it"
    return f"{start}, because it was not their own new comment about this commit alone"


def _approvals_since_objection(posts: Sequence[Act]) -> tuple[list[Act], str]:
    """Return the approvals that no objection follows, and who has voided the last one.

    That name is '' if the last approval still counts, or if there never was one.
    """
    approvals: list[Act] = []
    ended_by = ""
    for post in posts:
        if post.effect == "yes":
            approvals.append(post)
            ended_by = ""
        elif approvals and post.is_objection:
            approvals = []
            ended_by = post.by
    return approvals, ended_by


def _needs_approval(landing: Landing, situation: Situation) -> bool:
    """Whether the work needs an approval now, or will need one when CI has finished."""
    consent = situation.consent
    if (
        landing.state in ("waiting", "declined", "passed")
        or consent.mode(situation.merge) != "auto"
    ):
        return True
    is_due = (
        landing.state == "submitted" and landing.pull is not None and landing.pull.needs_approval
    )
    return is_due or bool(consent.objections) or landing.needs_approval(consent.automerge)


# -- the wording ----------------------------------------------------------------------


def _objectors_sentence(steps: RequiredSteps, objections: Objections, audience: Audience) -> str:
    """Return a sentence on whose comments keep a review from merging the work, or ''."""
    if steps.needs_approver and not objections.allow(steps.reviewers):
        if objections.needs_approver:
            return (
                f"{describe_objectors(objections, audience)}, and a review alone does not end that."
            )
        needed = f"that of {audience.listed(objections.reviewers)}"
        if objections.approving:
            needed = f"one of {audience.listed(objections.reviewers)} that has no text"
        return (
            f"{describe_objectors(objections, audience)}, so no review merges it without {needed}."
        )
    if set(objections.by) <= set(steps.reviewers):
        return ""
    return f"{describe_objectors(objections, audience)}, so a colleague's review is no yes."


def _unquoted(landing: Landing, consent: Consent, post: Act, audience: Audience) -> list[Act]:
    """Return colleagues' objections on the work's own places that no request has quoted whole.

    Those in the forge thread of `post` are left out, because its writer can read them there.
    """
    asked = {post.by} if post.by in audience.approvers else set(audience.approvers)
    own = (one for one in consent.objections if one.is_own and not one.is_from_elsewhere)
    return [
        one
        for one in own
        if asked - {one.by} and one.id not in landing.act_shown_at
        if not one.thread or one.thread != post.thread
    ]


def _where_to_comment(landing: Landing, ancestor: str, post: Act, unquoted: Sequence[Act]) -> str:
    """Name the items with those objections if an approval beside `post` would miss one, or ''.

    The forge has nothing of the tracker, and an item nothing of another.
    """
    places = {one.ancestor for one in unquoted}
    keys = sorted(one.key for one in landing.items if name_of_item(one.id) in places)
    is_missed_on_forge = post.thread and not all(one.is_known_on_forge for one in unquoted)
    if not (keys and (is_missed_on_forge or places != {ancestor})):
        return ""
    return f" on {' and on '.join(keys)} in the tracker"


def _describe_steps(
    landing: Landing, steps: RequiredSteps, post: Act, audience: Audience, where: str
) -> tuple[str, str]:
    """Return two sentences: who may approve, and what the post's writer can do to merge."""
    names = audience.listed(audience.approvers, "or")
    may_comment = post.by in audience.approvers and bool(steps.comment)
    approval = f"run `{steps.command}`"
    if steps.comment:
        approval = f"{'' if may_comment else f'ask {names} to '}comment `{steps.comment}`{where}"
    review = _review(steps, post, audience)
    if steps.needs_dismissal:  # first, as its message may void an approval
        rest = [review, approval if steps.needs_approver else ""]
        return "", _to_merge(", then ".join(filter(None, ["dismiss that review", *rest])))
    if steps.needs_approver:
        return "", _to_merge(f"{approval}, and also {review}," if review else approval)
    if review:
        is_own = steps.reviewers in ((), (post.by,))
        return "A comment cannot replace that review.", BY_REVIEW if is_own else _to_merge(review)
    if may_comment:
        but = "" if _is_by_collaborator(post) else ", but not by a review if they may not push"
        return f"{names} may approve{but}.", _to_merge(approval)
    who = "No comment can approve."
    if steps.comment:
        who = f"Only {names} may comment `{steps.comment}`."
    if not landing.has_pull or head_of(landing).waiver:  # a review waives no CI
        return who, _to_merge(f"run `{steps.command}`")
    if _is_by_collaborator(post):
        return who, BY_REVIEW
    return who, "An approving review merges it if crewlet knows that its author may push."


def _review(steps: RequiredSteps, post: Act, audience: Audience) -> str:
    """Return the phrase that asks for the review which the forge demands, or ''."""
    if steps.reviewers not in ((), (post.by,)):
        return f"ask {audience.listed(steps.reviewers)} to {_OWN_REVIEW}"
    return _OWN_REVIEW if steps.reviewers or steps.needs_review else ""


def _to_merge(order: str) -> str:
    return f"{order[0].upper()}{order[1:]} {_TO_MERGE}"
