"""What the tracker's reads answer.

Times are RFC 3339 in UTC. A position is a text that names one record of the tracker's log.
"""

from msgspec import UNSET, Struct, UnsetType

from crewlet.features.work.tracker.budgets import Limited
from crewlet.features.work.tracker.plans import PlanStatus
from crewlet.framework.merge_states import MergeState
from crewlet.storage.statelog.corpus import Ranking


class Related(Struct, frozen=True):
    """Another item: a parent, a child or an end of a link."""

    key: str
    title: str
    state: str
    assignee: str | None


class OpenQuestion(Struct, frozen=True):
    comment: int
    """The number of the comment that asks."""
    by: str
    ask: str
    """The handle of the seat that is asked."""


class Undone(Struct, frozen=True):
    """`by` had the item's `merges` taken out of the base, which lacks them since `commit`."""

    by: str
    at: str
    reason: str
    commit: str
    merges: tuple[str, ...]

    @property
    def text(self) -> str:
        return f"undone by {self.by} in {self.commit[:7]}" + (self.reason and f": {self.reason}")


class Summary(Struct, frozen=True, kw_only=True):
    """An item in a list. `waits_for` has the keys of its blockers that are still open.

    After a search for words that the title lacks, `snippet` is the passage that has them. An open
    item has `merge` if a seat may merge its work. An item has `undone` from an undo of its work
    until its next merge."""

    key: str
    title: str
    project: str
    state: str
    assignee: str | None
    priority: str
    due: str | None
    labels: list[str]
    waits_for: list[str]
    questions: list[OpenQuestion]
    version: int
    changed_at: str
    changed_by: str
    snippet: str | UnsetType = UNSET
    merge: MergeState | UnsetType = UNSET
    plan: PlanStatus | UnsetType = UNSET
    undone: Undone | UnsetType = UNSET


class Listing(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A page of items. Pass `next` as `after` for the next page; it is None on the last one.

    After a search, `indexing` means that recent changes may be missing, and `partial_match` that no
    item has all the words. A `hybrid` ranking judged `unembedded` items by their words only."""

    items: list[Summary]
    next: str | None
    indexing: bool = False
    partial_match: bool = False
    ranking: Ranking = "words"
    unembedded: int = 0


class CommentView(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A comment. A question has `ask`, and `answered_in` once a later comment has answered it."""

    number: int
    by: str
    at: str
    text: str
    turn: str = ""
    ask: str = ""
    options: tuple[str, ...] = ()
    answered_in: int = 0
    answers: int = 0
    """The number of the comment whose question this one answers, or 0."""
    choice: str = ""
    """The option of that question that this answer has chosen, if any."""


class Entry(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One changed field. For a list, `old` is what left it and `new` what joined it.

    `field` may also be `created`, `purged` or `comment`, whose `new` is the comment's number."""

    position: str
    at: str
    key: str
    by: str
    field: str
    old: str | None
    new: str | None
    turn: str = ""


class History(Struct, frozen=True, kw_only=True):
    """Changes in the log's order. Pass `next` as `since` to go on; `more` says that there are."""

    changes: list[Entry]
    next: str | None
    more: bool


class TurnView(Struct, frozen=True, omit_defaults=True):
    turn: str
    seat: str
    outcome: str
    tokens: int
    seconds: float
    cost_usd: float
    at: str
    cost_guessed: bool = False


class Cost(Struct, frozen=True):
    turns: int
    tokens: int
    seconds: float
    cost_usd: float


class Detail(Summary, frozen=True, kw_only=True, omit_defaults=True):
    """One item. `comments`, `history` and `turns` have the latest entries, oldest first.

    `cost` and the counts cover all of them. `budgets` has its own and its parents', if any.
    `cost_guessed` says that its cost, or that of a part, includes a guessed price."""

    id: str
    body: str
    opened_at: str
    opened_by: str
    parent: Related | None
    children: list[Related]
    child_count: int
    blocked_by: list[Related]
    blocks: list[Related]
    followers: list[str]
    references: list[str]
    comments: list[CommentView]
    comment_count: int
    history: list[Entry]
    turns: list[TurnView]
    cost: Cost
    budgets: list[Limited] = []
    parts_cost_usd: float = 0.0
    parts_tokens: int = 0
    cost_guessed: bool = False
    former_keys: tuple[str, ...] = ()

    @property
    def all_keys(self) -> tuple[str, ...]:
        """The item's key, and then those that it had in other projects."""
        return (self.key, *self.former_keys)

    def has_open_question(self, by: str, ask: str, text: str) -> bool:
        unanswered = (one for one in self.comments if not one.answered_in)
        return any((one.by, one.ask, one.text) == (by, ask, text) for one in unanswered)


class SeatLoad(Struct, kw_only=True):
    """The open items of one assignee, or of none. `asked` counts the questions to that seat."""

    assignee: str | None
    todo: int = 0
    doing: int = 0
    review: int = 0
    blocked: int = 0
    asked: int = 0


class ProjectView(Struct, frozen=True):
    key: str
    unit: str | None
    lead: str | None


class Load(Struct, frozen=True):
    """`projects` has those of the company file."""

    seats: list[SeatLoad]
    projects: list[ProjectView] = []


class ProjectSummary(ProjectView, frozen=True):
    """`archived`: it has left the company file."""

    open: int
    closed: int
    archived: bool = False


class Labels(Struct, frozen=True):
    labels: list[str]


class Projects(Struct, frozen=True):
    projects: list[ProjectSummary]
