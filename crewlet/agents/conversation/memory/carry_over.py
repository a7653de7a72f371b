"""Builds the row that starts a conversation's next turn, with what it remembers. No I/O.

Recent turns stay whole, with their tool calls and results. Older ones are reduced to what was said,
plus a list of their writing calls. Texts older than the retention are dropped.

All that a model keeps of earlier turns is in `Start.previous`. Every reader of the log builds the
same messages from it. That matters because a compaction's `Replaced.count` is an index into them.

These flags in a message's metadata matter here:

- `alone`: the message is kept, but the tool calls and results of its turn are not.
- `own`: it is a user message that reports what the seat itself said or did.
- `spoken`: people or colleagues have read its text.
- `cut`: its text was shortened. `gap` marks the notice that something is cut or left out.
"""

from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta
from typing import Final

from msgspec.structs import replace

from crewlet.agents.conversation.memory import refusals
from crewlet.agents.conversation.memory.dialogue import own_answer, remark, said_in
from crewlet.agents.conversation.memory.history import (
    Metadata,
    metadata_of,
    progress_in,
    user_message,
    with_fields,
)
from crewlet.agents.conversation.memory.kept import MAX_BYTES, fit_dialogue
from crewlet.agents.conversation.memory.log_state import (
    CACHED_FOR,
    EARLIER,
    KEPT_FOR,
    KEPT_TURNS,
    LEFT_OUT,
    REFUSED,
    SUMMARY_CHARS,
    WHOLE_CHARS,
    WHOLE_TURNS,
    LogState,
    dated,
    shortened,
    without_images,
    writes_text,
)
from crewlet.agents.conversation.memory.room import room_for
from crewlet.agents.conversation.rows import SYSTEM, Message, Replaced, Start, TurnSummary

NO_SUMMARY: Final = "The summary of earlier work has expired."
UNFINISHED: Final = "That turn did not finish. Go on with it only if a later message calls for it."


def next_start(
    state: LogState,
    now: datetime,
    retention: timedelta = KEPT_FOR,
    *,
    for_model: bool = True,
    affordable: int = MAX_BYTES,
) -> Start:
    """Return the row that starts the next turn. A log that no model reads keeps only summaries.

    `affordable` is how many bytes of earlier turns the seat's limits pay for. The row's messages
    have one of three forms:

    - All turns with their tool calls, while they follow each other closely. The start of the
      request then stays the same, so the provider's cache serves it.
    - What was said in the older turns, and the last turn with its tool calls.
    - Only what was said, if the last turn has no answer from a model, or was refused.
    """
    if (start := state.start) is None:
        return Start(at=now)
    since = min(now - retention, start.at)  # the last turn never counts as expired
    earlier = _summaries(state, start, now, since)
    notes = {key: text for key, text in state.notes.items() if key != REFUSED}
    row = Start(at=now, earlier=earlier, notes=notes, trusted=state.trusted)
    is_read_by_model = for_model or state.rounds or SYSTEM in notes
    if not is_read_by_model:
        return row
    older, last = _split_at_last_turn(state, start)
    # The last turn keeps its calls and results only if a model has answered it, without a refusal.
    keeps_last_calls = state.answer is not None and state.rounds > 0 and not state.refused
    if (
        keeps_last_calls
        and _keeps_earlier_calls(state, start, now)
        and _is_reusable_unchanged(older, since)
    ):
        return replace(row, previous=(*older, *last), whole=len(earlier))
    dialogue = said_in(_without_renewed(older))
    last = _without_renewed(last)
    if not keeps_last_calls:
        dialogue = refusals.without_suspects([*dialogue, *said_in_turn(state)], earlier)
        last = []
    # The writes of turns that have lost their tool calls are listed, so that none is repeated.
    without_calls = earlier[:-1] if keeps_last_calls else earlier
    kept = fit_dialogue(dialogue, room_for(affordable, earlier), since)
    writes = _writes([one for one in without_calls if one.at >= since], kept)
    return replace(row, previous=(*kept, *writes, *last), whole=len(earlier))


def expiry(state: LogState, now: datetime, retention: timedelta) -> Replaced | None:
    """Return the row that drops the messages which expired while a turn waited, or None."""
    if (start := state.start) is None or state.end is not None or not state.event_ids:
        return None
    since = min(now - retention, start.at)
    dates = (metadata_of(one).said_at for one in state.messages)
    expired_counts = [count for count, at in enumerate(dates, 1) if at and at < since]
    if not expired_counts:
        return None
    old = state.messages[: max(state.turn_index, *expired_counts)]
    kept = fit_dialogue(said_in(old), MAX_BYTES, since)
    of_this_turn = old[state.turn_index :]
    # The summary of a compaction expires with the oldest text that it may repeat. The turn still
    # needs its progress and its list of writes, so a notice with those replaces it.
    if any(metadata_of(one).kind == "summary" for one in of_this_turn):
        meta = Metadata(kind="summary", progress=progress_in(of_this_turn), said_at=start.at)
        kept.insert(0, user_message(f"{NO_SUMMARY}\n{writes_text(state.writes.values())}", meta))
    return Replaced(count=len(old), messages=tuple(kept))


def said_in_turn(state: LogState, *, is_running: bool = False) -> list[Message]:
    """What was said in the log's latest turn, and how it ended."""
    if (start := state.start) is None:
        return []
    _, last = _split_at_last_turn(state, start)
    # Texts that were only read again, such as an item's description, are not blamed for a refusal,
    # unless several refusals have followed each other.
    if not refusals.may_be_old_text(state.earlier):
        last = _without_renewed(last)
    last = _without_renewed(refusals.without_refused(last, state.refused))
    if last and state.answer is None:
        last += [] if is_running else [remark(UNFINISHED)]
    elif last and not state.rounds:  # a program or a user's code has given the answer
        last.append(own_answer(state.answer or ""))
    return said_in(dated(last, start.at))


def whole_since(start: Start) -> datetime:
    """The start of the first turn that still has its calls and results."""
    metas = (metadata_of(one) for one in start.previous if one["role"] == "user")
    first = next((meta for meta in metas if not meta.alone), None)
    if first is None:
        return start.earlier[-1].at if start.previous else start.at
    return first.said_at or start.earlier[-start.whole].at


def _split_at_last_turn(state: LogState, start: Start) -> tuple[list[Message], list[Message]]:
    """Split the messages into those of earlier turns and those of the last turn.

    Their position is not enough to tell, because a compaction mixes the two.
    """
    older: list[Message] = []
    last: list[Message] = []
    for index, message in enumerate([*state.messages, *state.closing_messages()]):
        meta = metadata_of(message)
        if index < state.turn_index or meta.is_carried_over or meta.gap:
            older.append(message)
        elif message.get("tool_calls") and state.answer and message.get("content") == state.answer:
            last.append(with_fields(message, spoken=True))
        else:
            last.append(without_images(message))
    return dated(older, start.at), dated(last, start.at)


def _without_renewed(messages: Iterable[Message]) -> list[Message]:
    """Leave out the messages that the node writes anew for each turn."""
    return [one for one in messages if not metadata_of(one).renewed]


def _keeps_earlier_calls(state: LogState, start: Start, now: datetime) -> bool:
    """Whether the earlier turns keep their tool calls and results, for the provider's cache."""
    if not start.previous or state.compacted or now - start.at > CACHED_FOR:
        return False
    since = whole_since(start)
    turns = sum(one.at >= since for one in start.earlier)
    whole = [one for one in start.previous if not metadata_of(one).alone]
    return turns < WHOLE_TURNS and len(str(whole)) <= WHOLE_CHARS


def _is_reusable_unchanged(messages: Sequence[Message], since: datetime) -> bool:
    """Whether no message has expired and, if one was shortened, a notice says so."""
    metas = list(map(metadata_of, messages))
    if any(meta.said_at and meta.said_at < since for meta in metas):
        return False
    return any(meta.gap for meta in metas) or not any(meta.cut for meta in metas)


def _summaries(
    state: LogState, start: Start, now: datetime, since: datetime
) -> tuple[TurnSummary, ...]:
    """Return the summaries of the recent turns, including a new one of the last turn.

    Expired and refused turns lose their texts, so that no later row keeps a copy.
    """
    recent = [one for one in state.earlier if now - one.at < KEPT_FOR]
    turns = [*recent, _summary(state, start)][-KEPT_TURNS:]
    refused_count = refusals.suspect_turns(turns) or int(state.refused in refusals.OF_CONTENT)
    return tuple(
        _without_texts(one, is_expired=one.at < since)
        if one.at < since or index >= len(turns) - refused_count
        else one
        for index, one in enumerate(turns)
    )


def _summary(state: LogState, start: Start) -> TurnSummary:
    return TurnSummary(
        at=start.at,
        turn_id=state.turn_id,
        event_ids=tuple(state.event_ids),
        received=shortened("\n\n".join(state.inputs), SUMMARY_CHARS),
        writes=tuple(
            replace(write, result=shortened(write.result, SUMMARY_CHARS))
            for write in state.writes.values()
        ),
        answer=None if state.answer is None else shortened(state.answer, SUMMARY_CHARS),
        refused=state.refused,
        sent_at=state.sent_at,
    )


def _without_texts(turn: TurnSummary, *, is_expired: bool) -> TurnSummary:
    """Remove a turn's texts from its summary.

    Its ids and digests stay, so that its writes are not repeated. Unless the turn has expired, its
    answer stays too, because that may not have been posted yet.
    """
    writes = [replace(write, arguments=LEFT_OUT) for write in turn.writes]
    if is_expired:
        writes = [replace(write, result="") for write in writes]
        turn = replace(turn, answer=turn.answer and "")
    return replace(turn, received="", writes=tuple(writes))


def _writes(turns: Sequence[TurnSummary], kept: Sequence[Message]) -> list[Message]:
    """List the writing calls of these turns, except those that `kept` has as successful calls."""
    mentioned = "\n".join(one["content"] for one in kept if metadata_of(one).own)
    parts = []
    for turn in turns:
        unmentioned = (
            write
            for write in turn.writes
            if write.status != "succeeded" or f"{write.tool} {write.arguments}" not in mentioned
        )
        if text := writes_text(unmentioned):
            parts.append(f"# Turn of {turn.at:%Y-%m-%d %H:%M} UTC\n{text}")
    if not parts:
        return []
    meta = Metadata(said_at=turns[0].at, own=True, alone=True, renewed=True)
    return [user_message("\n\n".join([EARLIER, *parts]), meta)]
