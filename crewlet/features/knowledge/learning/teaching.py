"""Finds the paragraphs `remember: TEXT` that people addressed to a seat. No I/O.

Such a paragraph becomes one of the seat's lessons, for example `@dev remember: we use tabs`.
"""

import re
from collections.abc import Iterator
from itertools import islice
from typing import Final

from msgspec import Struct, structs

from crewlet.agents.trust.exposure import OPENINGS, message_in
from crewlet.company import Company, Seat
from crewlet.features.knowledge.learning.lesson import MAX_TEXT, one_line
from crewlet.inbound.quotes import own_words
from crewlet.sources.native import BY_MACHINE
from crewlet.sources.quoting import TEACHES_NOTHING
from crewlet.turns.contract.turn import Turn, TurnEvent

MAX_LINES: Final = 10
"""The most `remember:` paragraphs that one message can teach."""

_MENTION: Final = r"<@[^>\s]{1,80}>|\[~[^\]\s]{1,160}\]|@[\w./-]{1,80}(?:\[bot\])?"
_ITEM: Final = r"(?:[-*+\u2022]|\d{1,3}[.)]) "
_SIGN_OFF: Final = r"(?:bye|thanks|thank you|cheers|(?:best |kind )?regards)[ .,!\r]*$"
_COLON: Final = r"[ \u00a0\u202f]?[:\uff1a]"
_REMEMBER: Final = (
    rf"(?:[*_]{{1,3}}remember(?:[*_]{{1,3}}{_COLON}|{_COLON}[*_]{{0,3}})|remember{_COLON})"
)
"""Matches `remember:`, also in bold or italics, with a French space or with a Chinese colon."""

_NEXT_LINE: Final = rf"(?!{_REMEMBER}|{_MENTION}|{_SIGN_OFF})\S.*"
"""A line that continues a paragraph: it starts no new one, and is no mention or sign-off."""

_LINE: Final = re.compile(
    rf"^ {{0,3}}(?P<to>(?:(?:{_MENTION})[ ,:]{{1,4}}){{0,10}}){_REMEMBER}"
    # A list belongs to the paragraph before it, also after an empty line.
    rf"(?P<text>.*(?:\n[ \t]*+{_NEXT_LINE}|\n[ \r]*\n[ \t]*{_ITEM}.*)*+)",
    re.IGNORECASE | re.MULTILINE,
)
"""A whole `remember:` paragraph. `to` has the mentions before it, and `text` what follows."""

_BLOCK: Final = re.compile(
    r"\s*+(?:```|~~~|>|bq\. |\{(?:code|noformat|quote)|<(?:pre|blockquote))|\s*\n(?: {4}|\t)"
)
"""The start of a code block or a quotation, in Markdown, Jira's markup or HTML."""

WITHOUT_BLOCK: Final = "is kept without the code block or quotation below it"


class Paragraph(Struct, frozen=True):
    """One `remember:` paragraph of a message.

    - `to` has the mentions before `remember:`, such as `@dev`, and `text` is what follows it.
    - `fault` says why the paragraph cannot be a lesson, and is empty if it can.
    - `loses_block` is true if a code block or a quotation follows, which the lesson does not keep.
    """

    to: str
    text: str
    fault: str
    loses_block: bool


class Teaching(Struct, frozen=True):
    """A paragraph that is meant for the seat. `by` is its author, and `event` its event's id."""

    text: str
    by: str
    event: str
    is_whole: bool = True
    """False if the paragraph has a fault, or may contain the words of others.

    Its author is told.
    """
    loses_block: bool = False


def may_teach(text: str) -> bool:
    """A quick test of whether the text contains `remember:` at all."""
    return re.search(f"remember[*_]{{0,3}}{_COLON}", text.lower()) is not None


def teachings(turn: Turn, company: Company) -> Iterator[Teaching]:
    """Yield the `remember:` paragraphs in the turn's events that are meant for its seat."""
    for event in turn.events:
        # `remember:` in the description of a new item is meant for that item alone.
        if not may_teach(event.body) or event.event_type in OPENINGS:
            continue
        own_message = message_in(event, company)
        if (message := own_message or _long_comment(event)) is None:
            continue
        by, message_text = message
        is_own = own_message is not None and not event.metadata.get(TEACHES_NOTHING)
        for one in paragraphs_in(message_text):
            if _is_for(turn.seat.handle, one.to, event, company):
                is_whole = is_own and not one.fault
                yield Teaching(one.text, by, event.id, is_whole, one.loses_block)


def paragraphs_in(message_text: str) -> Iterator[Paragraph]:
    """Yield the `remember:` paragraphs of a message.

    Those in code and in quotations are skipped, because someone else may have written them.
    """
    for number, match in enumerate(islice(_LINE.finditer(own_words(message_text)), MAX_LINES + 1)):
        text = one_line(match["text"])
        end = _end_in(message_text, match[0])
        fault = ""
        if number == MAX_LINES:
            fault = f"a message teaches only its first {MAX_LINES}"
        elif len(text) > MAX_TEXT:
            fault = f"it has over {MAX_TEXT} characters"
        elif not text:
            fault = "no words of yours follow it in its paragraph"
        elif end < 0 or text[-1] in ":\uff1a":
            fault = "it is incomplete without a code block or quotation, and those do not count"
        yield Paragraph(
            match["to"], text, fault, end >= 0 and bool(_BLOCK.match(message_text, end))
        )


def _end_in(message_text: str, paragraph: str) -> int:
    """Return the index in the message `message_text` at which the paragraph ends.

    Return -1 if one of its lines is not in the message, because code or a quotation was cut from
    it.
    """
    end = 0
    for line in map(str.strip, paragraph.split("\n")):
        if (start := message_text.find(line, end)) < 0:
            return -1
        end = start + len(line)
    return end


def _long_comment(event: TurnEvent) -> tuple[str, str] | None:
    """Return the author and the text of a person's comment in the tracker; None for other events.

    This is the fallback for a long comment, whose stored event may lack the person's own words.
    """
    by_person = event.metadata.get("author_role") == "operator" and BY_MACHINE not in event.metadata
    is_comment = event.source == "tracker" and event.event_type.startswith("comment.")
    return (event.sender, event.body) if by_person and is_comment else None


def without_teachings(text: str) -> str:
    """Return the text without its `remember:` paragraphs, or '' if only mentions are left."""
    rest = _LINE.sub("", text).strip()
    return rest if re.sub(_MENTION, "", rest).strip() else ""


def _is_for(handle: str, mentions: str, event: TurnEvent, company: Company) -> bool:
    """Whether a paragraph that begins with `mentions` is meant for the seat `handle`.

    If they name seats, it is for those. Otherwise the event must be addressed to the seat, or be on
    its item and the paragraph mention no one. A seat that only follows is not taught.
    """
    names = set(re.findall(r"[\w-]+(?:\.[\w-]+)*", mentions.casefold()))
    if named := [seat.handle for seat in company.seats if names & _names(seat)]:
        return handle in named
    is_assignee = event.source == "tracker" and event.metadata.get("assignee") == handle
    return event.addressed or (is_assignee and not mentions)


def _names(seat: Seat) -> set[str]:
    """Return the names by which a seat can be mentioned: its handle and its accounts."""
    accounts = (one.rpartition(":")[2] for one in structs.astuple(seat.contact))
    return {one.casefold().removesuffix("[bot]") for one in (seat.handle, *accounts) if one}
