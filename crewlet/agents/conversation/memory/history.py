"""Builds a model's request from the logged messages, and defines their metadata.

Metadata, such as who wrote a message, is stored under a key of its own in the message and is never
sent. A user message without metadata may come from strangers, so the request presents it as data.
No I/O.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from itertools import groupby
from typing import Literal

import msgspec
from msgspec import Struct

from crewlet.agents.conversation.copies import untagged
from crewlet.agents.conversation.memory.log_state import calls_of, images_of
from crewlet.agents.conversation.rows import METADATA, MessageCode
from crewlet.agents.limits import Progress
from crewlet.agents.models.reply import Call, Json
from crewlet.agents.models.roles import HAS_RESULTS
from crewlet.agents.prompt import as_data


class Metadata(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What the node knows of a logged message. Each sort of message uses only a few fields:

    | Message                      | `kind`    | Its fields                                    |
    |------------------------------|-----------|-----------------------------------------------|
    | what woke the turn           |           | `trusted` or `words`, `insiders`              |
    | a description or thread      |           | `background`, `trusted` or `words`, `renewed` |
    | an operator's note           | `note`    |                                               |
    | the summary of a compaction  | `summary` | `progress`                                    |
    | what the loop tells a model  | `hint`    | `progress`                                    |
    | the time and other updates   | `hint`    | `topic`, `at`, `leads`                        |
    | a hint for later turns too   | `hint`    | `stays`, `insiders`, and one of `own`,        |
    |                              |           | `refused` or `background` with `renewed`      |
    | a notice of a gap            | `hint`    | `gap`, `room`                                 |
    | an assistant message         |           | `progress`, `spoken`, `insiders`              |
    | a tool's result              |           | `answer`, `failed`, `withheld`, `spoken`      |
    | a report of the seat's acts  |           | `own`, `insiders`, `renewed`                  |

    A message that outlasts its turn or a compaction may also get `said_at`, `alone` and `cut`.
    """

    kind: Literal["", "note", "hint", "summary"] = ""
    code: MessageCode = ""
    """Names a message that later decisions look for, whatever its wording."""
    progress: Progress | None = None
    answer: str | None = None
    """On a tool's result: the turn ends with it, and this is the turn's answer."""
    topic: str = ""
    """What the hint gives an update on, such as the time, as of `at`."""
    at: datetime | None = None
    failed: bool = False
    withheld: bool = False
    """A `CallCheck` has answered in the tool's place."""
    interrupted: bool = False
    """The call was interrupted, so its outcome is unknown."""
    masked: bool = False
    """The result has `***` in the place of a secret."""
    leads: bool = False
    """This hint is logged after an input, but sent to the model before that input."""
    trusted: bool = False
    """People or schedules wrote all of it, so it is not wrapped in data tags."""
    words: str = ""
    """What follows the data tags, such as a person's own words in the message."""
    said_at: datetime | None = None
    """The start of the message's turn, once that turn is over. A summary has that of its oldest
    part."""
    insiders: bool = False
    """Insiders sent it, or the message that it answers."""
    own: bool = False
    """A user message that reports what the seat said or did."""
    spoken: bool = False
    """People or colleagues have read the text of this assistant message, or of this tool call."""
    background: bool = False
    """It is a description or a thread that the node has fetched, and no new message."""
    renewed: bool = False
    """The node builds this message again for a later turn, so this copy is not kept."""
    stays: bool = False
    """A hint that later turns need too."""
    alone: bool = False
    """The message is kept, but the tool calls and results of its turn are not."""
    cut: bool = False
    """Its text was shortened."""
    gap: bool = False
    """The notice that something is cut or left out."""
    room: int = 0
    """On the notice of a gap: the size in bytes that the conversation has outgrown."""
    refused: str = ""
    """The text that the provider has refused, and that this hint replaces. It is never sent."""

    @property
    def is_carried_over(self) -> bool:
        """Whether an earlier turn or a compaction has left the message."""
        return self.said_at is not None

    @property
    def lists_writes(self) -> bool:
        """Whether the message is the node's list of the writing calls of earlier turns."""
        return self.own and self.renewed


def with_metadata(message: Json, meta: Metadata) -> Json:
    return {**message, METADATA: msgspec.to_builtins(meta)}


def with_fields(message: Json, like: Json | None = None, **fields: object) -> Json:
    """Return the message with the metadata of `like` and these fields added to its own.

    A field that is given with an empty value is removed.
    """
    meta = {
        **message.get(METADATA, {}),
        **(like or {}).get(METADATA, {}),
        **msgspec.to_builtins(fields),
    }
    stated = {name: value for name, value in meta.items() if value or name not in fields}
    return {**message, METADATA: stated}


def metadata_of(message: Json) -> Metadata:
    return msgspec.convert(message.get(METADATA, {}), Metadata)


def user_message(text: str, meta: Metadata) -> Json:
    return with_metadata({"role": "user", "content": text}, meta)


def hint(text: str, progress: Progress | None = None, code: MessageCode = "") -> Json:
    """Return a message in which the loop tells the model what to do next."""
    return user_message(text, Metadata(kind="hint", progress=progress, code=code))


def progress_in(messages: Sequence[Json]) -> Progress | None:
    """Return the latest progress that these messages record."""
    found = (metadata_of(message).progress for message in reversed(messages))
    return next((one for one in found if one is not None), None)


def request_messages(system: str, messages: Sequence[Json]) -> list[Json]:
    """Return what is sent to the model. Later messages only add to its end, so it can be cached.

    Some servers accept a user message only after an assistant message. So neighbouring user
    messages are joined, and an assistant message is put between a tool result and a new input. A
    hint is never joined to a tool result, because a stranger could then imitate it; see
    `roles.alternating`.

    Some servers also refuse an empty assistant message, so that is left out. It gets no stand-in
    text, because small models would copy that from then on.
    """
    sent: list[Json] = [{"role": "system", "content": system}]
    turn_answer = None  # set if one of the latest tool results has ended its turn
    for message in _with_input_last(_in_call_order(messages)):
        meta = metadata_of(message)
        before = sent[-1]
        if message["role"] != "user":
            turn_answer = meta.answer or (turn_answer if message["role"] == "tool" else None)
            if message["role"] == "tool" or text_of(message) or message.get("tool_calls"):
                sent.append(_as_sent(message))
            continue
        text = user_text(message)
        if before["role"] == "user":
            before["content"] += f"\n\n{text}"
            continue
        if before["role"] == "tool" and (meta.kind != "hint" or meta.leads):
            sent.append({"role": "assistant", "content": turn_answer or HAS_RESULTS})
        sent.append({"role": "user", "content": text})
    return sent


def user_text(message: Json) -> str:
    """A user message as it is sent: as data, unless the node or the company's people wrote it."""
    meta = metadata_of(message)
    text: str = untagged(message["content"]) if meta.kind or meta.own else message["content"]
    if meta.trusted or meta.kind in ("note", "hint"):
        return text
    return "\n\n".join(filter(None, [as_data(text), meta.words]))


def is_input(message: Json) -> bool:
    """Whether the message is an input from outside the loop, and no note, hint or summary."""
    return message["role"] == "user" and not metadata_of(message).kind


def _with_input_last(messages: Iterable[Json]) -> list[Json]:
    """Move each hint that `leads` in front of the input that it follows.

    A model answers what it has read last, but hints such as the time are logged after the task.
    """
    ordered: list[Json] = []
    for message in messages:
        if ordered and is_input(ordered[-1]) and metadata_of(message).leads:
            ordered.insert(-1, message)
        else:
            ordered.append(message)
    return ordered


def _as_sent(message: Json) -> Json:
    sent = {key: value for key, value in message.items() if key != METADATA}
    if sent["role"] == "tool":
        sent["content"] = untagged(sent["content"])
    return {**sent, "images": images} if (images := images_of(message)) else sent


def text_of(answer: Json) -> str:
    """The text of a model's message; empty if it is blank, or the model copied HAS_RESULTS."""
    text: str = answer.get("content") or ""
    return "" if text.strip() in ("", HAS_RESULTS) else text


def rounds_in(messages: Sequence[Json]) -> Iterator[list[tuple[Call, str]]]:
    """For each assistant message, yield its calls that have a result, each with that result."""
    calls: dict[str, Call] = {}
    for are_results, group in groupby(messages, lambda one: one["role"] == "tool"):
        if are_results:
            results = ((calls.get(one["tool_call_id"]), one["content"]) for one in group)
            yield [(call, text) for call, text in results if call is not None]
        else:
            calls = {call.id: call for message in group for call in calls_of(message)}


def _in_call_order(messages: Sequence[Json]) -> Iterator[Json]:
    """Results are logged as they arrive, but some servers match them to calls by position."""
    order: dict[str, int] = {}
    for are_results, group in groupby(messages, lambda one: one["role"] == "tool"):
        if are_results:
            yield from sorted(group, key=lambda one: order.get(one["tool_call_id"], 0))
            continue
        for message in group:
            order |= {call.id: n for n, call in enumerate(calls_of(message))}
            yield message
