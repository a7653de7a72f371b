"""The bodies of the records on the log of artifacts. Every later version must read them.

A version names its files by their SHA-256, and an earlier `stage` record says which blobs hold
them. So a repeated write has the same arguments, wherever its bytes went."""

from typing import Final

from msgspec import Struct

STAGE: Final = "stage"
VERSION: Final = "version"
TRASH: Final = "trash"
PURGE: Final = "purge"
SHARE: Final = "share"
COLLECT: Final = "collect"


class Content(Struct, frozen=True):
    """The bytes of one file. `pieces` has the ids of the blobs that hold them, in order."""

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


class Purge(Struct, frozen=True, omit_defaults=True):
    """With `at_once`, the bytes get no grace period, so a backup that runs now may lack them."""

    id: str
    at_once: bool = False


class Share(Struct, frozen=True):
    """Adds a link that opens the artifact `id` without a login, for `valid_s` seconds.

    - `digest` is the SHA-256 of the secret in the link. If it is empty, the record instead ends all
      links to the artifact.
    - `holder` is `LOGIN/ID/EPOCH` of the person who made the link, if any. If an API token made it,
      a space and the token's `NAME/ID` follow. The link ends when their access does.
    """

    id: str
    digest: str
    valid_s: int
    holder: str = ""


class Collect(Struct, frozen=True):
    """Frees the blobs that no version has used for 24 hours.

    `strays` has the ids of newly found blobs that belong to no file. Their 24 hours start now.
    """

    strays: tuple[str, ...] = ()
