"""The row of attempts that one client shares among the mailboxes whose turns begin together.

Before a turn begins, the delivery attempts of its messages are stored, normally in the mailbox's
own row. Each write waits for the disk, so turns that begin together use one write to a shared row.
That row has a part for each of their mailboxes, until the mailbox's own row has caught up.

A client that has lost a mailbox must not change its attempts. But the server cannot check the
fences of several mailboxes in one write. So readers check instead: a part counts only while its
mailbox's fence names the client that wrote the shared row (docs/internals/adr/0048).
"""

from typing import Final

import msgspec
import structlog
from msgspec import Struct

from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.wire.api import Api, StreamMessage

WRITER: Final = "Crewlet-Writer"
"""The header of a fence that names its client, by a random token."""

MAX_PARTS: Final = 128
MAX_PART_BYTES: Final = 1024
"""Each write repeats all parts, so further or larger ones go to their mailboxes' own rows."""

log = structlog.get_logger(__name__)


class Row(Struct, frozen=True, array_like=True):
    """One record of a mailbox, encoded. This is the stored format of a part.

    `number` counts its writer's records, and so tells the newer of a part and an own row.
    """

    epoch: int
    number: int
    attempts: bytes
    settled: str

    @property
    def size(self) -> int:
        return len(self.attempts) + len(self.settled)


_parts: Final = msgspec.msgpack.Decoder(dict[str, Row])


def subject_of(writer: str) -> str:
    return names.keys_of(names.ATTEMPTS_BUCKET, f"shared.{writer}")


def fence_subject(topic: str) -> str:
    return names.keys_of(names.ATTEMPTS_BUCKET, f"claim.{topic}")


async def last_on(api: Api, subject: str) -> StreamMessage | None:
    return await api.message(names.ATTEMPTS, {"last_by_subj": subject})


def parts_of(shared: StreamMessage | None) -> dict[str, Row]:
    """Return the parts of a shared row, by topic. An unreadable row counts as none."""
    try:
        return {} if shared is None else _parts.decode(shared.body)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        log.warning("attempts_unreadable", mailbox=shared and shared.subject, error=str(error))
        return {}


async def delete_unused(api: Api) -> None:
    """Delete the shared rows of which no part counts any more, as those of ended clients."""
    info = await api.call(f"STREAM.INFO.{names.ATTEMPTS}", {"subjects_filter": subject_of("*")})
    for subject in info["state"].get("subjects") or ():
        if (shared := await last_on(api, subject)) and not await _is_used(api, shared):
            # Only up to this write: a client that still runs may have added a part since.
            request = {"filter": subject, "seq": shared.sequence + 1}
            await api.call(f"STREAM.PURGE.{names.ATTEMPTS}", request)


async def _is_used(api: Api, shared: StreamMessage) -> bool:
    for topic in parts_of(shared):
        fence = await last_on(api, fence_subject(topic))
        if fence is not None and subject_of(fence.headers.get(WRITER, "")) == shared.subject:
            return True
    return False
