"""The interface by which a backup copies a broker's streams, and the files of such a copy.

To restore, the copies are put into a folder that the node's next start loads into an empty
broker."""

from collections.abc import AsyncGenerator, Sequence
from datetime import datetime
from pathlib import Path
from typing import Annotated, Any, Final, Protocol, runtime_checkable

from msgspec import Meta, Struct

from crewlet.broker.coordination.table import StoreTable

RESTORE_FOLDER: Final = "restore"
"""The folder in a data folder whose streams the next start puts into an empty broker."""
MANIFEST_FILE: Final = "plan.json"


class StreamCopy(Struct, frozen=True, kw_only=True):
    """Describes the file `STREAM.stream`, which has one stream as it was at the time `at`."""

    stream: Annotated[str, Meta(pattern=r"^[A-Za-z0-9_-]{1,200}\Z")]
    at: datetime
    messages: int
    bytes: int
    sha256: str


class RestoreManifest(Struct, frozen=True, kw_only=True):
    """Lists the streams to restore. It is written last, so a folder that has it is complete.

    `logs` has the identities of the state logs, such as the tracker's, that the backup contains."""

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
        The stream of events is copied only with `events`. The field `backup` of each of the
        `tables` says how the copy treats that table's rows. All other messages are copied."""


def file_of(folder: Path, stream: str) -> Path:
    return folder / f"{stream}.stream"
