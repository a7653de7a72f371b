"""Decides what a model keeps of all that was said in a conversation. No I/O.

A dialogue consists of inputs to the seat and of the answers to them. While it fits into a limit of
bytes, all of it is kept. Beyond that, a notice says that something is missing, and messages are
selected in this order:

1. The latest inputs and answers.
2. The first input.
3. The inputs from insiders: the company's own people and seats.
4. The answers to those.
"""

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Final

from crewlet.agents.conversation.memory.dialogue import (
    bytes_of,
    cut_to,
    is_answer,
    is_of_insiders,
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
    dialogue: Sequence[Message], limit: int, since: datetime | None = None
) -> list[Message]:
    """Return what is kept of `dialogue` in `limit` bytes, with a notice at the first gap.

    Messages from before `since` are dropped. The rest is kept whole until it exceeds the limit.
    From then on messages are selected by rank, even in later turns in which all would fit again.
    Otherwise a stream of alerts would fill each request to the limit.
    """
    metas = list(map(metadata_of, dialogue))
    recent = {
        index: dialogue[index]
        for index, meta in enumerate(metas)
        if not meta.gap and not (since and meta.said_at and meta.said_at < since)
    }
    # An earlier turn's notice has the exceeded limit in its `room`. 0 means that none was exceeded.
    exceeded_limit = next((meta.room for meta in metas if meta.room), 0)
    if sum(map(bytes_of, recent.values())) > limit:
        exceeded_limit = max(limit, 1)
    chosen = _choose_by_rank(recent, limit) if exceeded_limit else recent
    return _with_notice(dialogue, chosen, gap_notice(exceeded_limit))


def gap_notice(exceeded_limit: int = 0) -> Message:
    """Return the notice of a gap. It stores the limit that the dialogue has exceeded, or 0."""
    return user_message(GAP, Metadata(kind="hint", gap=True, room=exceeded_limit, alone=True))


def gap_in(messages: Iterable[Message]) -> Metadata | None:
    """The metadata of the notice, if these messages lack something that was said."""
    metas = (metadata_of(one) for one in messages if one["role"] == "user")
    return next((meta for meta in metas if meta.gap), None)


class _Selection:
    """The messages that were taken so far, by their index, and the bytes that are still free."""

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


def _choose_by_rank(dialogue: Mapping[int, Message], limit: int) -> dict[int, Message]:
    """Return the messages that are kept in `limit` bytes, by their index in `dialogue`.

    Each list below has indexes into `dialogue`, the newest first.
    """
    metas = {index: metadata_of(dialogue[index]) for index in reversed(list(dialogue))}
    inputs = [index for index in metas if not is_answer(dialogue[index])]
    running = [index for index in inputs if not metas[index].is_carried_over]
    # The oldest input without a `kind`: one that is no note, hint or summary.
    first = [index for index in inputs if not metas[index].kind][-1:]
    # A description or a thread that the node has fetched (`background`) has the same rank.
    insiders = [
        index for index in inputs if is_of_insiders(metas[index]) or metas[index].background
    ]
    answers = [index for index in metas if is_answer(dialogue[index]) and metas[index].insiders]
    remarks = [index for index in answers if metas[index].stays]  # by the node, about an input

    selection = _Selection(dialogue, limit)
    _take_running_turn(selection, running, metas)
    _take_latest(selection, metas)
    _take_first(selection, first)
    _take_insiders(selection, first, insiders, remarks)
    _take_answers(selection, answers, inputs)
    _lengthen_cuts(selection, [*running, *first, *insiders])
    return selection.taken


def _take_running_turn(
    selection: _Selection, running: Sequence[int], metas: Mapping[int, Metadata]
) -> None:
    """Take the running turn's own inputs, before all ranks.

    The dialogue has such inputs only if it is shortened in the middle of a turn (a compaction). The
    model must then still know what it is working on. An operator's notes go first. A text that is
    too long is cut, and leaves a third of the free bytes for the others.
    """
    for index in sorted(running, key=lambda index: metas[index].kind != "note"):
        if not metas[index].background and not selection.take(index):
            selection.take(index, selection.free * 2 / 3)


def _take_latest(selection: _Selection, newest_first: Iterable[int]) -> None:
    """Rank 1, in up to a third of the free bytes: the next input most likely refers to these."""
    spare = selection.free * 2 / 3
    for index in newest_first:
        if not (
            selection.take(index, spare=spare) or selection.take(index, SHORT_BYTES, spare=spare)
        ):
            break


def _take_first(selection: _Selection, first: Sequence[int]) -> None:
    """Rank 2: the first input, which usually is the task, in up to half of the free bytes."""
    for index in first:
        selection.take(index, selection.free / 2)


def _take_insiders(
    selection: _Selection, first: Sequence[int], insiders: Sequence[int], remarks: Sequence[int]
) -> None:
    """Rank 3: the inputs from insiders. Each gets SHORT_BYTES before any gets more.

    That is because any of them may be a correction. `remarks` are taken with them, since a remark
    such as "that turn did not finish" changes what its input means.
    """
    for index in sorted([*insiders, *remarks], reverse=True):
        selection.take(index, SHORT_BYTES)
    for index in (*first, *insiders):
        selection.take(index)


def _take_answers(selection: _Selection, answers: Sequence[int], inputs: Sequence[int]) -> None:
    """Rank 4: answers to kept inputs. They come last, as the model can write them anew."""
    for index in answers:
        if _input_of(index, inputs) in selection.taken:
            selection.take(index)


def _lengthen_cuts(selection: _Selection, wanted: Iterable[int]) -> None:
    """Give the remaining bytes to the messages that did not fit whole."""
    for index in wanted:
        if index in selection.taken:
            selection.take(index, selection.bytes_taken(index) + selection.free)


def _input_of(index: int, inputs: Sequence[int]) -> int | None:
    """Return the index of the input that the answer at `index` responds to, or None."""
    return next((earlier for earlier in inputs if earlier < index), None)


def _with_notice(
    dialogue: Sequence[Message], chosen: Mapping[int, Message], notice: Message
) -> list[Message]:
    """Return the chosen messages in order, with the notice where the first one is cut or missing.

    If an input is left out, its answers are too, because servers refuse an answer without one.
    """
    kept: list[Message] = []
    gaps: list[int] = []
    is_input_kept = False  # the latest input so far; a notice of a gap does not count as one
    for index, message in enumerate(dialogue):
        meta = metadata_of(message)
        kept_form = chosen.get(index)  # perhaps cut; None if the message is left out
        if not is_answer(message):
            is_input_kept = is_input_kept if meta.gap else kept_form is not None
        elif not is_input_kept or kept[-1]["role"] == message["role"] == "assistant":
            kept_form = None  # servers also refuse two assistant messages in a row
        if kept_form is not message or meta.cut:
            gaps.append(len(kept))
        if kept_form is not None:
            kept.append(kept_form)
    if not gaps:
        return kept
    if end := _end_of_unanswered(dialogue, kept):
        meta = Metadata(kind="hint", code="were_answered", gap=True, alone=True)
        kept.insert(max(end, gaps[0]), user_message(ANSWERED, meta))
    kept.insert(gaps[0], notice)
    return kept


def _end_of_unanswered(dialogue: Sequence[Message], kept: Sequence[Message]) -> int:
    """Return the index in `kept` after the last insider's input that lost its answers, or 0.

    Such an input looks like an open task, so the notice ANSWERED goes there. An input and its
    answers are matched by `said_at`, which all messages of one turn share.
    """
    unanswered_turns = {metadata_of(one).said_at for one in dialogue if is_answer(one)}
    for index, message in enumerate(dialogue):
        # The messages before such a notice lost their answers in an earlier turn.
        if metadata_of(message).code == "were_answered":
            unanswered_turns |= {metadata_of(one).said_at for one in dialogue[:index]}
    unanswered_turns -= {None, *(metadata_of(one).said_at for one in kept if is_answer(one))}
    for end in range(len(kept), 0, -1):
        meta = metadata_of(kept[end - 1])
        if (
            meta.said_at in unanswered_turns
            and is_of_insiders(meta)
            and not (meta.kind or meta.background)
        ):
            return end
    return 0
