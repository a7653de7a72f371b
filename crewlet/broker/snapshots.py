"""An optional part of a broker: copies of its streams, and the folder from which it restores."""

from collections.abc import AsyncGenerator, Sequence
from datetime import datetime
from pathlib import Path
from typing import Annotated, Any, Final, Protocol, runtime_checkable

from msgspec import Meta, Struct

from crewlet.broker.coordination.table import StoreTable

STAGED: Final = "restore"
"""The folder in a data folder whose streams the next start puts into an empty broker."""
PLAN: Final = "plan.json"


class StreamCopy(Struct, frozen=True, kw_only=True):
    """The file `STREAM.stream`. It has the stream as it was `at` that time."""

    stream: Annotated[str, Meta(pattern=r"^[A-Za-z0-9_-]{1,200}\Z")]
    at: datetime
    messages: int
    bytes: int
    sha256: str


class Plan(Struct, frozen=True, kw_only=True):
    """The file PLAN, which is written last. `logs` has the identities of the backup's logs."""

    created: datetime
    streams: tuple[StreamCopy, ...]
    logs: tuple[str, ...] = ()


@runtime_checkable
class HasSnapshots(Protocol):
    def snapshot(
        self,
        folder: Path,
        *,
        events: bool,
        tables: Sequence[StoreTable[Any]],
        missing: dict[str, str] | None = None,
    ) -> AsyncGenerator[StreamCopy]:
        """Copy one stream after the other into `folder`. Raises Unavailable and OSError.

        With `missing`, a stream that cannot be copied is left out, and its error is added there.
        Each of the `tables` says what becomes of its rows; all other messages are copied."""


def file_of(folder: Path, stream: str) -> Path:
    return folder / f"{stream}.stream"
