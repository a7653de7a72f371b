"""What can happen to a pull request, as inputs to the `Landing` of its branch. No I/O.

The main input is `PullSnapshot`, one read of GitHub or Gitea. pull_rules.py says what each input
does.
"""

from datetime import datetime

from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.inputs import Input
from crewlet.features.landing.checks.machine.landing import Hold, Item
from crewlet.features.landing.checks.machine.pull import (
    BotReview,
    Comparison,
    Job,
    MergeResult,
    PullRequest,
    Review,
    ReviewRequest,
)


class Filed(Input, frozen=True):
    """The node has filed an item for work that had none."""

    item: Item


class Opening(Input, frozen=True):
    """The node is about to ask the forge for a pull request."""

    at: datetime
    title: str = ""


class Opened(Input, frozen=True):
    """The node has opened or found the pull request."""

    pull_request: PullRequest


class Reopened(Input, frozen=True):
    """The item of a closed pull request is open again.

    With `has_unread_updates`, the item has something that the agent must read first.
    """

    pull_request: PullRequest
    has_unread_updates: bool = False


class TitleChanged(Input, frozen=True):
    """The node has changed the title."""

    title: str


class ReviewRequested(Input, frozen=True):
    """The node has requested a review, or needs none any more."""

    request: ReviewRequest | None


class PullDetached(Input, frozen=True):
    """The seat no longer has this forge, or the work needs no pull request any more."""


class Unreachable(Input, frozen=True):
    """The forge or its git has failed. With `is_lasting`, a person must remove the cause."""

    reason: str
    is_lasting: bool


class Ended(Input, frozen=True):
    """The pull request is merged or closed.

    - `by_node` is set if the node has merged it: it is the read that allowed the merge.
    - `work` is what was merged, if that differs from the landing's work.
    - `late_commit` is a commit that was pushed too late for the merge, and `note` says so to
      people.
    """

    pull_request: PullRequest
    by_node: PullSnapshot | None = None
    at: datetime | None = None
    work: Work | None = None
    late_commit: str = ""
    note: str = ""


class PullSnapshot(Input, frozen=True, kw_only=True):
    """One read of the open pull request, outside a turn.

    - `base` is the base's current commit, and `base_jobs` are the CI results of the base.
    - `logs` has the ends of the logs of the failed `jobs`.
    - `reviews` are the reviews that count.
    - `is_checked`: the node's own check has passed on this `base`.
    - `why_needs_person` says why `auto` must ask a person, or is empty.
    - `consent` has all that people did, with the approving reviews so far.
    - `retries` is how often the work may be sent back to the agent.
    """

    at: datetime
    pull_request: PullRequest
    base: str
    jobs: tuple[Job, ...] = ()
    base_jobs: tuple[Job, ...] = ()
    logs: str = ""
    reviews: tuple[Review, ...] = ()
    past_approvals: tuple[Review, ...] = ()
    """People's earlier approvals that may no longer count, as after a dismissal."""
    is_checked: bool = False
    hold: Hold | None = None
    is_paused: bool = False
    why_needs_person: str = ""
    consent: Consent = Consent()
    retries: int = 0
    has_new_settings: bool = False
    bots: tuple[BotReview, ...] = ()
    approvals: int = 0
    """How many approvals the forge may count, including agents' and those of earlier commits."""
    required_approvals: int = 0
    demands: tuple[str, ...] = ()
    """What else may keep the forge from merging, by the base's rules."""
    is_rebased: bool = False
    waits_in_queue: bool = False
    """Another pull request goes first in the node's queue."""
    left_queue: str = ""
    """Why it is no longer in the forge's own merge queue."""

    @property
    def lacks_approval(self) -> bool:
        return self.approvals < self.required_approvals


class Fetched(Input, frozen=True):
    """The node has fetched the branch, which is now `work`. The landing's head was `old` then."""

    old: str
    work: Work
    compared: Comparison


class Postponed(Input, frozen=True):
    """The forge has not merged at once."""

    at: datetime
    result: MergeResult
    snapshot: PullSnapshot | None = None


class Dequeued(Input, frozen=True):
    """The node has taken it out of the forge's own merge queue, unless there is a `failure`."""

    failure: str = ""
