"""The inputs of the state machine that takes a branch to its merge. No I/O.

Each class is one thing that has happened: a turn has pushed, the check has passed, a person has
decided. rules.py says what each does. pull_inputs.py has those of a pull request.
"""

from datetime import datetime
from typing import Literal

from msgspec import Struct

from crewlet.errors import CrewletError
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.landing import (
    NEVER,
    AgentReview,
    Fixer,
    HandledComment,
    Hold,
    Item,
    LastTurn,
    Move,
)
from crewlet.features.landing.checks.machine.undo import Undo
from crewlet.features.landing.checks.machine.verdict import CheckResult
from crewlet.turns.runs.request import Verdict

type ClaimChange = Literal["new", "kept", "lapsed"]


class Stale(CrewletError):
    """The input is about another commit, seat or state. Nothing was changed."""

    code = "stale"
    blame = "caller"


class Input(Struct, frozen=True):
    pass


class Started(Input, frozen=True):
    """A turn on `items` begins, and gets the branch's checkout.

    - `starts` are the commits of the base branch `base` that the checkout was given.
    - `tip` is the base's commit now, and `has_tip` says that the checkout contains it.
    - `tasks` are the ids that senders gave the turn's tasks.
    - `conversation` names the turn's conversation or task.
    - For a turn in a `chat`, `ordered_at` is the time of its first new message.

    The other fields are as in `Landing`.
    """

    base: str
    starts: tuple[str, ...]
    items: tuple[Item, ...] = ()
    is_by_non_assignee: bool = False
    tip: str = ""
    has_tip: bool = False
    tasks: tuple[str, ...] = ()
    chat: str = ""
    ordered_at: datetime | None = None
    conversation: str = ""
    has_outsider: bool = False


class Pushed(Input, frozen=True):
    """The node has read the branch from git: after a turn on `items`, or else before a merge."""

    work: Work
    items: tuple[Item, ...] = ()
    in_turn: bool = True
    new_base: str = ""
    """The base that the `workspace` names, if the landing's base branch no longer exists."""
    has_outsider: bool = False


class Replayed(Input, frozen=True):
    """The node has put the change of the commit `old` on a rewritten base."""

    old: str
    work: Work
    starts: tuple[str, ...]
    why_needs_person: str = ""


class ItemRead(Input, frozen=True):
    """The agent has read an item's history up to `position`.

    `had_updates`: the new part had something for the agent, such as a person's comment.
    """

    key: str
    position: int
    had_updates: bool


class Answered(Input, frozen=True, kw_only=True):
    """A turn has answered. `items` are those whose claim it has made or taken back.

    `claim` says what becomes of the agent's statement that the work is finished:

    - `new`: the turn has made it, and no comment or change has reached the agent since.
    - `kept`: an earlier one, if any, stays.
    - `lapsed`: the turn has taken it back, or a comment or change has reached the agent since.
    """

    last_turn: LastTurn
    base: str
    answer: str = ""
    items: tuple[Item, ...] = ()
    claim: ClaimChange = "kept"
    why_needs_person: str = ""
    may_offer_delegated_work: bool = False
    """The seat merges and has a model, so a person is asked about its work for a colleague."""
    has_outsider_text: bool = False
    """An outsider has written on the turn's item, which limits the turn's tools."""
    instructed_until: datetime = NEVER
    """This turn was told of the `automerge` of this time."""
    told_act_ids: tuple[str, ...] = ()
    """The instructions that this turn was given."""
    automerge: str = ""
    """Who has set `automerge`, with which a claim counts also for work that was stopped."""


class Passed(Input, frozen=True):
    """The check has passed.

    `merge` and `reviewer` are the seat's settings now. With `has_forge`, the work goes into a pull
    request. The other fields are as in `reason.Facts`.
    """

    check_result: CheckResult
    merge: str
    in_turn: bool
    hold: Hold | None = None
    has_forge: bool = False
    reviewer: str = ""
    is_paused: bool = False
    why_needs_person: str = ""
    consent: Consent = Consent()
    is_deleted: bool = False
    is_refused: bool = False
    """The head has the same change as a commit that was refused."""


class ActsRead(Input, frozen=True):
    """The node has read what people did. That may cancel an approval, but changes no request."""

    consent: Consent


class MovedBackInTurn(Input, frozen=True):
    """A turn of the seat has moved an item back, and still runs."""

    move: Move


class MovedBack(Input, frozen=True):
    """An item was moved to an earlier state, by a person, a colleague or a finished turn."""

    move: Move


class SafetyStopped(Input, frozen=True):
    """The model's provider has stopped a turn on the branch as unsafe."""


class Reviewed(Input, frozen=True):
    """The seat's reviewer has decided. It can send the work back at most `rounds` times."""

    review: AgentReview
    rounds: int


class Failed(Input, frozen=True):
    """The check has failed. With `is_rerun`, an earlier attempt may have had this verdict."""

    check_result: CheckResult
    fixer: Fixer
    in_turn: bool
    is_rerun: bool = False


class Unchanged(Input, frozen=True):
    """The branch would add nothing to the base.

    `goals` are those of its items that need no change of their own, because their parts are done.
    """

    check_result: CheckResult
    merge: str
    goals: tuple[str, ...] = ()


class Held(Input, frozen=True):
    """Passed work has to wait for something."""

    hold: Hold


class RequestRefreshed(Input, frozen=True):
    """The node has read what people did on the items and conversations behind the work.

    `merge` is the seat's `workspace.merge`. If it is empty, an open request to merge stays, even
    if it is no longer needed.
    `shown_at` is set if the objections are being shown to a person who has tried to approve.
    `read` has the ids of the objections that this person has read.
    """

    consent: Consent
    merge: str = ""
    shown_at: datetime | None = None
    read: tuple[str, ...] = ()


class Decided(Input, frozen=True):
    """A person's verdict on merging `head` into `base`, in the request `run_id` or without one."""

    head: str
    base: str
    verdict: Verdict
    run_id: str = ""
    asked_at: datetime | None = None
    """When that request was opened."""


class CommentHandled(Input, frozen=True):
    """The node has acted on a comment that is a command, or a remark such as "thanks".

    `decided` has its verdict, if that is to be applied directly and not through a request.
    """

    comment: HandledComment
    decided: Decided | None = None


class PushRefused(Input, frozen=True):
    """The node cannot push the merge of `head`."""

    head: str
    reason: str


class Merged(Input, frozen=True):
    check_result: CheckResult
    in_turn: bool = False
    has_unread_updates: bool = False
    """The agent has yet to read a comment or an edit, so its items stay open."""


class Withdrawn(Input, frozen=True):
    """These items were closed or taken from the seat. Without any, the seat's `repo` changed."""

    keys: tuple[str, ...] = ()


class Restored(Input, frozen=True):
    """A person approves work that was withdrawn or sent back. Its item is the seat's again."""

    head: str


class Reassigned(Input, frozen=True):
    """The item's new assignee goes on with the branch."""

    seat: str


class Stranded(Input, frozen=True):
    """No turn will continue the passed work, or read colleagues' replies on these `channels`."""

    channels: tuple[str, ...]
    has_outsider_text: bool = False
    """An outsider may have written on the item that the work is for."""


class LeftOver(Input, frozen=True):
    """The task has ended, and nothing is going to merge its passed work or ask about it."""

    at: datetime


class Cleared(Input, frozen=True):
    """Left-over work needs no decision: it was merged or deleted by hand, or its item dropped."""


class Reverted(Input, frozen=True):
    """The node has pushed the revert `work`, made on the commit `start` of the branch `base`."""

    undo: Undo
    work: Work
    base: str
    start: str


class UndoFiled(Input, frozen=True):
    """The node has filed the item under which its revert lands."""

    item: Item


class Reapplied(Input, frozen=True):
    """The node is about to push `commit`, which makes the item's undone change again."""

    commit: str
