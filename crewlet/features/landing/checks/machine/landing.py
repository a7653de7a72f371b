"""`Landing`, the stored state of one agent's branch on its way to a merge. No I/O.

A landing usually goes from `pushed` through `passed` (its check), `waiting` (for a person) and
`approved` to `merged`. With a pull request it is `submitted` instead of `approved`.
docs/internals/landing.md has all transitions.

It also stores its pending side effects, such as asking a person. They are written with the state
that caused them, so a crash loses none, and each is safe to repeat.
"""

from datetime import UTC, datetime
from itertools import takewhile
from typing import Final, Literal

from msgspec import Struct, field

from crewlet.agents.conversation.log_store import digest_of
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.checks.machine.acts import Act, CommentEffect
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.pull import Pull
from crewlet.features.landing.checks.machine.undo import Undo
from crewlet.features.landing.checks.machine.verdict import CheckResult
from crewlet.sources.native import TRACKER
from crewlet.turns.contract.branch import MergeRecord
from crewlet.turns.runs.request import Verdict
from crewlet.turns.runs.state_machine import Origin

State = Literal[
    "pushed",
    "failed",
    "passed",
    "held",
    "reviewing",
    "waiting",
    "declined",
    "approved",
    "submitted",
    "merged",
    "withdrawn",
]
"""The states besides the usual ones:

- `failed`: the check or the merge has failed. `Landing.fixer` says who acts next.
- `held`: the work waits for what `Landing.hold` names.
- `reviewing`: it waits for the agent that is the seat's `reviewer`.
- `declined`: a person has refused, or the request has expired.
- `withdrawn`: its item was closed or taken away from the seat.
"""

ENDED_STATES: Final[tuple[State, ...]] = ("merged", "withdrawn")
MERGEABLE_STATES: Final[tuple[State, ...]] = (
    "passed",
    "held",
    "reviewing",
    "waiting",
    "declined",
    "submitted",
)
"""The states in which a person's approval counts."""

type Fixer = Literal["agent", "node", "person"]
"""Who acts next after a failure."""

PAUSED: Final = "held"
"""The code of the hold for a paused seat, which the report has for such a seat's items too."""

NEVER: Final = datetime.fromtimestamp(0, UTC)


class Item(Struct, frozen=True, omit_defaults=True):
    """An item that the branch is for.

    - `claimed_state` is the state that the agent has asked for, such as `done`, or ''.
    - `read_position` is the position in the tracker's log up to which the agent has read the item.
    """

    key: str
    id: str
    claimed_state: str = field(default="", name="claim")
    read_position: int = field(default=0, name="read")


class Hold(Struct, frozen=True):
    """What passed work waits for. `text` completes the phrase "It waits for ..."."""

    code: str
    text: str


class Pass(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """When a change first passed its check (`at`), and when people could first see it.

    `shown_at` is when a person was asked to merge it, or when it appeared on its pull request.
    """

    at: datetime
    shown_at: datetime | None = None


class HandledComment(Struct, frozen=True, array_like=True):
    """The `effect` that a comment such as `crewlet approve` or "Thanks!" has had."""

    position: int
    effect: CommentEffect
    event_id: str


class Move(Struct, frozen=True, omit_defaults=True):
    """A move of the item `key` back to `todo` or `doing`.

    If the seat itself made it, `turn_key` identifies that turn, as in `LastTurn`.
    """

    key: str
    by: str
    at: datetime
    turn_key: str = field(default="", name="step")
    is_persons: bool = False


class AgentReview(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The review of `commit` by the seat's `reviewer`, an agent that is asked on the item `key`.

    `verdict` is empty while the review is open. `by` is the reviewer, or a person who answered for
    it.
    """

    reviewer: str
    key: str
    commit: str
    verdict: Literal["", "yes", "no", "none"] = ""
    by: str = ""
    reason: str = ""


class LastTurn(Struct, frozen=True, kw_only=True):
    """The last turn that answered for the branch.

    - `conversation` names its item, conversation or task.
    - `turn_key` identifies the turn, and is the same in all its attempts.
    - `is_trusted`: no outsider's message woke it.
    - `posts_answer`: its answer is posted in its conversation.
    - `sent_back` counts the failed checks that it was sent.
    - `verdict` is the text of its own verdict, if the landing's `check` is about other work.
    - `abandoned_questions` has its questions to colleagues whose reply no turn has taken up. A
      person then decides.
    """

    origin: Origin = Origin(turn_id="")
    conversation: str = ""
    turn_key: str = field(default="", name="step")
    began: datetime = NEVER
    is_trusted: bool = False
    posts_answer: bool = field(default=False, name="posts")
    sent_back: int = 0
    verdict: str = ""
    abandoned_questions: tuple[str, ...] = field(default=(), name="given_up")


# -- effects: each may be repeated -----------------------------------------------------


class Ask(Struct, frozen=True, tag=True):
    """Open the request to merge."""


class EndRequest(Struct, frozen=True, tag=True):
    run_id: str


class AskForHelp(Struct, frozen=True, tag=True, omit_defaults=True):
    """Ask a person on each item what the agent should do about the failure.

    If it `is_repeated`, the earlier question stays while it is open."""

    is_repeated: bool = False


class AskReviewer(Struct, frozen=True, tag=True):
    review: AgentReview = field(name="opinion")


class EndReview(Struct, frozen=True, tag=True):
    review: AgentReview = field(name="opinion")


class CloseQuestion(Struct, frozen=True, tag=True):
    text: str


class SetState(Struct, frozen=True, tag=True):
    key: str
    state: str


class Reopen(Struct, frozen=True, tag=True):
    key: str


class Comment(Struct, frozen=True, tag=True):
    key: str
    text: str


class Post(Struct, frozen=True, tag=True):
    """Post in a conversation that is no item."""

    text: str


class Record(Struct, frozen=True, tag=True):
    """Record `work_checked`."""

    check_result: CheckResult = field(name="found")


class RecordUndo(Struct, frozen=True, tag=True):
    """Note on the items that a person wants their work undone."""


class Wake(Struct, frozen=True, tag=True):
    """Start a turn with a person's `verdict`, with `text`, or else with the failure.

    `advice` is the end of `text` that the node wrote."""

    verdict: Verdict | None = None
    text: str = ""
    advice: str = ""


type Effect = (
    Ask
    | EndRequest
    | AskForHelp
    | AskReviewer
    | EndReview
    | CloseQuestion
    | SetState
    | Reopen
    | Comment
    | Post
    | Record
    | RecordUndo
    | Wake
)


class Landing(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One branch of `repo`. `work` has its seat, name, commits and verdict."""

    repo: str
    work: Work
    state: State = "pushed"
    base: str = ""
    starts: tuple[str, ...] = ()
    """The base's commits that the checkout was given. The unmerged work began at the first."""
    merges: tuple[MergeRecord, ...] = ()
    """The latest merges of the branch's earlier work."""
    late_commit: str = field(default="", name="late")
    """A head that came too late for the merge. It is new work only from the next turn on."""
    made_for_item: str = field(default="", name="made_for")
    """The id of the item whose conversation has made the branch."""
    is_by_non_assignee: bool = field(default=False, name="is_aside")
    """The seat is not that item's assignee, so a new assignee does not take the branch over."""
    items: tuple[Item, ...] = ()
    delegated_from: str = field(default="", name="helps")
    """The key of the item for which a colleague has asked for this work. It is not in `items`."""
    undo: Undo | None = None
    """The command for which the node has begun the branch, with a revert."""
    last_turn: LastTurn = field(default=LastTurn(), name="source")
    answer: str = ""
    """The start of the agent's last answer."""
    description: str = ""
    """The answer for the body of its pull request, from the turn `described_in`."""
    described_in: str = ""

    claimed_commit: str = field(default="", name="claim")
    """The commit that the agent has called finished. A new comment or edit clears it."""
    passed: Pass | None = None
    earlier_passes: tuple[tuple[str, datetime], ...] = ()
    """The unmerged commits before the head that have passed, each with that time."""
    handled_comments: tuple[HandledComment, ...] = field(default=(), name="taken")
    """The latest comments that the node has handled. Their effect is never judged again."""
    chat: str = ""
    """The conversation in which the work began, or '' if it began on an item."""
    ordered_at: datetime = field(default=NEVER, name="asked_at")
    """The time of the message in `chat` that ordered the work."""
    worked_in: tuple[str, ...] = field(default=(), name="places")
    """The conversations whose turns have had its checkout, since the unmerged work began."""
    quoted_objections: tuple[Act, ...] | None = field(default=None, name="words")
    """The objections that its request quotes, or that the next will. They are only for display."""
    unquoted_count: int = field(default=0, name="unquoted")
    """How many further objections there are."""
    act_shown_at: dict[str, datetime] = field(default_factory=dict, name="shown")
    """When a person was first shown each act with its whole text, by the act's id."""
    instructed_until: datetime = field(default=NEVER, name="told_at")
    """The agent was told of each `automerge` up to this time."""
    told_act_ids: tuple[str, ...] = field(default=(), name="told")
    """The latest instructions that the agent was given. An early one may become known late."""
    has_outsider: bool = False
    """An outsider's turn could write to the checkout."""
    approval: Act | None = field(default=None, name="yes")
    """The approval that is in force."""
    acts: tuple[Act, ...] = ()
    """The approvals, refusals and stops of this branch, in the order of their arrival."""
    refused: tuple[str, ...] = ()
    """The commits that a person has refused, and those with the same change."""
    moves: tuple[Move, ...] = ()
    """Items that the agent's running turn has moved back. They hold the merge until it ends."""
    is_deleted: bool = False
    """The branch was gone at the last pass."""
    foreign_commit: str = field(default="", name="foreign")
    """The last head that someone other than a turn has pushed."""
    reason: str = ""
    """Why the work is being merged, or was."""
    automerge: str = ""
    """The person whose `automerge` is that reason, or ''."""

    unmerged_commit: str = field(default="", name="unmerged")
    """The last commit that has passed without an open item, until it is merged or refused."""
    left_over_at: datetime | None = field(default=None, name="left_at")
    """When the node found that no turn is going to merge that commit or ask about it."""

    hold: Hold | None = None
    why_needs_person: str = field(default="", name="needs_person")
    """Why a person must approve the branch, even with `automerge`. It stays until the merge."""
    why_auto_asks: str = field(default="", name="asked")
    """Why `auto` asks about the branch from now on, unless a person sets `automerge`."""
    tasks: tuple[str, ...] = ()
    """The ids of the latest tasks that have had its checkout since its last merge."""

    request: str = ""
    """The id of the request that asks, or has asked, a person to merge this head."""
    request_reason: str = field(default="", name="offer")
    """Why that request asks, apart from people's objections."""
    requests: int = 0
    """How many requests were opened. It makes the id of each new one differ."""
    outdated_requests: tuple[str, ...] = field(default=(), name="outdated")
    """Recent requests that lack a later objection. Approving one of them merges nothing."""
    answered_request: str = field(default="", name="answered")
    """The id of the last request whose answer has been applied to this landing."""
    send_backs: int = 0
    """How often a person has sent the work back with a reason."""
    in_turn: bool = False
    """The turn that checked the work merges it too, and not the lander."""

    agent_review: AgentReview | None = field(default=None, name="opinion")
    rejections: int = 0
    """How often a review has sent the work back."""

    fixer: Fixer = field(default="agent", name="mender")
    rechecks: int = 0
    """The lander's failed checks of this head."""

    pull: Pull | None = None

    effects: tuple[Effect, ...] = ()
    changed_at: datetime = NEVER

    @property
    def id(self) -> str:
        return digest_of(f"{self.repo}\0{self.branch}".encode(errors="replace"))

    @property
    def seat(self) -> str:
        return self.work.seat

    @property
    def branch(self) -> str:
        return self.work.branch

    @property
    def head(self) -> str:
        return self.work.head

    @property
    def check(self) -> CheckResult | None:
        return self.work.check

    @property
    def merge(self) -> MergeRecord | None:
        """The record of the work's merge, or None if it is not merged.

        After a squash by hand, the record has only the base's commit after the squash.
        """
        if self.state != "merged":
            return None
        commit = "" if self.check is None else self.check.merge or self.check.base
        return MergeRecord(self.head, commit)

    @property
    def is_nodes_revert(self) -> bool:
        """Whether the work is a revert that the node has made, and no agent has answered for."""
        return self.undo is not None and not self.last_turn.turn_key

    @property
    def keys(self) -> tuple[str, ...]:
        """The keys of its items, sorted."""
        return tuple(sorted(item.key for item in self.items))

    @property
    def claimed_states(self) -> dict[str, str]:
        """The state that the agent has asked for, by the key of each claimed item."""
        return {item.key: item.claimed_state for item in self.items if item.claimed_state}

    @property
    def is_claimed(self) -> bool:
        """Whether the agent has called the current head finished."""
        return bool(self.claimed_commit) and self.claimed_commit == self.head

    @property
    def is_claimed_only_for_others(self) -> bool:
        """Whether the agent has claimed other items, but not the one that the branch belongs to."""
        claimed = {item.id for item in self.items if item.claimed_state}
        return bool(self.made_for_item and claimed) and self.made_for_item not in claimed

    @property
    def opened_at(self) -> datetime | None:
        """The second in which its pull request opened.

        It is None if there is no pull request yet, or it is merged. It is NEVER if one was opened,
        but the node cannot tell when.
        """
        pull = self.pull
        if pull is None or pull.state == "merged":
            return None
        if pull.first_try is None or pull.was_closed:
            return NEVER if pull.number or pull.was_closed else None
        return pull.first_try.replace(microsecond=0)

    @property
    def last_approval(self) -> Act | None:
        """The most recent approval, even one that has ended. It merges nothing."""
        return next((one for one in reversed(self.acts) if one.effect == "yes"), None)

    @property
    def last_direct_approval(self) -> Act | None:
        """The last approval by a command or a comment. It ends all earlier stops for good."""
        approvals = (one for one in reversed(self.acts) if one.effect == "yes")
        return next((one for one in approvals if one.review is None), None)

    @property
    def refused_at(self) -> datetime | None:
        """When the work was last refused, its item moved back, or its pull request closed."""
        return max((one.at for one in self.acts if one.effect != "yes"), default=None)

    @property
    def stopped_by(self) -> str:
        """Who has last refused the work or moved its item back, or ''.

        The seat itself does not count, nor does an act before `last_direct_approval`.
        """
        since = takewhile(lambda one: one != self.last_direct_approval, reversed(self.acts))
        return next((one.by for one in since if one.effect != "yes" and one.by), "")

    @property
    def was_head_approved(self) -> bool:
        return self.last_approval is not None and self.last_approval.commit == self.head

    @property
    def is_refused(self) -> bool:
        return self.head in self.refused

    def has_reworked(self, objection: Act) -> bool:
        """Whether the objection has sent back another commit of this branch than its head."""
        refusal_times = (one.at for one in self.acts if one.effect == "no")
        is_own_refusal = objection.effect == "no" and objection.at in refusal_times
        return is_own_refusal and self.send_backs > 0 and not self.is_refused

    def is_stopped(self, automerge: str = "") -> bool:
        """Whether a stop since the pull request opened keeps the work from merging by itself.

        A stop is a refusal, a move of the item back, or a closing of the pull request. A person may
        have meant to hold the work, so it is not enough that the agent calls it finished again.
        `automerge` names the person who has set `automerge` for the work, or is ''.
        """
        if self.refused_at is None or self.pull is None or self.pull.state == "merged":
            return False
        if self.stopped_by and self.is_released_by(automerge):
            return False  # `automerge` ends a stop that names who made it
        shown_at = self.passed.shown_at if self.passed else None
        if shown_at is not None and self.refused_at > shown_at:
            return True  # people could already see the present change, so the stop is about it
        # The stop was about an earlier change. A later approval by command or comment ends it.
        if self.last_direct_approval is not None and self.last_direct_approval.at > self.refused_at:
            return False
        return self.opened_at is not None and self.refused_at >= self.opened_at

    def is_released_by(self, automerge: str) -> bool:
        """Whether the `automerge` of this person, if any, overrides `why_auto_asks`.

        It does not if the last check ran after an approval. Such a check skips the search for
        findings, such as a changed protected file.
        """
        is_unjudged = self.check is not None and self.check.under_yes
        return bool(automerge) and not (self.why_needs_person or is_unjudged)

    def needs_approval(self, automerge: str) -> bool:
        """Whether `auto` asks because of the branch's past."""
        return bool(self.why_needs_person or self.why_auto_asks) and not self.is_released_by(
            automerge
        )

    @property
    def needs_approver(self) -> bool:
        """Whether the work was stopped, so that an approving review is not enough to merge it."""
        if (
            self.last_direct_approval
            and self.refused_at
            and self.last_direct_approval.at > self.refused_at
        ):
            return False
        return self.is_stopped() or bool(self.stopped_by)

    @property
    def approved_by(self) -> str:
        """The person whose approval is in force for the head, or ''."""
        approval = self.approval
        if approval is None or approval.commit != self.head:
            return ""
        return approval.by

    def has_approval_since(self, moment: datetime) -> bool:
        return self.approval is not None and self.approval.at > moment

    def is_stopped_by_move_of(self, key: str) -> bool:
        """Whether a move of this item is about the work that could be merged."""
        return self.has_work and key in (self.claimed_states or self.keys)

    @property
    def conversations(self) -> set[str]:
        """The conversations in which a turn may change or claim the work."""
        return {self.last_turn.conversation, *(f"{TRACKER}:{key}" for key in self.keys)}

    @property
    def needs_claim(self) -> bool:
        """Whether the work is for an item, and so goes on only once the agent calls it finished.

        Outside the tracker, each answer proposes its work for a merge.
        """
        item = self.last_turn.origin.work_item
        return item is not None and item.backend == TRACKER

    @property
    def has_work(self) -> bool:
        """Whether pushed changes are still to be merged."""
        return bool(self.work.files) and self.work.verdict != "merged"

    @property
    def has_edits(self) -> bool:
        """Whether the branch or its checkout has changes that are not merged."""
        return self.has_work or bool(self.work.unpushed)

    @property
    def has_no_open_item(self) -> bool:
        """Whether no item stays open for this work."""
        return self.is_by_non_assignee or not self.items

    @property
    def is_unmerged(self) -> bool:
        """Whether passed work would be forgotten if its task ended now."""
        return bool(self.unmerged_commit) and self.has_no_open_item and self.has_work

    @property
    def is_proposed(self) -> bool:
        """Whether the work is proposed for a merge: it is called finished, or need not be."""
        return bool(self.claimed_states) or not self.needs_claim

    @property
    def is_shown(self) -> bool:
        """Whether a person was asked about this head, or can see it on a pull request."""
        return bool(self.request) or (self.pull is not None and self.pull.state == "open")

    @property
    def open_review(self) -> AgentReview | None:
        return None if self.agent_review is None or self.agent_review.verdict else self.agent_review

    @property
    def is_mergeable(self) -> bool:
        """Whether the work has passed, and is in a state in which a person's approval counts."""
        if self.pull is not None and self.pull.merge == "off":
            return False
        is_left_to_turn = self.state == "approved" and self.in_turn  # which may have been stopped
        return (self.state in MERGEABLE_STATES or is_left_to_turn) and self.work.verdict == "passed"

    @property
    def is_restorable(self) -> bool:
        """Whether an approval could bring back passed work that was withdrawn or sent back."""
        has_passed = self.work.verdict == "passed" and self.has_work
        return self.state in ("withdrawn", "pushed") and has_passed and not self.has_no_open_item

    @property
    def is_open(self) -> bool:
        """Whether the background task that moves landings on (the lander) has to look at it."""
        is_idle = self.state in ("pushed", "passed") and not (self.items or self.undo)
        return bool(self.effects) or self.has_pull or not (is_idle or self.state in ENDED_STATES)

    @property
    def has_pull(self) -> bool:
        """Whether its pull request is open, or about to be opened."""
        return self.pull is not None and self.pull.is_followed

    @property
    def is_rebased(self) -> bool:
        return self.pull is not None and self.pull.is_rebased

    def is_for_forge(self, spec: WorkspaceSpec | None) -> bool:
        """Whether the workspace has a forge, and still names this landing's repository."""
        return bool(spec and spec.forge and plain_url(spec.repo) == plain_url(self.repo))

    @property
    def is_under_way(self) -> bool:
        """Whether it goes on towards its merge without a person."""
        if self.state == "submitted":
            return self.hold is None or self.hold.code not in ("review", PAUSED)
        return self.state == "approved"

    @property
    def summary(self) -> str:
        """The agent's description and last answer, for the person who decides on the merge."""
        if self.description in ("", self.answer):
            return self.answer
        return f"{self.description}\n\n{self.answer}".strip()

    @property
    def reviewers(self) -> tuple[str, ...] | None:
        """The logins that the forge has asked to review this commit, or None if none is needed."""
        request = None if self.pull is None else self.pull.review_request
        return request.asked if request and request.commit == self.head else None

    @property
    def waits_for(self) -> str:
        """What the work waits for, as a phrase such as "its merge", or ''."""
        if self.state == "approved":
            return f"its merge ({self.reason})" if self.reason else "its merge"
        if self.hold is not None and self.hold.code == "review" and self.reviewers == ():
            return f"{self.hold.text}; the node could ask no reviewer, so ask a colleague"
        return "" if self.hold is None else self.hold.text


def plain_url(url: str) -> str:
    """Return a repository's URL without a final `/` or `.git`, which servers ignore."""
    return url.rstrip("/").removesuffix(".git")


def new_landing(repo: str, seat: str, branch: str) -> Landing:
    return Landing(repo=repo, work=Work(seat=seat, branch=branch))
