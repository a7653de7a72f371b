"""Finds an artifact's row, and the scopes that it belongs to."""

from typing import Any

from msgspec import Struct

from crewlet.features.artifacts.files import names
from crewlet.features.artifacts.files.records import Content
from crewlet.storage.statelog.domain import Rejected, Tables


class Artifact(Struct, frozen=True):
    """A row of the table `artifact`. `head` is the number of its newest version."""

    id: str
    key: str = ""
    owner: str = ""
    head: int = 0
    trashed: int = 0
    stamp: int = 0
    """The log position of its last change, as an integer that sorts in the log's order."""

    @property
    def name(self) -> str:
        return self.key or self.id

    @property
    def paths(self) -> tuple[str, ...]:
        """The scopes of a write to this artifact: one for its id, and one for its key."""
        return (path_of(self.id), *([path_of(self.key)] if self.key else []))

    def receipt(self) -> dict[str, Any]:
        """The result that a write to the artifact returns."""
        return {"id": self.id, "key": self.key, "version": self.head, "trashed": bool(self.trashed)}


def path_of(reference: str) -> str:
    """Return the scope of an artifact's id or key.

    Both lie below `artifact/`. They cannot collide, because no key may look like an id.
    """
    return f"artifact/{reference.lower().replace('/', '~')}"


def find(tables: Tables, reference: str) -> Artifact | None:
    """Return the artifact with this id or key, or None."""
    column = "id" if names.is_id(reference := reference.lower()) else "key"
    query = f"SELECT * FROM artifact WHERE {column} = ?"  # noqa: S608
    row = tables.one(query, (reference,)) if reference else None
    return None if row is None else Artifact(*row)


def require(tables: Tables, reference: str) -> Artifact:
    if (artifact := find(tables, reference)) is None:
        raise Rejected("not_found", f"there is no artifact {reference!r}")
    return artifact


def scope_of(tables: Tables, reference: str) -> tuple[str, ...]:
    artifact = find(tables, reference)
    return (path_of(reference),) if artifact is None else artifact.paths


def files_of(tables: Tables, id: str, version: int) -> dict[str, str]:
    """Map each path in this version of the artifact to the SHA-256 of its content."""
    query = "SELECT path, sha256 FROM file WHERE artifact = ? AND version = ? ORDER BY path"
    return dict(tables.all(query, (id, version)))


def content_of(tables: Tables, sha256: str) -> Content:
    row = tables.one("SELECT size, pieces FROM content WHERE sha256 = ?", (sha256,))
    if row is None:
        raise not_uploaded(sha256)
    return Content(sha256, row[0], tuple(row[1].split()))


def not_uploaded(sha256: str) -> Rejected:
    return Rejected("not_uploaded", f"no upload of the last 24 hours has the SHA-256 {sha256}")


def is_piece(tables: Tables, id: str) -> bool:
    """Whether the blob `id` holds a part of any stored file."""
    return tables.one("SELECT 1 FROM piece WHERE id = ?", (id,)) is not None
