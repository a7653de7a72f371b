"""A revision: one applied version of the company file, with its number, author and time."""

import hashlib
from datetime import datetime
from typing import Final

import msgspec
from msgspec import Struct

from crewlet.company import Company

SHORT_DIGEST_CHARS: Final = 12
"""The number of digest digits shown to users."""


class Revision(Struct, frozen=True, kw_only=True):
    """One applied company file. `number` increases by one with each revision.

    - `source_text` keeps its `${NAME}` references, which each node resolves from its own
      environment.
    - `company` is the company name. Agent ids derive from it, so it never changes.
    - `yields_to_file` is false in revisions stored before the field existed: see `at_start`.
    - `undoes` is true if a node's start applied it from a file that lacks changes of the previous
      revision.
    """

    number: int
    company: str
    digest: str
    by: str
    at: datetime
    source_text: str
    yields_to_file: bool = False
    undoes: bool = False


def digest_of(text: str) -> str:
    """The first 32 hex digits of the text's SHA-256."""
    return hashlib.sha256(text.encode()).hexdigest()[:32]


def revision_of(company: Company, *, after: Revision | None, by: str, at: datetime) -> Revision:
    """Build the revision that follows `after` from this company's file."""
    return Revision(
        number=1 if after is None else after.number + 1,
        company=company.name,
        digest=digest_of(company.source_text),
        by=by,
        at=at,
        source_text=company.source_text,
        yields_to_file=True,
    )


def encoded(revision: Revision) -> bytes:
    return msgspec.json.encode(revision)


def decoded(value: bytes) -> Revision:
    """Raises MsgspecError."""
    return msgspec.json.decode(value, type=Revision)
