"""The types for a pull request: what GitHub or Gitea (the forge) reports, and what we store.

`PullRequest`, `Job` and `Review` come from one read of the forge. `Pull` is the part of a landing
that outlasts the read, and its `Head` the part that a new commit resets.
"""

from __future__ import annotations

from collections.abc import Collection
from datetime import UTC, datetime
from typing import Literal, TypeAlias

from msgspec import Struct

JobState: TypeAlias = Literal["running", "green", "red", "cancelled", "optional"]
"""`cancelled` has tested nothing. `optional` has failed, which its workflow allows."""

SetbackKind: TypeAlias = Literal["blocked", "refused", "stopped"]
Due: TypeAlias = Literal["", "fetch", "check", "merge", "update"]


class PullRequest(Struct, frozen=True, kw_only=True):
    """`head` is a commit and `base` a branch. `merge` is the commit that the merge has made.

    `mergeability` is GitHub's `mergeable_state`. `shown` is the commit whose files its page has,
    on a forge where that can be another than `head`."""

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
    shown: str = ""

    def shows(self, commit: str) -> bool:
        return self.shown in ("", commit)


class Job(Struct, frozen=True, kw_only=True):
    """One result of CI. `log` is the id of its log, if the list of results names one.

    Without `is_ci`, it is a service of the forge that is waited for, and no sign of any CI."""

    name: str
    state: JobState
    description: str = ""
    url: str = ""
    log: int = 0
    is_ci: bool = True


class Review(Struct, frozen=True, kw_only=True):
    """A user's latest verdict: an approval of `commit`, or else a request for changes."""

    by: str
    commit: str
    approves: bool
    text: str = ""
    is_agents: bool = False
    id: int = 0
    at: datetime = datetime.fromtimestamp(0, UTC)
    person: str = ""
    """The name that the item has for the login `by`."""
    may_say_yes: bool = True
    is_disabled: bool = False
    is_stale: bool = False
    """Gitea has seen the change differ from the reviewed one."""


class Veto(Struct, frozen=True, omit_defaults=True):
    """A person's request for changes. Their approval ends it, and `may_say_yes` too."""

    by: str
    may_say_yes: bool = True
    is_disabled: bool = False


class Objections(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The people `by` may have asked to wait. A review is a yes once all `reviewers` have approved.

    With `needs_approver`, not even then. All words of `approving` are in approving reviews."""

    by: tuple[str, ...] = ()
    reviewers: tuple[str, ...] = ()
    needs_approver: bool = False
    approving: tuple[str, ...] = ()

    def allow(self, approving: Collection[str]) -> bool:
        """Whether the approving reviews of these writers would give a yes."""
        return not self.needs_approver and all(one in approving for one in self.reviewers)


class BotReview(Struct, frozen=True, kw_only=True):
    """It `objects` while its request for changes stands. `text` includes its comments on lines."""

    id: int
    by: str
    text: str
    objects: bool = False
    has_lines: bool = False
    is_first: bool = False
    """No review of this bot has gone back yet."""


class ReviewRequest(Struct, frozen=True):
    """Of the logins that the node has `tried`, the forge has `asked` these to review `commit`.

    `after` is the id of their latest review at that time."""

    commit: str
    after: int
    tried: tuple[str, ...]
    asked: tuple[str, ...]


class MergeResult(Struct, frozen=True):
    """`behind`: the forge demands that the branch contain the newest base.

    `later`: the forge is still working out whether it can merge. `rebase`: it cannot rebase the
    commits. `unapproved`: it counts too few approvals. `request` names the request to enter its
    merge queue."""

    outcome: Literal["merged", "queued", "behind", "later", "rebase", "unapproved", "refused"]
    reason: str = ""
    request: str = ""


class Comparison(Struct, frozen=True, kw_only=True):
    """What git says about two commits. `doubt` is why the branch's commits need a person."""

    head: str = ""
    base: str = ""
    conflicts: bool = False
    has_ci_files: bool = False
    doubt: str = ""


class Place(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A place in the node's queue. `tried` has the base's commits since it became the first."""

    since: datetime
    until: datetime
    first_since: datetime | None = None
    tried: tuple[str, ...] = ()
    undecided_since: datetime | None = None


class Setback(Struct, frozen=True):
    """Why a head has left the node's queue. It returns when its `signs` change.

    A `blocked` one also returns when the forge allows its merge. The forge is not asked to merge a
    `stopped` one."""

    kind: SetbackKind
    why: str
    signs: str


class Heard(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The bots' `reviews` that went back, and whether one had comments on `lines`.

    Until its answer, `turn` is the one that got the last of them, at the head `commit`."""

    reviews: tuple[int, ...] = ()
    lines: bool = False
    commit: str = ""
    turn: str = ""


class Head(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What has become of one `commit` of a pull request, `since` the node first saw it there."""

    commit: str = ""
    since: datetime | None = None
    green_since: datetime | None = None
    place: Place | None = None
    setback: Setback | None = None
    queued_since: datetime | None = None
    """When it entered the forge's own merge queue, by `queue_request`."""
    queue_request: str = ""
    is_stuck: bool = False
    """The node has said that it could not take it out of that queue."""
    is_foreign: bool = False
    """No turn has pushed it."""
    was_returned: bool = False
    was_blocked: bool = False
    """By GitHub's last verdict, although CI was green."""
    waiver: str = ""
    """The troubles with CI about which a person was asked, and which their yes waives."""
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
    """The last that the node has given it."""
    review_request: ReviewRequest | None = None
    closed_claim: str = ""
    """The commit that was claimed as done when a person closed it."""
    was_closed: bool = False
    """It goes on with a closed one, whose holds still count."""
    replaced: tuple[int, ...] = ()
    """The closed ones that could not be reopened. Their requests for changes still stand."""

    tries: int = 0
    """The requests to open it. Each is stored before it is sent."""
    first_try: datetime | None = None
    last_try: datetime | None = None

    head: Head = Head()
    compared: Comparison = Comparison()
    due: Due = ""
    """What the node does next, by the last read."""

    lacks_approval: bool = False
    """It waits for an approving review, which the base's protection demands."""
    ignores_stale: bool = False
    """The forge has refused to count stale approvals. It shows that setting only to admins."""
    needs_review: str = ""
    needs_yes: bool = False
    """Why no comment can merge it, and whether `auto` will ask. Both are known while CI runs."""
    vetoes: tuple[Veto, ...] = ()
    objections: Objections = Objections()
    """Both as of the last read. They serve only the advice."""
    is_rebased: bool = False
    """The forge merges by a rebase, so a merge commit cannot resolve a conflict."""
    heard: Heard = Heard()

    has_ci: bool = False
    rounds: int = 0
    conflicts: int = 0
    spoken: int = 0
    """Grows with each comment of a person on its items."""
    used_reviews: tuple[int, ...] = ()
    """The approvals that have been its yes."""

    @property
    def is_followed(self) -> bool:
        return self.state in ("wanted", "open")

    def may_count(self, review: Review) -> bool:
        """Whether the base's protection may count it as an approval."""
        return review.approves and not (review.is_stale and self.ignores_stale)
