"""Finds the paragraphs `remember: TEXT` that people addressed to a seat. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from msgspec import Struct, structs

from crewlet.agents.exposure import Words, words_in
from crewlet.company import Company, Seat
from crewlet.features.learning.lesson import one_line
from crewlet.inbound.quotes import own_words
from crewlet.sources.native import BY_MACHINE
from crewlet.turns.contract.turn import Turn, TurnEvent

MAX_LINES: Final = 10
"""Of one message."""

_MENTION: Final = r"<@[^>\s]{1,80}>|\[~[^\]\s]{1,160}\]|@[\w./-]{1,80}(?:\[bot\])?"
_ITEM: Final = r"(?:[-*+\u2022]|\d{1,3}[.)]) "
_SIGN_OFF: Final = r"(?:bye|thanks|thank you|cheers|(?:best |kind )?regards)[ .,!\r]*$"
_COLON: Final = r"[ \u00a0\u202f]?[:\uff1a]"
_REMEMBER: Final = (
    rf"(?:[*_]{{1,3}}remember(?:[*_]{{1,3}}{_COLON}|{_COLON}[*_]{{0,3}})|remember{_COLON})"
)
"""Also in bold or italics, with a French space, or with the colon of a Chinese keyboard."""

_NEXT_LINE: Final = rf"(?!{_REMEMBER}|{_MENTION}|{_SIGN_OFF})\S.*"
_LINE: Final = re.compile(
    rf"^ {{0,3}}(?P<to>(?:(?:{_MENTION})[ ,:]{{1,4}}){{0,10}}){_REMEMBER}"
    # A list belongs to the paragraph before it, also after an empty line.
    rf"(?P<text>.*(?:\n[ \t]*+{_NEXT_LINE}|\n[ \r]*\n[ \t]*{_ITEM}.*|(?!))*+)",
    re.IGNORECASE | re.MULTILINE,
)


class Teaching(Struct, frozen=True):
    text: str
    by: str
    event: str
    is_whole: bool = True
    """False if a part of it cannot be told from the text of others. Its author is then told."""


def may_teach(text: str) -> bool:
    return re.search(f"remember[*_]{{0,3}}{_COLON}", text.lower()) is not None


def teachings(turn: Turn, company: Company) -> Iterator[Teaching]:
    for event in turn.events:
        if not may_teach(event.body):
            continue
        own = words_in(event, company)
        if (words := own or _long_comment(event)) is None:
            continue
        for line in list(_LINE.finditer(words.text))[:MAX_LINES]:
            text = one_line(line["text"])
            if text and _is_for(turn.seat.handle, line["to"], event, company):
                # After a last colon came a code block or a quotation, which never count.
                yield Teaching(text, words.by, event.id, own is not None and text[-1] != ":")


def _long_comment(event: TurnEvent) -> Words | None:
    """A node of an earlier release gives a person's own words only for a short comment."""
    by_person = event.metadata.get("author_role") == "operator" and BY_MACHINE not in event.metadata
    is_comment = event.source == "tracker" and event.event_type.startswith("comment.")
    return Words(event.sender, own_words(event.body)) if by_person and is_comment else None


def without_teachings(text: str) -> str:
    """Return the text without those lines, and nothing if only mentions are left."""
    rest = _LINE.sub("", text).strip()
    return rest if re.sub(_MENTION, "", rest).strip() else ""


def _is_for(handle: str, mentions: str, event: TurnEvent, company: Company) -> bool:
    """A seat that only follows the conversation is not taught, nor by a line for a colleague."""
    names = set(re.findall(r"[\w-]+(?:\.[\w-]+)*", mentions.casefold()))
    if named := [seat.handle for seat in company.seats if names & _names(seat)]:
        return handle in named
    is_assignee = event.source == "tracker" and event.metadata.get("assignee") == handle
    return event.addressed or (is_assignee and not mentions)


def _names(seat: Seat) -> set[str]:
    accounts = (one.rpartition(":")[2] for one in structs.astuple(seat.contact))
    return {one.casefold().removesuffix("[bot]") for one in (seat.handle, *accounts) if one}
