"""Reads what a finished turn did from its conversation log."""

from collections.abc import Iterator
from contextlib import aclosing
from typing import Final

from crewlet.agents.conversation.log_store import Numbered
from crewlet.agents.conversation.origins import origin_of
from crewlet.agents.conversation.rows import Events, Start
from crewlet.agents.conversation.transcripts.listing import turns_back
from crewlet.agents.conversation.transcripts.service import Transcripts
from crewlet.agents.conversation.turn_entries import entries_of
from crewlet.agents.prompt import has_data
from crewlet.agents.trust.exposure import words_in
from crewlet.agents.trust.insiders import RUN_EVENTS
from crewlet.events.bodies import TurnCompleted
from crewlet.features.knowledge.learning.signals import Record, calls_in
from crewlet.features.knowledge.learning.teaching import without_teachings
from crewlet.framework.feature import Host
from crewlet.turns.contract.turn import Turn
from crewlet.turns.messages.outsiders import OUTSIDER

MAX_SEARCHED_TURNS: Final = 50
"""How many later turns of the conversation are skipped at most, to find this one in the log."""


async def record_of(host: Host, turn: Turn, completed: TurnCompleted) -> Record:
    """Return the turn's input, tool calls and corrections. Raises StoreUnavailable.

    If its handler keeps no log, the record has little more than the input.
    """
    rows = await _rows_of(host, turn)
    entries = entries_of(rows, turn.turn_id, [event.id for event in turn.events])
    inputs = [entry.text for entry in entries if entry.kind == "input"]
    notes = [entry.text for entry in entries if entry.kind == "note" and not has_data(entry.text)]
    events = [row for _, row in rows if isinstance(row, Events)]
    after_outsider = any(isinstance(row, Start) and OUTSIDER in row.notes for _, row in rows)
    return Record(
        input="\n".join(inputs) or turn.text,
        calls=calls_in(entries, completed.tools),
        corrections=[*_replies(host, turn, rows), *notes, *await _refusal_reasons(host, turn)],
        guard=completed.guard,
        insiders=bool(events) and all(row.insiders for row in events) and not after_outsider,
    )


async def _rows_of(host: Host, turn: Turn) -> Numbered:
    """Return the rows of the conversation's log that belong to this turn, or []."""
    logs = Transcripts(host.store, host.clock)
    conversation = (await origin_of(host.store, turn)).conversation
    searched = 0
    async with aclosing(turns_back(logs, turn.seat.handle, conversation)) as spans:
        async for span in spans:
            rows = span.decoded()
            if any(isinstance(row, Events) and row.turn_id == turn.turn_id for _, row in rows):
                return rows
            if (searched := searched + 1) > MAX_SEARCHED_TURNS:
                break
    return []


def _replies(host: Host, turn: Turn, rows: Numbered) -> Iterator[str]:
    """Yield what people wrote to this turn, if an earlier turn exists that it could correct."""
    if any(isinstance(row, Start) and row.earlier for _, row in rows):
        for event in turn.events:
            if (words := words_in(event, host.company())) is not None:
                yield without_teachings(words.text)


async def _refusal_reasons(host: Host, turn: Turn) -> list[str]:
    """Return the reasons for which people refused this turn's tool calls.

    They are read from the runs and not from the log, where a tool's result could imitate a refusal.
    """
    if not any(event.type in RUN_EVENTS for event in turn.events):
        return []
    runs = await host.runs.all(turn.seat.handle)
    requests = (run.request for run in runs if run.origin.turn_id == turn.turn_id)
    return [
        f"I refused your call of {one.tool}: {one.verdict.text}"
        for one in requests
        if one and one.tool and one.verdict and one.verdict.answer == "no" and one.verdict.text
    ]
