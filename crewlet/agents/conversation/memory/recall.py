"""Reads what was said in the stored turns of a conversation, for the tool `read_more`."""

from contextlib import aclosing
from typing import Final

from crewlet.agents.conversation.log_store import Numbered
from crewlet.agents.conversation.memory.carry_over import said_in_turn
from crewlet.agents.conversation.memory.dialogue import as_text
from crewlet.agents.conversation.memory.log_state import LogState
from crewlet.agents.conversation.memory.refusals import OF_CONTENT
from crewlet.agents.conversation.rows import Message, Replaced, Start
from crewlet.agents.conversation.transcripts.listing import turns_back
from crewlet.agents.conversation.transcripts.service import Transcripts

MAX_TURNS: Final = 1000
MAX_CHARS: Final = 4_000_000

ALL: Final = "The stored turns of this conversation, without any that it took over, oldest first:"
LATEST: Final = "Earlier turns are left out. The latest ones, oldest first:"


async def stored_text(logs: Transcripts, handle: str, conversation: str) -> str:
    """Return what was said in the conversation's turns as one text. Raises StoreUnavailable."""
    texts: list[str] = []
    heading = ALL
    async with aclosing(turns_back(logs, handle, conversation)) as turns:
        async for turn in turns:
            if len(texts) == MAX_TURNS or sum(map(len, texts)) > MAX_CHARS:
                heading = LATEST
                break
            texts.append(as_text(_dialogue_of(turn.decoded(), is_running=not texts)))
    return "\n\n".join([heading, *reversed(texts)])


def _dialogue_of(rows: Numbered, *, is_running: bool) -> list[Message]:
    """Return what was said in one turn's rows, without earlier turns and compactions."""
    state = LogState()
    for position, row in rows:
        if not isinstance(row, Replaced):
            state.apply(position, Start(at=row.at) if isinstance(row, Start) else row)
    if state.refused not in OF_CONTENT:
        # The refusal was not about the content, and `read_more` returns only short pages. So none
        # of the turn needs to be left out.
        state.refused = ""
    return said_in_turn(state, is_running=is_running)
