"""Decides what a model keeps of all that was said in a conversation. No I/O.

A long conversation does not fit into each request. Up to a bound, all of it stays. Beyond that the
room is filled by four ranks, and a notice says that something is missing:

1. The latest messages and answers.
2. The first message.
3. The messages of insiders.
4. The answers to those.
"""

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Final

from crewlet.agents.conversation.memory.dialogue import (
    bytes_of,
    cut_to,
    is_of_insiders,
    is_reaction,
)
from crewlet.agents.conversation.memory.history import Metadata, metadata_of, user_message
from crewlet.agents.conversation.rows import Message

MAX_BYTES: Final = 64_000
"""The most bytes of earlier turns that a request has, whatever the seat can afford."""
SHORT_BYTES: Final = 1200
"""A long message first gets only this much, so that it cannot push out a short correction."""

LEAST_BYTES: Final = 400
"""No message is cut below this. It would be little more than the tags that mark it as data."""

CONVERSATION: Final = "conversation"
"""The name under which `read_more` serves all that is still stored."""

GAP: Final = f"""\
From here on, some earlier messages and answers are cut or left out. They may have changed the \
task. If you need them, call read_more(result="{CONVERSATION}", start=0) if you have it, or ask."""

ANSWERED: Final = """\
The messages above that lack an answer were answered in earlier turns. Do not do them again, \
unless a later message calls for it."""


def fit_dialogue(
    dialogue: Sequence[Message], room: int, since: datetime | None = None
) -> list[Message]:
    """Return what stays of `dialogue` in `room` bytes, with a notice at the first gap.

    Nothing from before `since` stays. The rest stays whole until it outgrows the room. From then on
    only the ranked messages stay, even in later turns in which all would fit again; the notice
    remembers that. Otherwise a stream of alerts would fill each request to the bound.
    """
    metas = list(map(metadata_of, dialogue))
    recent = {
        index: dialogue[index]
        for index, meta in enumerate(metas)
        if not meta.gap and not (since and meta.said_at and meta.said_at < since)
    }
    outgrown = next((meta.room for meta in metas if meta.room), 0)
    if sum(map(bytes_of, recent.values())) > room:
        outgrown = max(room, 1)
    chosen = _choose_by_rank(recent, room) if outgrown else recent
    return _with_notice(dialogue, chosen, gap_notice(outgrown))


def gap_notice(room: int = 0) -> Message:
    """Return the notice of a gap. `room` is the size that the conversation outgrew, or 0."""
    return user_message(GAP, Metadata(kind="hint", gap=True, room=room, alone=True))


def gap_in(messages: Iterable[Message]) -> Metadata | None:
    """The metadata of the notice, if these messages lack something that was said."""
    metas = (metadata_of(one) for one in messages if one["role"] == "user")
    return next((meta for meta in metas if meta.gap), None)


class _Room:
    """Takes messages by their index, while they fit."""

    def __init__(self, dialogue: Mapping[int, Message], free: int) -> None:
        self.taken: dict[int, Message] = {}
        self.free = free
        self._dialogue = dialogue

    def take(self, index: int, max_bytes: float | None = None, *, spare: float = 0) -> bool:
        """Take a message, or more of it, if `spare` bytes stay free. `max_bytes` cuts it."""
        message = self._dialogue[index]
        if max_bytes is not None:
            message = cut_to(message, max(max_bytes, LEAST_BYTES))
        more = bytes_of(message) - self.bytes_taken(index)
        if more <= 0:
            return True
        if more > self.free - spare:
            return False
        self.taken[index] = message
        self.free -= more
        return True

    def bytes_taken(self, index: int) -> int:
        return bytes_of(self.taken[index]) if index in self.taken else 0


def _choose_by_rank(dialogue: Mapping[int, Message], size: int) -> dict[int, Message]:
    """Return the messages that stay in `size` bytes, by their index in `dialogue`.

    The room is filled rank by rank. Each list has indexes into `dialogue`, the newest first.
    `inputs` are messages to the seat, and `answers` are responses to them.
    """
    metas = {index: metadata_of(dialogue[index]) for index in reversed(list(dialogue))}
    inputs = [index for index in metas if not is_reaction(dialogue[index])]
    running = [index for index in inputs if not metas[index].is_carried_over]
    first = [index for index in inputs if not metas[index].kind][-1:]
    insiders = [
        index for index in inputs if is_of_insiders(metas[index]) or metas[index].background
    ]
    answers = [index for index in metas if is_reaction(dialogue[index]) and metas[index].insiders]

    room = _Room(dialogue, size)
    _take_running_turn(room, running, metas)
    _take_latest(room, metas)
    _take_first(room, first)
    _take_insiders(room, first, insiders, remarks=[one for one in answers if metas[one].stays])
    _take_answers(room, answers, inputs)
    _lengthen_cuts(room, [*running, *first, *insiders])
    return room.taken


def _take_running_turn(room: _Room, running: Sequence[int], metas: Mapping[int, Metadata]) -> None:
    """Take the running turn's own messages, before all ranks. Only a compaction passes any.

    The model must still know what it is working on. An operator's notes go first. A text that is
    too long is cut, and leaves a third of the room for the others.
    """
    for index in sorted(running, key=lambda index: metas[index].kind != "note"):
        if not metas[index].background and not room.take(index):
            room.take(index, room.free * 2 / 3)


def _take_latest(room: _Room, newest_first: Iterable[int]) -> None:
    """Rank 1, in up to a third of the room: the next message most likely refers to these."""
    spare = room.free * 2 / 3
    for index in newest_first:
        if not (room.take(index, spare=spare) or room.take(index, SHORT_BYTES, spare=spare)):
            break


def _take_first(room: _Room, first: Sequence[int]) -> None:
    """Rank 2: the first message, which usually is the task, in up to half of the free room."""
    for index in first:
        room.take(index, room.free / 2)


def _take_insiders(
    room: _Room, first: Sequence[int], insiders: Sequence[int], remarks: Sequence[int]
) -> None:
    """Rank 3: the messages of insiders. Each gets SHORT_BYTES before any gets more.

    That is because any of them may be a correction. `remarks` are taken with them, since a remark
    such as "that turn did not finish" changes what its message means.
    """
    for index in sorted([*insiders, *remarks], reverse=True):
        room.take(index, SHORT_BYTES)
    for index in (*first, *insiders):
        room.take(index)


def _take_answers(room: _Room, answers: Sequence[int], heard: Sequence[int]) -> None:
    """Rank 4: answers to kept messages. They come last, as the model can write them anew."""
    for index in answers:
        if _cause_of(index, heard) in room.taken:
            room.take(index)


def _lengthen_cuts(room: _Room, wanted: Iterable[int]) -> None:
    """What is left of the room goes to the messages that did not fit whole."""
    for index in wanted:
        if index in room.taken:
            room.take(index, room.bytes_taken(index) + room.free)


def _cause_of(index: int, heard: Sequence[int]) -> int | None:
    """Return the index of the input that the answer at `index` responds to, or None."""
    return next((earlier for earlier in heard if earlier < index), None)


def _with_notice(
    dialogue: Sequence[Message], chosen: Mapping[int, Message], notice: Message
) -> list[Message]:
    """Return the chosen messages in order, with the notice where the first one is cut or missing.

    If an input is left out, its answers are too, because servers refuse an answer without one.
    """
    kept: list[Message] = []
    gaps: list[int] = []
    has_cause = False  # whether the latest input was kept
    for index, message in enumerate(dialogue):
        meta = metadata_of(message)
        form = chosen.get(index)  # the message as it is kept, perhaps cut; None if it is left out
        if not is_reaction(message):
            has_cause = has_cause if meta.gap else form is not None
        elif not has_cause or kept[-1]["role"] == message["role"] == "assistant":
            form = None
        if form is not message or meta.cut:
            gaps.append(len(kept))
        if form is not None:
            kept.append(form)
    if not gaps:
        return kept
    if end := _end_of_unanswered(dialogue, kept):
        meta = Metadata(kind="hint", code="were_answered", gap=True, alone=True)
        kept.insert(max(end, gaps[0]), user_message(ANSWERED, meta))
    kept.insert(gaps[0], notice)
    return kept


def _end_of_unanswered(dialogue: Sequence[Message], kept: Sequence[Message]) -> int:
    """Return the index in `kept` after the last insider's message that lost its answers, or 0.

    Such a message looks like an open task, so the notice ANSWERED goes there. A message and its
    answers are matched by `said_at`, which all messages of one turn share.
    """
    lost = {metadata_of(one).said_at for one in dialogue if is_reaction(one)}
    for index, message in enumerate(dialogue):
        # The messages before such a notice lost their answers in an earlier turn.
        if metadata_of(message).code == "were_answered":
            lost |= {metadata_of(one).said_at for one in dialogue[:index]}
    lost -= {None, *(metadata_of(one).said_at for one in kept if is_reaction(one))}
    for end in range(len(kept), 0, -1):
        meta = metadata_of(kept[end - 1])
        if meta.said_at in lost and is_of_insiders(meta) and not (meta.kind or meta.background):
            return end
    return 0
