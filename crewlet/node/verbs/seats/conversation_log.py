"""The verb `seat.log`: lists a seat's conversation logs, or reads one, on any node."""

from collections.abc import Sequence
from typing import Annotated, Final

from msgspec import Meta, Struct, structs

from actors.admin import Caller, Refused
from crewlet.agents.conversation.transcripts.listing import logs_page, turns_page
from crewlet.agents.conversation.transcripts.service import logs_of
from crewlet.framework.operation import (
    MAX_LISTED_SEATS,
    MAX_QUOTED_CHARS,
    Rows,
    Verbs,
)
from crewlet.node.parts import NodeParts
from crewlet.node.verbs.lookups import agent_seat, removed_record


class ReadLog(Struct, frozen=True, forbid_unknown_fields=True):
    """Without `conversation`, the logs are listed. `limit` counts logs, or the turns of one.

    If there are older ones, the last row has a `cursor` for them."""

    handle: str
    conversation: str = ""
    limit: Annotated[int, Meta(ge=1, le=1000)] = 100
    cursor: Annotated[str, Meta(pattern=r"^(r?[0-9]{1,12})?\Z")] = ""


VERBS: Final = Verbs[NodeParts]()


# A log holds what another seat's tools have read, so a turn's process must not get it.
@VERBS.add("seat.log", ReadLog, people_only=True, counts_as="harmless")
async def read(node: NodeParts, args: ReadLog, caller: Caller) -> Rows:
    if await removed_record(node, args.handle) is None:  # a removed seat's logs can still be read
        agent_seat(node, args.handle)  # raises Refused for any other handle than an agent's
    rows, cursor = await (_lines if args.conversation else _logs)(node, args)
    for row in rows[:-1] if cursor else rows:
        yield row
    if cursor and rows:
        yield structs.asdict(rows[-1]) | {"cursor": cursor}


async def _logs(node: NodeParts, args: ReadLog) -> tuple[Sequence[Struct], str]:
    """Return a page of the seat's logs, and the cursor for older ones or ''."""
    return await logs_page(logs_of(node.agents), args.handle, args.limit, args.cursor)


async def _lines(node: NodeParts, args: ReadLog) -> tuple[Sequence[Struct], str]:
    """Return a page of one conversation's log, and the cursor for older turns or ''."""
    from crewlet.agents.conversation.memory.log_lines import lines_of

    logs = logs_of(node.agents)
    handle = args.handle
    before = int(args.cursor.lstrip("r") or 0)
    rows, older = await turns_page(logs, handle, args.conversation, args.limit, before)
    if not rows and not before:
        known = ", ".join(
            row.conversation for row in (await logs_page(logs, handle, MAX_LISTED_SEATS))[0]
        )
        missing = f"{handle} has no log of {args.conversation[:MAX_QUOTED_CHARS]!r}"
        raise Refused("unknown_conversation", f"{missing}; its logs: {known or 'none'}")
    return list(lines_of(rows)), str(older or "")
