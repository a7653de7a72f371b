"""The arguments of the commands and questions about pages."""

from datetime import date
from typing import Annotated, Final

from msgspec import UNSET, Meta, Struct, UnsetType

from crewlet.features.knowledge.pages.edits import Edit
from crewlet.storage.statelog.corpus import Ranking

MAX_ROWS: Final = 500

type Reference = Annotated[
    str, Meta(max_length=1000, description="A page: its id, or SPACE/Title.")
]
type Version = Annotated[int, Meta(ge=1, le=10**9)]
type Count = Annotated[int, Meta(ge=0, le=10**9)]
type Limit = Annotated[int, Meta(ge=1, le=MAX_ROWS)]
type Name = Annotated[str, Meta(max_length=64)]
type Note = Annotated[str, Meta(max_length=500)]
type Handles = Annotated[tuple[Name, ...], Meta(max_length=100)]


class Arguments(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """Unknown fields are refused, so that a misspelt one is not ignored."""


class Followers(Arguments, frozen=True, kw_only=True):
    add: Handles = ()
    remove: Handles = ()
    set: Handles | None = None


class SetSpace(Arguments, frozen=True, kw_only=True):
    key: str
    unit: str = ""
    lead: str = ""


class CreatePage(Arguments, frozen=True, kw_only=True):
    """`quiet` wakes none of the seats that the text mentions."""

    space: Name = ""
    title: str
    body: str = ""
    parent: Reference | None = None
    owner: Name | None = None
    review_by: date | None = None
    followers: Followers | None = None
    note: Note = ""
    quiet: bool = False


class ChangePage(Arguments, frozen=True, kw_only=True):
    """An absent field stays as it is, and null clears it.

    With `if_match` the page must be at that version; `body` requires it. `revert_to` brings back
    the text of an earlier version. With `reviewed`, a person accepts what seats have changed."""

    page: Reference
    if_match: Version | None = None
    body: str | UnsetType | None = UNSET
    edits: Annotated[tuple[Edit, ...], Meta(max_length=100)] = ()
    append: str = ""
    revert_to: Version | None = None
    title: str | None = None
    space: Name | None = None
    parent: Reference | UnsetType | None = UNSET
    owner: Name | UnsetType | None = UNSET
    review_by: date | UnsetType | None = UNSET
    trashed: bool | None = None
    followers: Followers | UnsetType | None = UNSET
    reviewed: bool = False
    note: Note = ""


class OfPage(Arguments, frozen=True, kw_only=True):
    page: Reference


class OfSpace(Arguments, frozen=True, kw_only=True):
    space: Name


class MarkDue(Arguments, frozen=True, kw_only=True):
    page: Reference
    review_by: date


class DuePages(Arguments, frozen=True, kw_only=True):
    today: date
    limit: Limit = 100


class GetPage(Arguments, frozen=True, kw_only=True):
    """`offset` counts characters. `max_bytes` limits the size of the body as JSON; 0 is all."""

    page: Reference
    version: Version | None = None
    offset: Count = 0
    max_bytes: Count = 0
    authors: bool = False


class ListPages(Arguments, frozen=True, kw_only=True):
    """`due` selects the pages to review by that day. `after` is the `next` of the last answer."""

    space: Name = ""
    title: Annotated[str, Meta(max_length=1000)] = ""
    parent: Reference = ""
    links_to: Reference = ""
    owner: Name = ""
    due: date | None = None
    trashed: bool = False
    unreviewed: bool = False
    recent: bool = False
    after: str = ""
    limit: Limit = 100


class PageQuery(Arguments, frozen=True, kw_only=True):
    query: Annotated[str, Meta(min_length=1, max_length=1000)]
    space: Name = ""
    limit: Annotated[int, Meta(ge=1, le=50)] = 10


class SearchPages(PageQuery, frozen=True, kw_only=True):
    """A `hybrid` ranking also uses vectors, if the company has them."""

    ranking: Ranking = "hybrid"


class ListRevisions(Arguments, frozen=True, kw_only=True):
    page: Reference
    before: Version | None = None
    limit: Limit = 100


class DiffPage(Arguments, frozen=True, kw_only=True):
    """`new` is the latest version by default, and `old` the one before the last change of text."""

    page: Reference
    old: Count | None = None
    new: Version | None = None
