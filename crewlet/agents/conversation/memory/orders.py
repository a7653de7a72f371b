"""Remembers which texts of an item reached a model as a person's instructions. No I/O.

When a long conversation has lost earlier messages, the item's texts are read from the tracker
again. The tracker cannot say whether a person typed a text: it keeps only an author's name, which
also stands for that person's assistant and for an edit on a forge. So when a person's text first
arrives, the log notes its digest. Only a text with a noted digest is an instruction when it is read
again.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.agents.conversation.memory.history import metadata_of
from crewlet.agents.conversation.rows import Message, Note
from crewlet.agents.trust.exposure import OPENINGS, message_in
from crewlet.agents.trust.threads import Thread
from crewlet.company import Company
from crewlet.inbound.quotes import own_words
from crewlet.sources.native import COMMENT_NUMBER, TRACKER
from crewlet.turns.contract.turn import TurnEvent

TITLE: Final = "title"
TASK: Final = "task"
"""The ids of an item's title and description. That of a comment is its number."""

MAX_COMMENTS: Final = 500
DIGEST_CHARS: Final = 20


def texts_in(events: Iterable[TurnEvent], company: Company) -> dict[str, str]:
    """What people wrote in these events, by id. TASK is the whole message about a new item."""
    texts = {}
    for event in events:
        id = TASK if event.event_type in OPENINGS else event.metadata.get(COMMENT_NUMBER)
        if event.source == TRACKER and id and (message := message_in(event, company)):
            _, texts[str(id)] = message
    return texts


def with_fields(texts: Mapping[str, str], item: Thread) -> dict[str, str]:
    """Replace the message about a new item by the item's title and description.

    A field that was edited since is left out: even a part of the original may say the opposite.
    """
    found = dict(texts)
    if found.pop(TASK, ""):
        if "title" in item.unedited:
            found[TITLE] = item.title
        if "description" in item.unedited:
            found[TASK] = item.description
    return found


def is_persons_edit(event: TurnEvent, company: Company) -> bool:
    """Whether a person has changed the title or the description of an issue on a forge."""
    if event.event_type != "issues.edited":
        return False
    return message_in(replace(event, event_type="issues.opened"), company) is not None


def has_task(notes: Mapping[str, str]) -> bool:
    """Whether the item's title or description has reached the model as an instruction."""
    return _key(TASK) in notes


def noted(notes: Mapping[str, str], texts: Mapping[str, str]) -> list[Note]:
    """Return the rows that add these texts to the log's notes."""
    changed: dict[str, list[str]] = {}
    for id, text in texts.items():
        if own_words(text) and not words_of(notes, id, text):
            key = _key(id)
            changed.setdefault(key, notes.get(key, "").split()).append(_digest(id, text))
    return [Note(key=key, text=" ".join(some[-MAX_COMMENTS:])) for key, some in changed.items()]


def words_of(notes: Mapping[str, str], id: str, text: str) -> str:
    """The person's own words in a text, if exactly this text is noted; else empty."""
    return own_words(text) if _digest(id, text) in notes.get(_key(id), "") else ""


def told_in(messages: Iterable[Message]) -> str:
    """Return all the text that these messages present as a person's words."""
    pairs = ((one, metadata_of(one)) for one in messages)
    return " ".join(
        one["content"] if meta.trusted or meta.kind == "note" else meta.words for one, meta in pairs
    )


def _key(id: str) -> str:
    return "persons_task" if id in (TITLE, TASK) else "persons_comments"


def _digest(id: str, text: str) -> str:
    return digest_of(f"{id} {text}".encode(errors="replace"))[:DIGEST_CHARS]
