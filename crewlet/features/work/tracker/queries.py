"""The arguments of the tracker's reads. Each is checked and normalised when it is built."""

from typing import Annotated, Final, Literal

from msgspec import Meta

from crewlet.features.work.tracker import fields
from crewlet.features.work.tracker.arguments import Arguments, Key
from crewlet.features.work.tracker.schema import pack_position
from crewlet.storage.statelog.position import Position

MAX_PAGE: Final = 500

type Limit = Annotated[int, Meta(ge=1, le=MAX_PAGE, description="The most entries.")]
type Project = Annotated[str, Meta(description="Only this project, such as ENG.")]
type Since = Annotated[str, Meta(description="A position: only what came after it.")]
type Whole = Annotated[bool, Meta(description="Do not shorten old and new bodies.")]


class Filter(Arguments, kw_only=True):
    project: Project = ""
    state: Annotated[
        Literal["open", "closed", "all", "todo", "doing", "review", "done", "dropped"] | None,
        Meta(description="Default: open, but all for a search, a reference or questions."),
    ] = None
    assignee: Annotated[str, Meta(description="A handle.")] = ""
    unassigned: Annotated[bool, Meta(description="Only items that are free to take.")] = False
    asked_of: Annotated[str, Meta(description="Items with an open question to this handle.")] = ""
    label: str = ""
    parent: Annotated[str, Meta(description="The parts of the item with this key.")] = ""
    reference: Annotated[str, Meta(description="Items with exactly this reference.")] = ""
    blocked: Annotated[bool | None, Meta(description="Whether an open item blocks it.")] = None
    due_by: Annotated[str, Meta(description="Due on this date or before.")] = ""
    text: Annotated[
        str, Meta(max_length=500, description="Words of the title or body; best match first.")
    ] = ""
    order: Annotated[
        Literal["priority", "newest", "changed"],
        Meta(description="`priority` is the most urgent first, and then the oldest."),
    ] = "priority"
    after: Annotated[str, Meta(description="The `next` of the page before.")] = ""
    limit: Limit = 50

    def __post_init__(self) -> None:
        self.project = self.project and fields.project(self.project)
        self.assignee = self.assignee and fields.handle(self.assignee)
        self.asked_of = self.asked_of and fields.handle(self.asked_of)
        self.label = self.label and fields.label(self.label)
        self.parent = self.parent and fields.key(self.parent)
        self.reference = self.reference and fields.reference(self.reference)
        self.due_by = self.due_by and fields.day(self.due_by)
        self.text = fields.text("the text", self.text).strip()
        if self.assignee and self.unassigned:
            raise ValueError("give either `assignee` or `unassigned`")


class ListItems(Filter, kw_only=True):
    mine: Annotated[bool, Meta(description="Items assigned to you.")] = False
    asked_of_me: Annotated[bool, Meta(description="Items with an open question to you.")] = False

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.mine and (self.assignee or self.unassigned):
            raise ValueError("give only one of `mine`, `assignee` and `unassigned`")
        if self.asked_of_me and self.asked_of:
            raise ValueError("give either `asked_of_me` or `asked_of`")


class OneItem(Arguments, kw_only=True):
    key: Key

    def __post_init__(self) -> None:
        self.key = fields.key(self.key)


class Show(OneItem, kw_only=True):
    comments: Annotated[Limit, Meta(description="The most comments; the latest are shown.")] = 100
    comments_before: Annotated[
        int, Meta(ge=0, le=10**9, description="Only comments with a lower number.")
    ] = 0


class ItemHistory(OneItem, kw_only=True):
    since: Since = ""
    limit: Limit = 200
    whole: Whole = False

    def __post_init__(self) -> None:
        super().__post_init__()
        start_of(self.since)


class Changes(Arguments, kw_only=True):
    since: Since = ""
    project: Project = ""
    limit: Limit = 200

    def __post_init__(self) -> None:
        self.project = self.project and fields.project(self.project)
        start_of(self.since)


class LoadOf(Arguments, kw_only=True):
    project: Project = ""

    def __post_init__(self) -> None:
        self.project = self.project and fields.project(self.project)


class LabelsWith(Arguments, kw_only=True):
    """The labels that contain `text`: an equal one first, then the most used."""

    text: Annotated[str, Meta(max_length=200)] = ""
    limit: Annotated[int, Meta(ge=1, le=500)] = 100


def start_of(since: str) -> int:
    """Turn a log position, as callers write it, into the integer that the tables store.

    An empty `since` gives 0, the start of the log. Arguments also call this only to validate
    `since`: it raises ValueError for a text that is no position on the tracker's log.
    """
    return pack_position(Position.parse(since)) if since else 0
