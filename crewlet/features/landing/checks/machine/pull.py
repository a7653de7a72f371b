"""The types for a pull request: what GitHub or Gitea (the forge) reports, and what we store.

`PullRequest`, `Job` and `Review` come from one read of the forge. `Pull` is the part of a landing
that outlasts the read, and its `Head` the part that a new commit resets.
"""

from collections.abc import Collection
from datetime import UTC, datetime
from typing import Literal

from msgspec import Struct, field

type JobState = Literal["running", "green", "red", "cancelled", "optional"]
"""`cancelled` has tested nothing. `optional` has failed, which its workflow allows."""

type SetbackKind = Literal["blocked", "refused", "stopped"]
type Due = Literal["", "fetch", "check", "merge", "update"]
"""The node's next step for a pull request. `update` pushes its checked merge with the base."""


class PullRequest(Struct, frozen=True, kw_only=True):
    """A pull request, as one read of the forge shows it.

    - `head` is its latest commit, and `base` is the name of the branch that it goes into.
    - `merge` is the commit that its merge has made.
    - `mergeability` is GitHub's `mergeable_state`, such as `blocked`.
    - `displayed_commit` is the commit whose files the pull request's web page shows. It is set only
      on a forge where that can differ from `head`.
    """

    number: int
    url: str = ""
    state: Literal["open", "closed", "merged"] = "open"
    is_draft: bool = False
    head: str
    base: str
    title: str = ""
    body: str = ""
    author: str = ""
    merge: str = ""
    merged_by: str = ""
    mergeability: str = ""
    displayed_commit: str = ""

    def shows(self, commit: str) -> bool:
        return self.displayed_commit in ("", commit)


class Job(Struct, frozen=True, kw_only=True):
    """One result of CI. `log` is the id of its log, if the list of results names one.

    `is_ci` is False for a service of the forge itself. The node waits for that too, but does not
    take it as a sign that the repository has CI.
    """

    name: str
    state: JobState
    description: str = ""
    url: str = ""
    log: int = 0
    is_ci: bool = True


class Review(Struct, frozen=True, kw_only=True):
    """A user's latest review: an approval of `commit`, or else a request for changes.

    - `by` is the user's login on the forge.
    - `is_by_agent` is true if that login is an agent's.
    - `may_approve_merge` is false if this user's approving review could not allow the merge.
    - `is_disabled` is true if the user is a person who was disabled in crewlet.
    """

    by: str
    commit: str
    approves: bool
    text: str = ""
    is_by_agent: bool = False
    id: int = 0
    at: datetime = datetime.fromtimestamp(0, UTC)
    person: str = ""
    """The name that the item has for the login `by`."""
    may_approve_merge: bool = True
    is_disabled: bool = False
    is_stale: bool = False
    """Gitea has seen the change differ from the reviewed one."""


class ChangeRequest(Struct, frozen=True, omit_defaults=True):
    """A person's request for changes. Their approving review ends it.

    With `may_approve_merge`, that review can also allow the merge.
    """

    by: str
    may_approve_merge: bool = field(default=True, name="may_say_yes")
    is_disabled: bool = False


class Objections(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The people whose comments keep an approving review from merging the work.

    - `by` are the people who may have asked to wait.
    - `reviewers` must all approve in a review before any review merges the work.
    - `needs_approver`: no review is enough. It takes an approver's command or comment.
    - `approving` are those whose only comments are the texts of their approving reviews.
    """

    by: tuple[str, ...] = ()
    reviewers: tuple[str, ...] = ()
    needs_approver: bool = False
    approving: tuple[str, ...] = ()

    def allow(self, approving: Collection[str]) -> bool:
        """Whether the approving reviews of these people would allow the merge."""
        return not self.needs_approver and all(one in approving for one in self.reviewers)


class BotReview(Struct, frozen=True, kw_only=True):
    """A review by an installed bot. It `objects` while its request for changes stands.

    `text` includes its comments on lines of code, if it `has_lines`.
    """

    id: int
    by: str
    text: str
    objects: bool = False
    has_lines: bool = False
    is_first: bool = False
    """The agent has not been sent any review of this bot yet."""


class ReviewRequest(Struct, frozen=True):
    """The node's request for reviews of `commit`.

    - `tried` has the logins that the node has tried to ask.
    - `asked` has those of them that the forge has accepted.
    - `after` is the id of their latest review at the time of the request.
    """

    commit: str
    after: int
    tried: tuple[str, ...]
    asked: tuple[str, ...]


class MergeResult(Struct, frozen=True):
    """The forge's answer when the node has asked it to merge.

    - `queued`: the pull request has entered the forge's own merge queue, by `request`.
    - `behind`: the branch must first contain the newest base.
    - `later`: the forge is still working out whether it can merge.
    - `rebase`: it merges by a rebase, and cannot rebase these commits.
    - `unapproved`: it counts too few approvals.
    - `refused`: any other refusal, with its `reason`.
    """

    outcome: Literal["merged", "queued", "behind", "later", "rebase", "unapproved", "refused"]
    reason: str = ""
    request: str = ""


class Comparison(Struct, frozen=True, kw_only=True):
    """What git says about a pull request's commit `head` and the base's commit `base`.

    - `conflicts` is true if the two cannot be merged without a conflict.
    - `has_ci_files` is true if the base has files that configure CI.
    - `has_foreign` is true if one of the branch's commits is not an agent's.
    - `why_needs_person` says why the branch's commits need a person, or is empty.
    """

    head: str = ""
    base: str = ""
    conflicts: bool = False
    has_ci_files: bool = False
    has_foreign: bool = False
    why_needs_person: str = field(default="", name="doubt")


class QueueEntry(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A pull request's entry in the node's queue of merges (queue.py).

    - `since` is when the pull request joined the queue.
    - `until` is when the entry ends, unless it is renewed.
    - `first_since` is when it reached the front of the queue.
    - `tried` has the commits that the base has had since then.
    - `undecided_since` is since when the forge has been unable to say whether it can merge.
    """

    since: datetime
    until: datetime
    first_since: datetime | None = None
    tried: tuple[str, ...] = ()
    undecided_since: datetime | None = None


class Setback(Struct, frozen=True):
    """Why a pull request has left the node's queue.

    `digest` covers its reviews, its CI results and its approval. It may queue again when one of
    those changes. `kind` says what else may happen:

    - `refused`: the node may still ask the forge to merge it, outside the queue.
    - `blocked`: the same, and it may queue again when the forge allows its merge.
    - `stopped`: nothing else.
    """

    kind: SetbackKind
    why: str
    digest: str = field(name="signs")


class SentBotReviews(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The reviews by bots that the node has sent to the agent.

    - `reviews` are their ids.
    - `lines` is true if one of them had comments on lines of code.
    - `turn` is the id of the turn that got the last of them, and `commit` was the head at that
      time. Both are cleared when that turn has answered without a new commit.
    """

    reviews: tuple[int, ...] = ()
    lines: bool = False
    commit: str = ""
    turn: str = ""


class Head(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What has become of one `commit` of a pull request, `since` the node first saw it there."""

    commit: str = ""
    since: datetime | None = None
    green_since: datetime | None = None
    queue_entry: QueueEntry | None = field(default=None, name="place")
    setback: Setback | None = None
    queued_since: datetime | None = None
    """When it entered the forge's own merge queue, by `queue_request`."""
    queue_request: str = ""
    is_stuck: bool = False
    """The node has told people that it could not take the pull request out of that queue."""
    is_foreign: bool = False
    """Someone other than the agent has pushed the commit."""
    was_returned: bool = False
    """This commit has failed on the forge once, so another failure goes to a person."""
    was_blocked: bool = False
    """GitHub last said that the merge is blocked, although CI was green."""
    waiver: str = ""
    """The problems with CI about which a person was asked. Their approval waives these."""
    earlier: tuple[str, ...] = ()
    """The heads with the same change, before the node merged the base into them."""
    update: str = ""
    """The merge with the base that the node is about to push."""


class Pull(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A landing's pull request. `merge` is the seat's `workspace.merge` at the last check."""

    state: Literal["wanted", "open", "closed", "merged"] = "wanted"
    number: int = 0
    url: str = ""
    merge: str = "off"
    title: str = ""
    """The last title that the node has given it."""
    review_request: ReviewRequest | None = None
    closed_claim: str = ""
    """The commit that was claimed as done when a person closed it."""
    was_closed: bool = False
    """The branch's pull request was closed once. The objections from that time still count."""
    replaced: tuple[int, ...] = ()
    """Earlier pull requests that could not be reopened. Their requests for changes still count."""

    tries: int = 0
    """How often the node has asked the forge to open it. Each try is stored beforehand."""
    first_try: datetime | None = None
    last_try: datetime | None = None

    head: Head = Head()
    compared: Comparison = Comparison()
    due: Due = ""
    """What the node does next, according to its last read of the forge. '' means nothing."""

    lacks_approval: bool = False
    """It waits for an approving review, which the base's protection demands."""
    ignores_stale: bool = False
    """The forge has refused to count stale approvals. It shows that setting only to admins."""
    needs_review: str = ""
    """Why only a review on the forge can let it merge, or ''."""
    needs_approval: bool = field(default=False, name="needs_yes")
    """Whether the node will ask a person. This is known while CI still runs."""
    change_requests: tuple[ChangeRequest, ...] = field(default=(), name="vetoes")
    objections: Objections = Objections()
    """This and `change_requests` are as of the last read. Only advice to people uses them."""
    is_rebased: bool = False
    """The forge merges by a rebase, so a merge commit cannot resolve a conflict."""
    sent_bot_reviews: SentBotReviews = field(default=SentBotReviews(), name="heard")

    has_ci: bool = False
    rounds: int = 0
    """How often CI or a review has sent it back to the agent since a person last wrote."""
    conflicts: int = 0
    """How often a conflict or a failed check has sent it back since a person last wrote."""
    last_comment_position: int = field(default=0, name="spoken")
    """The tracker's position of the last comment of a person on its items."""
    used_reviews: tuple[int, ...] = ()
    """The ids of the approving reviews that were judged. Each counts only once."""

    @property
    def is_followed(self) -> bool:
        return self.state in ("wanted", "open")

    def may_count(self, review: Review) -> bool:
        """Whether the base's protection may count this review as an approval."""
        return review.approves and not (review.is_stale and self.ignores_stale)
