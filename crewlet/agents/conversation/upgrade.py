"""Migration: keeps the logs of the turns that releases up to 0.9.1 left open from expiring."""

from datetime import datetime
from functools import partial
from typing import Final

import msgspec
import structlog
from msgspec import structs

from crewlet.agents.conversation.origins import ORIGINS, Origin
from crewlet.agents.conversation.rows import Start
from crewlet.agents.conversation.transcripts.interrupted import Copies, ids_in
from crewlet.agents.conversation.transcripts.segments import PARTS, Segments
from crewlet.broker.coordination.archive import OPEN_TURNS, TRANSCRIPTS, Archive
from crewlet.broker.coordination.plain_archive import archive_of
from crewlet.broker.coordination.store import CONVERSATIONS
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.upgrade import Step, Upgrade

AT_ONCE: Final = 16

log = structlog.get_logger(__name__)


async def _keep_open_turns(upgrade: Upgrade) -> None:
    """Move the origins, rewrite the rows of open turns, and copy the unfinished turns."""
    store = archive_of(upgrade.store)
    origins = [key for key in await store.names(CONVERSATIONS, "") if ".origin." in key]
    await upgrade.each(origins, partial(_move_origin, store, upgrade.clock.now()), at_once=AT_ONCE)
    rows = await store.list(OPEN_TURNS)
    in_order = sorted(rows, key=lambda row: row.revision)  # packing erases up to a log's last row
    await upgrade.each(in_order, lambda row: store.put(OPEN_TURNS, row.key, row.value))
    logs = [key for key in await store.names(TRANSCRIPTS, "") if not key.endswith(f".{PARTS}")]
    await upgrade.each(logs, partial(_copy_unfinished, store), at_once=AT_ONCE)


async def _move_origin(store: Archive, now: datetime, key: str) -> None:
    if (entry := await store.get(CONVERSATIONS, key)) is None:
        return
    try:
        origin = structs.replace(msgspec.json.decode(entry.value, type=Origin), at=now)
    except msgspec.MsgspecError as error:
        log.warning("origin_unreadable", key=key, error=str(error))
        return
    await ORIGINS.put(store, key.replace(".origin.", ".", 1), origin, check=False)
    await store.erase(CONVERSATIONS, key, entry.revision)


async def _copy_unfinished(store: Archive, key: str) -> None:
    """Copy a log's unfinished turns, so that they do not expire with their segments.

    It goes back from the last turn, for as long as a turn's first row lists an earlier turn that
    has no answer.
    """
    segments = Segments(store, key)
    later: set[str] = set()
    try:
        async for segment in segments.back_from(await segments.last()):
            if (turn := await segments.rows_of(segment)) is None:
                return
            if not turn.ended and later.isdisjoint(ids_in(turn)):
                await Copies(store, key).follow(turn)
            later |= ids_in(turn)
            starts = [row for _, row in turn.decoded() if isinstance(row, Start)]
            if all(one.answer is not None for start in starts for one in start.earlier):
                return
    except UnreadableRow as error:
        log.warning("conversation_log_unreadable", key=key, error=str(error))


KEEP_OPEN_TURNS: Final = Step("open turns", _keep_open_turns)
