"""The arguments of the tracker's writes. Their descriptions are those of the tools and the API.

Each is checked and normalised when it is built. An absent field stays as it is; None clears it.
"""

from collections.abc import Callable
from typing import Annotated, Literal

from msgspec import UNSET, Meta, Struct, UnsetType

from crewlet.features.work.tracker import fields

State = Literal["todo", "doing", "review", "done", "dropped"]
Priority = Literal["urgent", "high", "normal", "low"]
type Key = Annotated[str, Meta(description="The item's key, such as ENG-7.")]
type Texts = tuple[str, ...]
type Options = Annotated[
    Texts, Meta(description="With `ask`: the choices, if the question is a decision.")
]


class Arguments(Struct, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    pass


class ListEdit(Arguments, kw_only=True):
    """Either `add` and `remove`, or `set`, which replaces the whole list."""

    add: Texts = ()
    remove: Texts = ()
    set: Texts | None = None

    def checked(self, name: str, check: Callable[[str], str]) -> ListEdit:
        """Return the edit with each value checked. Raises ValueError if it contradicts itself."""
        add = fields.each(name, self.add, check)
        remove = fields.each(name, self.remove, check)
        if self.set is not None:
            if add or remove:
                raise ValueError(f"{name}: give either `set`, or `add` and `remove`")
            return ListEdit(set=fields.each(name, self.set, check))
        if both := [value for value in add if value in remove]:
            raise ValueError(f"{name}: {both[0]} is both added and removed")
        return ListEdit(add=add, remove=remove)


class Create(Arguments, kw_only=True):
    title: Annotated[str, Meta(description="One line that says what is to be done.")]
    body: Annotated[
        str, Meta(description="Markdown: what the assignee must know, and when it is done.")
    ] = ""
    project: Annotated[
        str | None, Meta(description="Such as ENG. Default: the parent's, else your unit's.")
    ] = None
    assignee: Annotated[
        str | None, Meta(description="A handle. Without one, the project's lead is told.")
    ] = None
    state: State = "todo"
    priority: Priority = "normal"
    due: Annotated[str | None, Meta(description="A date, such as 2027-03-31.")] = None
    parent: Annotated[
        str | None, Meta(description="The key of the item that this is a part of.")
    ] = None
    blocked_by: Annotated[Texts, Meta(description="Keys of items that must end first.")] = ()
    labels: Texts = ()
    followers: Annotated[Texts, Meta(description="Handles that hear of each change.")] = ()
    references: Annotated[Texts, Meta(description="URLs or names of things elsewhere.")] = ()
    ask: Annotated[str | None, Meta(description="A handle to ask `question` at once.")] = None
    question: Annotated[str, Meta(description="With `ask`. Default: the title.")] = ""
    options: Options = ()

    def __post_init__(self) -> None:
        self.title = fields.title(self.title)
        self.body = fields.text("the body", self.body)
        self.project = _optional(self.project, fields.project)
        self.assignee = _optional(self.assignee, fields.handle)
        self.due = _optional(self.due, fields.day)
        self.parent = _optional(self.parent, fields.key)
        self.blocked_by = fields.each("blocked_by", self.blocked_by, fields.key)
        self.labels = fields.each("labels", self.labels, fields.label)
        self.followers = fields.each("followers", self.followers, fields.handle)
        self.references = fields.each("references", self.references, fields.reference)
        self.ask = _optional(self.ask, fields.handle)
        self.question = fields.text("the question", self.question)
        self.options = fields.each("options", self.options, fields.option)
        if (self.question or self.options) and not self.ask:
            raise ValueError("`question` and `options` need `ask`, the handle that should answer")


class Update(Arguments, kw_only=True):
    key: Key
    take: Annotated[bool, Meta(description="Assign it to yourself, unless it has an assignee.")] = (
        False
    )
    state: State | UnsetType = UNSET
    assignee: Annotated[str | UnsetType | None, Meta(description="Hand it to this handle.")] = UNSET
    title: str | UnsetType = UNSET
    body: Annotated[str | UnsetType | None, Meta(description="Replaces the whole body.")] = UNSET
    priority: Priority | UnsetType | None = UNSET
    due: Annotated[str | UnsetType | None, Meta(description="Such as 2027-03-31.")] = UNSET
    parent: Annotated[str | UnsetType | None, Meta(description="A key.")] = UNSET
    project: Annotated[
        str | UnsetType, Meta(description="Move it there. It gets a new key; the old one works.")
    ] = UNSET
    blocked_by: ListEdit | UnsetType | None = UNSET
    labels: ListEdit | UnsetType | None = UNSET
    followers: ListEdit | UnsetType | None = UNSET
    references: ListEdit | UnsetType | None = UNSET
    comment: Annotated[str, Meta(description="A comment to add with the change.")] = ""
    hold: Annotated[
        str,
        Meta(
            description="Why a person wants its work stopped. The item and its parts then merge "
            "only after a person's yes. No agent can undo that."
        ),
    ] = ""
    if_match: Annotated[
        int | None, Meta(description="Change it only if it still has this `version`.")
    ] = None

    def __post_init__(self) -> None:
        self.key = fields.key(self.key)
        if self.title is not UNSET:
            self.title = fields.title(self.title)
        if self.project is not UNSET:
            self.project = fields.project(self.project)
        if self.body:
            self.body = fields.text("the body", self.body)
        if self.assignee is not UNSET:
            self.assignee = _optional(self.assignee, fields.handle)
        if self.due is not UNSET:
            self.due = _optional(self.due, fields.day)
        if self.parent is not UNSET:
            self.parent = _optional(self.parent, fields.key)
        self.blocked_by = _list("blocked_by", self.blocked_by, fields.key)
        self.labels = _list("labels", self.labels, fields.label)
        self.followers = _list("followers", self.followers, fields.handle)
        self.references = _list("references", self.references, fields.reference)
        self.comment = fields.text("the comment", self.comment).strip("\r\n").rstrip()
        self.hold = fields.reason(self.hold) if self.hold else ""
        if self.take and self.assignee is not UNSET:
            raise ValueError("give either `take` or `assignee`")


type Usd = Annotated[float, Meta(ge=0.01, le=1_000_000)]
_BUDGET = Meta(description="The most that models may spend on the item and its parts, in USD.")
type Automerge = Annotated[
    bool,
    Meta(description="An approver lets its work merge, despite what they have written so far."),
]
_PLAN = Meta(description="Work on it begins only after a person has accepted its agent's plan.")


class CreateByPerson(Create, kw_only=True):
    """No tool has the fields of this class and the next."""

    budget_usd: Annotated[Usd | None, _BUDGET] = None
    outsider: Annotated[bool, Meta(description="The text is a copy of a stranger's.")] = False
    by_machine: Annotated[bool, Meta(description="No person has written the text.")] = False
    plan: Annotated[bool, _PLAN] = False
    automerge: Automerge = False


class UpdateByPerson(Update, kw_only=True):
    budget_usd: Annotated[Usd | UnsetType | None, _BUDGET] = UNSET
    plan: Annotated[bool | UnsetType | None, _PLAN] = UNSET
    automerge: Automerge = False


class Comment(Arguments, kw_only=True):
    key: Key
    text: Annotated[str, Meta(description="Markdown. @handle wakes that colleague.")] = ""
    ask: Annotated[
        str | None, Meta(description="A handle: the text is a question that they must answer.")
    ] = None
    options: Options = ()
    answers: Annotated[
        Annotated[int, Meta(ge=0, le=10**9)] | None,
        Meta(description="The number of the comment whose question this answers."),
    ] = None
    choice: Annotated[str, Meta(description="With `answers`: one of its options.")] = ""

    def __post_init__(self) -> None:
        self.key = fields.key(self.key)
        self.choice = _optional(self.choice, fields.option) or ""
        self.text = fields.text("the text", self.text).strip("\r\n").rstrip() or self.choice
        self.ask = _optional(self.ask, fields.handle)
        self.options = fields.each("options", self.options, fields.option)
        if not self.text:
            raise ValueError("the text of a comment must not be empty")
        if self.options and not self.ask:
            raise ValueError("`options` needs `ask`, the handle that should choose")
        if self.choice and not self.answers:
            raise ValueError("`choice` needs `answers`, the number of the question")


class CommentByPerson(Comment, kw_only=True):
    automerge: Automerge = False


class Purge(Arguments, kw_only=True):
    key: Key
    if_match: int | None = None

    def __post_init__(self) -> None:
        self.key = fields.key(self.key)


class TurnCost(Arguments, kw_only=True):
    """What the turn `turn` of `seat` cost. The parts of a resumed turn are added up."""

    key: str
    turn: str
    seat: str
    outcome: str = ""
    tokens: int = 0
    seconds: float = 0.0
    cost_usd: float = 0.0
    guessed: bool = False

    def __post_init__(self) -> None:
        self.key = fields.key(self.key)
        if not all(0 <= one < 1e12 for one in (self.tokens, self.seconds, self.cost_usd)):
            raise ValueError("tokens, seconds and cost_usd must be finite and not negative")


def _optional(value: str | None, check: Callable[[str], str]) -> str | None:
    return check(value) if value else None


def _list(
    name: str, edit: ListEdit | UnsetType | None, check: Callable[[str], str]
) -> ListEdit | UnsetType:
    """Check the edit of a list. None means to empty the list, and UNSET to leave it."""
    if edit is UNSET:
        return edit
    return ListEdit(set=()) if edit is None else edit.checked(name, check)
