"""The events in the life of a pull request, as inputs to its landing. No I/O.

A landing is the stored state of one branch on its way to a merge. The main input is `Seen`, one
read of GitHub or Gitea. pull_rules.py says what each input does.
"""

from __future__ import annotations

from datetime import datetime

from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.inputs import Input
from crewlet.features.landing.checks.machine.pull import (
    BotReview,
    Comparison,
    Job,
    MergeResult,
    PullRequest,
    Review,
    ReviewRequest,
)
from crewlet.features.landing.checks.machine.row import Hold, Item
from crewlet.features.landing.checks.machine.yes import Remark, Yes


class Filed(Input, frozen=True):
    """The node has filed an item for work that had none."""

    item: Item


class Opening(Input, frozen=True):
    """The node is about to ask the forge for a pull request."""

    at: datetime
    title: str = ""


class Opened(Input, frozen=True):
    """The node has opened or found the pull request."""

    found: PullRequest


class Reopened(Input, frozen=True):
    """The item of a closed pull request is open again. It `has_news` for the agent, or none."""

    found: PullRequest
    has_news: bool = False


class Titled(Input, frozen=True):
    """The node has changed the title."""

    title: str


class Requested(Input, frozen=True):
    """The node has requested a review, or needs none any more."""

    request: ReviewRequest | None


class Left(Input, frozen=True):
    """The seat no longer has this forge, or the work needs no pull request any more."""


class Unreachable(Input, frozen=True):
    """The forge or its git has failed. With `is_lasting`, a person must remove the cause."""

    reason: str
    is_lasting: bool


class Ended(Input, frozen=True):
    """The pull request is merged or closed. The node has merged it if there is a `by_node`.

    `work` is what was merged, if that is not the row's. `late` is a head of the branch that the
    merge lacks, and `note` says so."""

    found: PullRequest
    by_node: Seen | None = None
    at: datetime | None = None
    work: Work | None = None
    late: str = ""
    note: str = ""


class Seen(Input, frozen=True, kw_only=True):
    """One read of the open pull request, outside a turn. `base` is the base's commit.

    `reviews` are those that count. `logs` has the ends of the red jobs' logs. `is_checked`: the
    row's pass holds for `base`. `doubt` says why `auto` must ask."""

    at: datetime
    found: PullRequest
    base: str
    jobs: tuple[Job, ...] = ()
    base_jobs: tuple[Job, ...] = ()
    logs: str = ""
    reviews: tuple[Review, ...] = ()
    past_approvals: tuple[Review, ...] = ()
    """Those of people that may count no more, as after a dismissal."""
    approved: tuple[Yes, ...] = ()
    """All approving reviews so far, also those that do not count. `by` is the item's name."""
    is_checked: bool = False
    hold: Hold | None = None
    remarks: tuple[Remark, ...] = ()
    is_paused: bool = False
    spoken: int = 0
    doubt: str = ""
    consent: Consent = Consent()
    retries: int = 0
    has_new_settings: bool = False
    bots: tuple[BotReview, ...] = ()
    approvals: int = 0
    """Those that the forge may count, also of agents and of earlier commits."""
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
    """The branch as git has it, while the row was at the commit `old`."""

    old: str
    work: Work
    compared: Comparison


class Postponed(Input, frozen=True):
    """The forge has not merged at once."""

    at: datetime
    result: MergeResult
    seen: Seen | None = None


class Dequeued(Input, frozen=True):
    """The node has taken it out of the forge's own merge queue, unless there is a `failure`."""

    failure: str = ""
