"""The bodies of the records on the log of artifacts. Every later version must read them.

A version names its files by their SHA-256, and an earlier `stage` record says which blobs hold
them. So a repeated write has the same arguments, wherever its bytes went."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

STAGE: Final = "stage"
VERSION: Final = "version"
TRASH: Final = "trash"
PURGE: Final = "purge"
SHARE: Final = "share"
COLLECT: Final = "collect"


class Content(Struct, frozen=True):
    sha256: str
    size: int
    pieces: tuple[str, ...]


class Stage(Struct, frozen=True):
    contents: tuple[Content, ...]


class NewVersion(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """`files` maps each path to its SHA-256. Number 1 creates the artifact."""

    id: str
    number: int
    key: str = ""
    title: str
    note: str = ""
    item: str = ""
    item_id: str = ""
    files: dict[str, str]


class Trash(Struct, frozen=True):
    id: str
    trashed: bool


class Purge(Struct, frozen=True):
    id: str


class Share(Struct, frozen=True):
    """Adds the link whose token has this SHA-256. An empty digest ends all of the artifact's.

    `holder` is `LOGIN/ID/EPOCH` of the person who made it, if any. If a token made it, a space
    and the token's `NAME/ID` follow."""

    id: str
    digest: str
    valid_s: int
    holder: str = ""


class Collect(Struct, frozen=True):
    """Notes blobs that no content has, and gives up those that have been unnamed long enough."""

    strays: tuple[str, ...] = ()
