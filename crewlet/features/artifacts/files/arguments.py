"""The arguments of the reads and writes of artifacts."""

from typing import Annotated

from msgspec import Meta, Struct

type Reference = Annotated[str, Meta(min_length=1, max_length=64)]
"""An artifact's id or key."""

type Name = Annotated[str, Meta(max_length=64)]
type Title = Annotated[str, Meta(max_length=200)]
type Note = Annotated[str, Meta(max_length=500)]
type FilePath = Annotated[str, Meta(max_length=1024)]
type Count = Annotated[int, Meta(ge=0, le=2**62)]


class Arguments(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """Unknown fields are refused, so that a misspelt one is not ignored."""


class OfArtifact(Arguments, frozen=True, kw_only=True):
    artifact: Reference


class ShowArtifact(OfArtifact, frozen=True, kw_only=True):
    """Version 0 is the latest."""

    version: Count = 0


class OfFile(ShowArtifact, frozen=True, kw_only=True):
    """An empty path is the version's `entry`."""

    path: FilePath = ""


class ReadFile(OfFile, frozen=True, kw_only=True):
    offset: Count = 0


class ListArtifacts(Arguments, frozen=True, kw_only=True):
    """The latest change comes first. `after` is the `next` of the previous answer."""

    item: Name = ""
    owner: Name = ""
    trashed: bool = False
    limit: Annotated[int, Meta(ge=1, le=500)] = 50
    after: Name = ""


class InlineFile(Arguments, frozen=True, kw_only=True):
    path: FilePath
    text: str = ""
    base64: bytes = b""


class GivenFile(InlineFile, frozen=True, kw_only=True):
    """Its bytes are `text`, `base64`, or the uploads whose SHA-256 `parts` lists."""

    parts: Annotated[tuple[Name, ...], Meta(max_length=16)] = ()


class Publishing(Arguments, frozen=True, kw_only=True):
    title: Title = ""
    key: Name = ""
    base_version: Count = 0
    item: Name = ""
    note: Note = ""


class Publish(Publishing, frozen=True, kw_only=True):
    """`key` names the artifact to which a version is added; a new key or none creates one.

    With `base_version`, the artifact must be at that version."""

    files: tuple[GivenFile, ...]


class AddVersion(Publishing, frozen=True, kw_only=True):
    item_id: str = ""
    files: dict[str, str]
    """The SHA-256 of each file, by its path. The bytes must be stored already."""


class Upload(Arguments, frozen=True, kw_only=True):
    base64: bytes


class SetTrashed(OfArtifact, frozen=True, kw_only=True):
    trashed: bool


class NewShare(OfArtifact, frozen=True, kw_only=True):
    days: Annotated[float, Meta(gt=0, le=365)] = 7


class SetShare(OfArtifact, frozen=True, kw_only=True):
    # The fields are those of `records.Share`. An empty `digest` ends all links to the artifact.
    digest: str = ""
    valid_s: int = 0
    holder: str = ""


class Names(Arguments, frozen=True, kw_only=True):
    """Digests of contents or of a share, or ids of blobs."""

    names: tuple[str, ...]
