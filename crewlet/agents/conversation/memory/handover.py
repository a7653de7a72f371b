"""Starts the log of a pull request with that of the issue for which its branch was made.

The seat then still knows its earlier work when a review arrives. But anyone who can comment on the
pull request can have the seat repeat that log. So it is handed over only between threads of one
repository. A conversation with other readers, such as a chat or an item of the tracker, hands over
only its checkout.
"""

import re
from datetime import datetime
from typing import Final

from msgspec import structs

from crewlet.agents.conversation.copies import PROGRAM_COPIES
from crewlet.agents.conversation.memory.carry_over import next_start
from crewlet.agents.conversation.memory.kept import MAX_BYTES
from crewlet.agents.conversation.memory.log_state import LogState
from crewlet.agents.conversation.rows import Start
from crewlet.agents.conversation.transcripts.listing import conversations_by_digest
from crewlet.agents.conversation.transcripts.service import Transcripts
from crewlet.agents.workspaces.pull_requests import is_branch_of
from crewlet.agents.workspaces.service import branches_of
from crewlet.sources.native import TRACKER
from crewlet.turns.context import node_context
from crewlet.turns.contract.turn import Turn, state_of

PROGRAM_SESSION: Final = "program_session"
"""The key of the note with an agent program's session."""

PROGRAM_HAS_READ: Final = "program_has_read"
"""The key of the note on what a `CallCheck` has shown to that session.

The note is cleared when the session may no longer have that text.
"""

_IN_REPOSITORY: Final = re.compile(r"((?:github|gitea):.+)#[0-9]+")
"""Matches an issue or a pull request, and captures its repository.

GitLab is left out, because an issue there may be confidential.
"""


async def first_row(
    logs: Transcripts, turn: Turn, conversation: str, now: datetime, affordable: int = MAX_BYTES
) -> Start:
    """Return the row that starts a conversation's new log. Raises StoreUnavailable."""
    maker = await maker_of_branch(logs, turn, conversation)
    if not _have_same_readers(maker, conversation):
        return Start(at=now)
    if (context := node_context(turn)) is not None:
        logs.lend(turn.seat.handle, maker, conversation, context)
    state = await read_state(logs, turn.seat.handle, maker)
    start = next_start(state, now, logs.retention, affordable=affordable)
    handed_over = (PROGRAM_SESSION, PROGRAM_COPIES)
    notes = {key: text for key, text in start.notes.items() if key in handed_over}
    return structs.replace(start, notes=notes)


async def maker_of_branch(logs: Transcripts, turn: Turn, conversation: str) -> str:
    """Return the other conversation that has made the turn's branch, or ''."""
    handle = turn.seat.handle
    workspace = state_of(turn).workspace
    branch = "" if workspace is None else workspace.branch
    if not is_branch_of(handle, branch) or branch in branches_of(handle, conversation):
        return ""
    # A branch's name ends with the start of its conversation's digest, or with its item's key.
    item = f"{TRACKER}:{branch.rpartition('/')[2].upper()}"
    names = await conversations_by_digest(logs, handle, branch.rpartition("-")[2]) or [item]
    return next((name for name in names if branch in branches_of(handle, name)), "")


async def read_state(logs: Transcripts, handle: str, conversation: str) -> LogState:
    state = LogState()
    for position, row in await (await logs.reader(handle, conversation)).read():
        state.apply(position, row)
    return state


def _have_same_readers(one: str, other: str) -> bool:
    """Whether both conversations are threads of one repository."""
    first, second = map(_IN_REPOSITORY.fullmatch, (one, other))
    return first is not None and second is not None and first[1] == second[1]
