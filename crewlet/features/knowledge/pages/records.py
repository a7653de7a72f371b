"""The bodies of the records on the log of pages. Every later version must read them.

Whatever depends on Unicode tables or on parsing Markdown is computed by the writer and carried
here, so that nodes with different versions of Python or crewlet write the same rows.
"""

from typing import Final

from msgspec import Struct

SPACE: Final = "space"
PAGE: Final = "page"
PURGE: Final = "purge"


class SpaceRecord(Struct, frozen=True, omit_defaults=True):
    key: str
    unit: str = ""
    lead: str = ""


class Title(Struct, frozen=True):
    text: str
    canonical: str


class Link(Struct, frozen=True, array_like=True):
    """A `[[link]]` as written. `space` is empty if the text names none."""

    text: str
    space: str
    canonical: str


class Text(Struct, frozen=True, omit_defaults=True):
    """An edit of a page's body: `new` replaces the characters from `start` to `end`.

    - `links` are all links of the new body.
    - `mentions` are the handles that the new body mentions and the old one did not.
    """

    start: int
    end: int
    new: str
    links: tuple[Link, ...] = ()
    mentions: tuple[str, ...] = ()


class PageRecord(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Creates or changes a page. A field that is None stays as it is, and '' clears it.

    - `version` is the version that the record changes, or 0 if it creates the page.
    - `follow` and `unfollow` name those who start or stop following the page.
    - `review_due` records that the owner is woken for the current `review_by`.
    - `reviewed` records that a person has read this version.
    - `note` is the author's remark on the change, such as `back to version 3`.
    """

    id: str
    version: int
    space: str | None = None
    title: Title | None = None
    parent: str | None = None
    text: Text | None = None
    owner: str | None = None
    review_by: str | None = None
    trashed: bool | None = None
    follow: tuple[str, ...] = ()
    unfollow: tuple[str, ...] = ()
    review_due: bool = False
    reviewed: bool = False
    note: str = ""


class PurgeRecord(Struct, frozen=True):
    id: str
