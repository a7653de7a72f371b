"""Extracts what was said in a conversation, without the tool calls between. No I/O.

This is what later turns remember. Each message keeps its metadata, which says whether a stranger
may have written it. So a later turn presents it as data, and not as instructions, exactly if its
own turn did.
"""

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from crewlet.agents.conversation.memory.history import (
    Metadata,
    metadata_of,
    text_of,
    user_message,
    user_text,
    with_fields,
)
from crewlet.agents.conversation.memory.log_state import calls_of
from crewlet.agents.conversation.rows import Message
from crewlet.agents.models.reply import Call, decoded

QUESTIONS: Final = ("a2a_ask", "ask_person")

SILENT: Final = "You ended that turn without a text."
CUT: Final = " [a part is left out here] "

FRAME_BYTES: Final = 40
"""The bytes that a message takes in a request beside its text."""

_OPENING_TAG: Final = re.compile(r"<(data-[0-9a-f]{24})>")


def said_in(messages: Sequence[Message]) -> list[Message]:
    """Return what was said: inputs, notes, summaries, and the seat's questions, posts and answers.

    Each message of the seat inherits two things from the message before it: its time, and whether
    it counts as an insider's. The module `kept` uses the latter to choose which messages stay.
    """
    dialogue: list[Message] = []
    for one in _worth_remembering(messages):
        before = metadata_of(dialogue[-1]) if dialogue else Metadata()
        # `alone` marks a message that has been through this function, and has inherited both.
        if is_answer(one) and not metadata_of(one).alone:
            said_at = metadata_of(one).said_at or before.said_at
            one = with_fields(one, said_at=said_at, insiders=is_of_insiders(before))
        if dialogue and one["role"] == dialogue[-1]["role"] == "assistant":
            # Servers refuse two answers in a row, and the second often only adds to the first.
            texts = dict.fromkeys([dialogue.pop()["content"], one["content"]])
            one = {**one, "content": "\n\n".join(texts)}
        dialogue.append(with_fields(one, alone=True))
    return dialogue


def _worth_remembering(messages: Sequence[Message]) -> Iterator[Message]:
    """Yield the messages that are worth remembering, with the seat's visible calls as texts.

    The flags of the metadata that decide:

    - `stays`, `gap`: later turns need this hint too, or it says that something was left out.
    - `spoken`: people or colleagues have read this text or this call.
    - `answer`: this tool result has ended the turn, with that answer.
    - `alone`: the message is already kept without its turn's calls, so it needs no conversion.
    """
    calls: dict[str, Call] = {}
    for index, message in enumerate(messages):
        meta = metadata_of(message)
        if message["role"] == "user":
            if meta.kind != "hint" or meta.stays or meta.gap:
                yield message
        elif message["role"] == "assistant":
            calls = {call.id: call for call in calls_of(message)}
            following = [metadata_of(one).code for one in messages[index + 1 : index + 2]]
            is_readable = "unreadable_call" not in following
            if text_of(message) and (meta.spoken or not calls) and is_readable:
                yield message if meta.alone else _answer(text_of(message))
        elif meta.answer is not None:
            yield _answer(meta.answer) if meta.answer else remark(SILENT)
        elif (call := calls.get(message["tool_call_id"])) is not None:
            has_asked = call.name in QUESTIONS and not meta.failed
            if meta.spoken or has_asked:
                yield own_call(call, failed=meta.failed)


def _answer(text: str) -> Message:
    return {"role": "assistant", "content": text}


def remark(text: str) -> Message:
    """Return a hint about the message before it. It is kept for as long as that message."""
    return user_message(text, Metadata(kind="hint", stays=True, own=True))


def own_call(call: Call, *, failed: bool) -> Message:
    """Return a message that reminds the model of one of its earlier tool calls.

    It is shown as data, because the model may have copied a stranger's text into the arguments.
    """
    arguments = json.dumps(decoded(call.arguments) or {}, ensure_ascii=False)
    verb = "asked for this call, which did not report success:" if failed else "called"
    return user_message(f"You {verb} {call.name} {arguments}", Metadata(own=True))


def own_answer(text: str) -> Message:
    return user_message(f"Your answer: {text}", Metadata(own=True)) if text else remark(SILENT)


def as_inputs(dialogue: Iterable[Message]) -> list[Message]:
    """Turn answers into inputs in data tags, where they have no role of their own."""
    return [
        one if one["role"] == "user" else with_fields(own_answer(one["content"]), like=one)
        for one in dialogue
    ]


def as_text(messages: Sequence[Message]) -> str:
    """What was said in these messages, for a reader that takes one text."""
    return "\n\n".join(map(user_text, as_inputs(said_in(messages))))


def is_answer(message: Message) -> bool:
    """Whether the message is the seat's or the node's response to the one before it."""
    return message["role"] != "user" or metadata_of(message).own


def is_of_insiders(meta: Metadata) -> bool:
    """Whether the message counts as the company's own, when `kept` chooses what stays.

    That is all it decides. It makes no text an instruction, and grants no tool.
    """
    return meta.insiders or meta.trusted or bool(meta.words) or meta.kind in ("note", "summary")


def bytes_of(message: Message) -> int:
    """The size of a message's text in a request, with its data tags."""
    text = user_text(message) if message["role"] == "user" else message.get("content") or ""
    return FRAME_BYTES + len(text.encode(errors="replace"))


def cut_to(message: Message, max_bytes: float) -> Message:
    """Shorten a message to about `max_bytes` by leaving out its middle.

    If a person's words are repeated after the message, they get up to half of the room.
    """
    excess = bytes_of(message) - int(max_bytes)
    if excess <= 0:
        return message
    text = message["content"].encode(errors="replace")
    words = metadata_of(message).words.encode(errors="replace")
    room = len(text) + len(words) - excess
    for_words = min(len(words), room // 2)
    shorter = {**message, "content": _shortened(text, room - for_words)}
    return with_fields(shorter, words=_shortened(words, for_words) if words else "", cut=True)


def _shortened(data: bytes, max_bytes: int) -> str:
    """Shorten the text to about `max_bytes`: drop its middle, or its end if it has data tags."""
    text = data.decode()
    if len(data) <= max_bytes:
        return text
    half = max((max_bytes - len(CUT)) // 2, 1)
    start = data[:half].decode(errors="ignore")
    if not _OPENING_TAG.search(text):
        return f"{start}{CUT}{data[-half:].decode(errors='ignore')}"
    # The text has data in tags. Keeping its end could show that data without the opening tag, so
    # only the start is kept, and a tag that is open there is closed.
    unclosed = (tag for tag in _OPENING_TAG.findall(start) if f"\n</{tag}>" not in start)
    return start + CUT + next((f"\n</{tag}>" for tag in unclosed), "")
