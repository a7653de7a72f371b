"""The bodies of the records on the log of pages. Every later version must read them.

Whatever depends on Unicode tables or on parsing Markdown is computed by the writer and carried
here, so that nodes with different versions of Python or crewlet write the same rows.
"""

from __future__ import annotations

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
    """Replaces the characters `start` to `end` of the body.

    `links` are all links of the new body, `mentions` the handles that it mentions anew."""

    start: int
    end: int
    new: str
    links: tuple[Link, ...] = ()
    mentions: tuple[str, ...] = ()


class PageRecord(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Changes the page from `version`, or creates it if that is 0.

    None leaves a field as it is, and an empty string clears it. `review_due` records that the
    owner is woken for the current `review_by`. `reviewed` records that a person has read this
    version."""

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
