"""Merges the waiting messages of one conversation into one input, so that they share one turn.

The turn gets their texts joined, as its `digest`. Texts are never truncated, because the handler
would answer half a conversation. The digest omits only repeated and superseded text.
"""

import re
from collections.abc import Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from crewlet.events import Event, Trace
from crewlet.turns.messages.constituent import (
    Constituent,
    author_of,
    constituent_of,
    format_time,
    lenient_constituent_of,
)
from crewlet.turns.messages.outsiders import labelled

NOTHING_NEW: Final = "(no new content)"
SAID_AGAIN: Final = "(no new content: the same is said again below)"
SUPERSEDED: Final = "(superseded)"
TO_YOU: Final = "to you"

_ANONYMOUS: Final = frozenset({"", "unknown"})
"""Sender values that do not identify a person."""

_LINE: Final = re.compile(r"(\r\n|\n|\r)(?=[^\r\n])")


class Delegation(Struct, frozen=True, kw_only=True):
    """The position of the work in a chain of seats that wake each other."""

    depth: int = 0
    chain: tuple[str, ...] = ()
    parent_turn_id: str = ""


class Trigger(Struct, frozen=True, kw_only=True):
    """The input of a turn. `digest` is empty for a single event, which is passed on unchanged."""

    constituents: tuple[Constituent, ...]
    digest: str
    recon: bool
    addressed: bool
    delegation: Delegation
    trace: Trace


def coalesce(events: Sequence[Event]) -> Trigger:
    """Merge one or more ordered events into a trigger.

    Raises CorruptEvent if there are several and one does not match its type.
    """
    if len(events) == 1:
        return _trigger(events, (lenient_constituent_of(events[0]),), "")
    constituents = tuple(constituent_of(event) for event in events)
    return _trigger(events, constituents, digest(constituents))


def _trigger(events: Sequence[Event], constituents: tuple[Constituent, ...], text: str) -> Trigger:
    """Combine flags with `any` and take the greatest delegation depth.

    A merge with a shallow event must not let a delegation chain run forever. A span has one parent,
    so the trace is that of the first event.
    """
    deepest = max(events, key=lambda event: event.delegation_depth)
    return Trigger(
        constituents=constituents,
        digest=text,
        recon=any(one.recon for one in constituents),
        addressed=any(one.addressed for one in constituents),
        delegation=Delegation(
            depth=deepest.delegation_depth,
            chain=deepest.delegation_chain,
            parent_turn_id=deepest.parent_turn_id,
        ),
        trace=events[0].trace,
    )


def digest(constituents: Sequence[Constituent]) -> str:
    """Render several messages: the earlier ones as a list, then a rule, then the last in full."""
    titled = _without_common_title(constituents)
    *earlier, last = titled
    bullets = [_bullet(one, titled[at + 1 :]) for at, one in enumerate(earlier)]
    blocks = (
        f"## {len(constituents)} messages in one conversation{_conversation_title(constituents)}",
        f"These {len(constituents)} messages waited together and are one piece of work. Read "
        "all of them before you do anything, and reply at most once. The earlier ones come first, "
        "in the order of time; the latest stands below the line, in full. "
        + _for_whom(constituents),
        "\n".join(bullets).rstrip("\n"),
        "---",
        _head(last),
        last.body,
    )
    return "\n\n".join(blocks)


def _without_common_title(constituents: Sequence[Constituent]) -> Sequence[Constituent]:
    """Clear the subjects if they are all the same, because the digest's heading shows that."""
    titles = {_line(one.subject) for one in constituents} - {""}
    return constituents if len(titles) > 1 else [replace(one, subject="") for one in constituents]


def _conversation_title(constituents: Sequence[Constituent]) -> str:
    """The title of the conversation, from the latest message that has one (many comments do not).

    Falls back to the conversation identity, so that the reader knows what to look up.
    """
    identity = constituents[-1].metadata.get("conversation_identity")
    named = (*(one.subject for one in reversed(constituents)), identity)
    name = next(filter(None, map(_line, named)), "")
    return f": {name}" if name else ""


def _for_whom(constituents: Sequence[Constituent]) -> str:
    """A sentence that says which of the messages are addressed to this seat."""
    addressed = sum(one.addressed for one in constituents)
    if addressed == len(constituents):
        return "All of them are addressed to you."
    if not addressed:
        return "None of them is addressed to you."
    return f"Addressed to you is what is marked `{TO_YOU}`."


def _bullet(one: Constituent, later: Sequence[Constituent]) -> str:
    """Render an earlier message as a bullet, indented so that no line of its text escapes it."""
    head = f"- {_head(one)}"
    if one.lead:  # a short form of the text, for when a later message has replaced it
        return f"{head} {SUPERSEDED}: {_line(one.lead)}"
    if not one.salient.strip():
        return f"{head} {NOTHING_NEW}"
    if _is_repeated(one, later):
        return f"{head} {SAID_AGAIN}"
    text = _LINE.sub(r"\1  ", one.salient.strip("\r\n"))
    return f"{head}\n\n  {text}\n"


def _is_repeated(one: Constituent, later: Sequence[Constituent]) -> bool:
    """Whether the digest shows the same title and text from the same sender further down.

    The same text from two senders is kept twice. A superseded text counts only if it is the last
    message, because only then is it shown.
    """
    if one.sender in _ANONYMOUS:
        return False
    text = one.salient.strip()
    return any(
        (other.sender, other.subject, other.salient.strip()) == (one.sender, one.subject, text)
        for at, other in enumerate(later, 1)
        if not other.lead or at == len(later)
    )


def _head(one: Constituent) -> str:
    """One line with sender, time, event type, title and addressee, even if one has line breaks."""
    sender = labelled(_sender(one), one.type, one.metadata)
    line = f"**{sender}** · {format_time(one)} · {_line(one.event_type)}"
    if title := _line(one.subject):
        line += f' · "{title}"'
    return f"{line} · {TO_YOU}" if one.addressed else line


def _sender(one: Constituent) -> str:
    """The sender's display name and the name that tools accept."""
    sender = _line(author_of(one.source, one.sender, one.metadata))
    name = _line(one.metadata.get("sender_name"))
    if one.sender in _ANONYMOUS:
        return name or "somebody"
    return f"{name} ({sender})" if name and name.lstrip("@") != sender else sender


def _line(text: object) -> str:
    return " ".join(text.split()) if isinstance(text, str) else ""
