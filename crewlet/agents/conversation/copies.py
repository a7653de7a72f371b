"""Tags each lesson or episode in a logged text with the id of its origin. No I/O.

A lesson or an episode (the record of a past turn) comes from one conversation, its origin, and is
copied into the prompts of others. When the origin is erased, the copies in those conversations'
logs are found by their tags, whatever their wording: `<lesson:ID>Run the tests first.</lesson:ID>`.

A copy has a tag at each end, so it is still found after either end was cut off. Models and people
read the texts without tags. Only an agent program gets the tags, because the node logs the prompt
as that program echoes it.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from itertools import pairwise
from typing import Final, Literal

from crewlet.agents.conversation.log_store import digest_of
from crewlet.sources.native import TRACKER

type Kind = Literal["lesson", "episode"]

GONE: Final[Mapping[str, str]] = {
    "lesson": "[erased]",
    "episode": "# Turn of an erased conversation",
}

ID_CHARS: Final = 16
ANY_ORIGIN: Final = "0" * ID_CHARS
"""The id of a copy whose origin is not known. Each erasure removes it."""

PROGRAM_COPIES: Final = "program_copies"
"""The key of the log's note that lists the origins of the copies that an agent program has got.

The program's session keeps those copies, so an erasure of one of the origins must drop the session.
The note has an empty pair of tags for each origin, so that it is found like any other copy.
"""

MAX_NOTED: Final = 200
"""The most origins in that note. With more, it lists only ANY_ORIGIN."""

_TAG: Final = re.compile(rf"<(/?)(lesson|episode):([0-9a-f]{{{ID_CHARS}}})>")
"""The groups are: 1 the slash of a closing tag, 2 the kind, 3 the id of the origin."""


def origin_id(origin: str) -> str:
    """Return the id of a root (`HANDLE/CONVERSATION`), or of a turn that has recorded none."""
    conversation = origin.partition("/")[2]
    is_item = conversation.startswith(f"{TRACKER}:")  # an item is erased at all seats at once
    return digest_of((conversation if is_item else origin).encode(errors="replace"))[:ID_CHARS]


def tagged(kind: Kind, origin: str, text: str) -> str:
    """Return the text as a copy. Without an origin no erasure concerns it, so it gets no tags."""
    return between_tags(kind, origin_id(origin), text) if origin else text


def between_tags(kind: Kind, id: str, text: str) -> str:
    return f"<{kind}:{id}>{untagged(text)}</{kind}:{id}>"


def untagged(text: str) -> str:
    count = 1
    while count:  # a removal can join the halves of another tag
        text, count = _TAG.subn("", text)
    return text


def ids_in(text: str) -> set[str]:
    return {tag[3] for tag in _TAG.finditer(text)}


def without(ids: Collection[str], text: str) -> str:
    """Replace the copies with these ids.

    A copy that has lost a tag reaches to the next tag on that side, or to the end of the text.
    """
    pieces = []
    # Look at each stretch of text between two tags. None stands for the text's start or end.
    for before, after in pairwise([None, *_TAG.finditer(text), None]):
        opens = before is not None and not before[1] and before[3] in ids
        closes = after is not None and bool(after[1]) and after[3] in ids
        if edge := (before if opens else after if closes else None):
            pieces.append(GONE[edge[2]])
        else:
            pieces.append(text[before.end() if before else 0 : after.start() if after else None])
        if after is not None and after[3] not in ids:
            pieces.append(after[0])
    return "".join(pieces)


def noted(note: str, ids: Iterable[str]) -> str:
    """Return the note PROGRAM_COPIES with these ids added."""
    known = ids_in(note).union(ids)
    if ANY_ORIGIN in known or len(known) > MAX_NOTED:
        known = {ANY_ORIGIN}
    return "".join(between_tags("lesson", id, "") for id in sorted(known))
