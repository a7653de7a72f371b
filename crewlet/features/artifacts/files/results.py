"""What the reads of artifacts return."""

from datetime import datetime

from msgspec import Struct

from crewlet.features.artifacts.files.records import Content


class ArtifactVersion(Struct, frozen=True, kw_only=True):
    """`size` is the sum of the files' bytes."""

    version: int
    title: str
    note: str
    item: str
    by: str
    turn: str
    at: datetime
    file_count: int
    size: int


class ArtifactSummary(ArtifactVersion, frozen=True, kw_only=True):
    """An artifact with one of its versions."""

    id: str
    key: str
    owner: str
    latest_version: int
    trashed: bool


class ArtifactList(Struct, frozen=True):
    artifacts: list[ArtifactSummary]
    next: str | None


class ArtifactFile(Struct, frozen=True):
    path: str
    type: str
    size: int
    sha256: str


class ShareView(Struct, frozen=True):
    """A link that shares an artifact. `holder` is the person whose access it needs, if any."""

    artifact: str
    by: str
    expires: datetime
    holder: str


class ArtifactDetail(ArtifactSummary, frozen=True, kw_only=True):
    """`entry` is the path to show first. `versions` has the latest first."""

    entry: str
    files: list[ArtifactFile]
    versions: list[ArtifactVersion]
    shares: list[ShareView]


class Located(Struct, frozen=True):
    """A file, and the blobs that hold it."""

    id: str
    version: int
    path: str
    content: Content


class Contents(Struct, frozen=True):
    """Which of some file contents are stored already.

    - `known` has the stored ones, by their SHA-256.
    - `unnamed` has the SHA-256 of each stored one that no version of an artifact uses.
    """

    known: dict[str, Content]
    unnamed: list[str]


class Strays(Struct, frozen=True):
    """What the clean-up needs to know about blobs that no artifact uses.

    - `new` has those of the blob ids in the question that the log has no record of.
    - `oldest` is the time since which the longest unused blob has been unused, or None.
    """

    new: list[str]
    oldest: int | None
