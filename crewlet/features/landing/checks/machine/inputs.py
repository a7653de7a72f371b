"""The inputs of a landing, the stored state of one branch on its way to a merge. No I/O.

Each class is one thing that has happened: a turn has pushed, the check has passed, a person has
decided. rules.py says what each does. pull_inputs.py has those of a pull request.
"""

from __future__ import annotations

from datetime import datetime
from typing import Literal, TypeAlias

from msgspec import Struct

from crewlet.errors import CrewletError
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.row import (
    NEVER,
    Hold,
    Item,
    Landing,
    Mender,
    Move,
    Opinion,
    Source,
)
from crewlet.features.landing.checks.machine.verdict import Finding
from crewlet.features.landing.checks.machine.yes import Remark, Taken
from crewlet.turns.runs.request import Verdict

Claiming: TypeAlias = Literal["new", "kept", "lapsed"]


class Stale(CrewletError):
    """The input is about another commit, seat or state. Nothing was changed."""

    code = "stale"
    blame = "caller"


class Input(Struct, frozen=True):
    pass


class Started(Input, frozen=True):
    """A turn for `items` gets a checkout with the commits `starts` of the branch `base`.

    At the start of the turn, the base is at `tip`. `has_tip`: the checkout contains that.
    `tasks` are the ids that senders gave the turn's tasks. A turn in a `chat` has its first new
    message from `asked_at`, and people have `said` that there. `place` is its conversation or task.
    The other fields are the row's."""

    base: str
    starts: tuple[str, ...]
    items: tuple[Item, ...] = ()
    is_aside: bool = False
    tip: str = ""
    has_tip: bool = False
    tasks: tuple[str, ...] = ()
    chat: str = ""
    asked_at: datetime | None = None
    said: tuple[Remark, ...] = ()
    place: str = ""
    has_outsider: bool = False


class Pushed(Input, frozen=True):
    """The node has read the branch, after a turn for `items` or else before a merge."""

    work: Work
    items: tuple[Item, ...] = ()
    in_turn: bool = True
    new_base: str = ""
    """The base of the `workspace`, if that of the row is gone."""
    has_outsider: bool = False


class Replayed(Input, frozen=True):
    """The node has put the change of the commit `old` on a rewritten base."""

    old: str
    work: Work
    starts: tuple[str, ...]
    needs_person: str = ""


class Read(Input, frozen=True):
    """The agent has read an item up to `position`. With `had_words`, some of it was for it."""

    key: str
    position: int
    had_words: bool


class Answered(Input, frozen=True, kw_only=True):
    """A turn has answered. `items` are those whose claim it has made or taken back.

    `claim` is new if it has called the work finished since its last answer and its last news."""

    source: Source
    base: str
    answer: str = ""
    items: tuple[Item, ...] = ()
    claim: Claiming = "kept"
    needs_person: str = ""
    offers_help: bool = False
    """Work for a colleague's item is offered to a person: the seat merges, and has a model."""
    has_guest: bool = False
    """A guest's words on the turn's item limit its tools."""
    told_at: datetime = NEVER
    """As in the row, for this turn's briefing."""


class Passed(Input, frozen=True):
    """The check has passed.

    `merge` and `reviewer` are the seat's settings now. The seat `submits` work if it has a `forge`.
    The other fields are as in `reason.Facts`.
    """

    found: Finding
    merge: str
    in_turn: bool
    hold: Hold | None = None
    submits: bool = False
    reviewer: str = ""
    is_paused: bool = False
    doubt: str = ""
    consent: Consent = Consent()
    is_deleted: bool = False


class Remarked(Input, frozen=True):
    """What people have written about the work."""

    remarks: tuple[Remark, ...]


class TakingBack(Input, frozen=True):
    """A turn of the seat has moved an item back, and still runs."""

    move: Move


class MovedBack(Input, frozen=True):
    """A person or a colleague has moved an item back, or a turn of the seat that has ended."""

    move: Move


class Flagged(Input, frozen=True):
    """The model's provider has stopped a turn on the branch as unsafe."""


class Reviewed(Input, frozen=True):
    """A review has its verdict. The work may go back to its agent in that many `rounds`."""

    opinion: Opinion
    rounds: int


class Failed(Input, frozen=True):
    """The check has failed. With `is_rerun`, an earlier attempt may have had this verdict."""

    found: Finding
    mender: Mender
    in_turn: bool
    is_rerun: bool = False


class Unchanged(Input, frozen=True):
    """The branch would add nothing to the base. The parts of the items `goals` did their work."""

    found: Finding
    merge: str
    goals: tuple[str, ...] = ()


class Held(Input, frozen=True):
    """Passed work has to wait for something."""

    hold: Hold


class Consented(Input, frozen=True):
    """The node has read the lineage. With the seat's `merge`, a needless request ends.

    At `shown_at`, the words are shown to a person who has said yes."""

    consent: Consent
    merge: str = ""
    shown_at: datetime | None = None


class Decided(Input, frozen=True):
    """A person's verdict on merging `head` into `base`, in the request `run_id` or without one."""

    head: str
    base: str
    verdict: Verdict
    run_id: str = ""
    heard: int = 0
    """As in `Yes`."""


class Heard(Input, frozen=True):
    """A short comment has been judged. It is `decided` too if it is a yes without a request."""

    taken: Taken
    decided: Decided | None = None


class Refused(Input, frozen=True):
    """The node cannot push the merge of `head`."""

    head: str
    reason: str


class Merged(Input, frozen=True):
    found: Finding
    in_turn: bool = False
    has_news: bool = False
    """The agent has yet to read that news, so its items stay open."""


class Withdrawn(Input, frozen=True):
    """These items were closed or taken from the seat. Without any, the seat's `repo` changed."""

    keys: tuple[str, ...] = ()


class Restored(Input, frozen=True):
    """A person says yes to passed work that was set aside. Its item is the seat's again."""

    head: str


class Moved(Input, frozen=True):
    """The item's new assignee goes on with the branch."""

    seat: str


class Stranded(Input, frozen=True):
    """No turn will take up the passed work, nor the replies on these `channels`."""

    channels: tuple[str, ...]
    has_guest: bool = False
    """As in `Answered`."""


class Overlooked(Input, frozen=True):
    """A search has found passed work whose stored row is no longer listed."""


class LeftOver(Input, frozen=True):
    """The task has ended, and nothing is going to offer its passed work."""

    at: datetime


class Cleared(Input, frozen=True):
    """Such work was merged or deleted with git, or its item was dropped."""


class Adopted(Input, frozen=True):
    """The row as upgrade.py has made it from other records."""

    row: Landing
