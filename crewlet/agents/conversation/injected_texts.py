"""Edits the texts that the node has given a model, in the stored rows of a log. No I/O.

Those are the node's own message with the seat's lessons, the results of tools, and the summaries
that may quote either. What a person or the model has said is never touched. Rows are edited as
plain JSON, so that the fields of a later version stay; rows.py has their shapes.
"""

from collections.abc import Callable, Collection, Iterator
from typing import Any

import msgspec

from crewlet.agents.conversation.memory.situation import NOTES
from crewlet.agents.conversation.rows import METADATA

type _Json = dict[str, Any]


def edited(value: bytes, edit: Callable[[str], str], emptied: Collection[str] = ()) -> bytes:
    """Return the row with `edit` applied to each such text, and the notes `emptied` made empty.

    `emptied` has keys of `Note` rows. If nothing changes, the result is `value` itself.
    """
    row = msgspec.json.decode(value)
    if not isinstance(row, dict):
        return value
    changes = [(parent, key, edit(parent[key])) for parent, key in _injected_texts(row)]
    changes += [(parent, key, "") for parent, key in _notes(row, emptied)]
    if all(parent[key] == text for parent, key, text in changes):
        return value
    for parent, key, text in changes:
        parent[key] = text
    return msgspec.json.encode(row)


def _injected_texts(row: _Json) -> Iterator[tuple[_Json, str]]:
    """Yield each text of the node in the row, as the object that has it and its key there."""
    messages = [row.get("message", {}), *row.get("previous", ()), *row.get("messages", ())]
    for message in messages:
        meta = message.get(METADATA, {})  # crewlet's own fields of the message
        may_quote_results = meta.get("kind") == "summary" or (
            meta.get("own") and meta.get("renewed")
        )
        if meta.get("topic") == NOTES or may_quote_results or message.get("role") == "tool":
            yield message, "content"
    for turn in (row, *row.get("earlier", ())):
        yield from ((write, "result") for write in turn.get("writes", ()) if "result" in write)
    if "result" in (row.get("row"), row.get("kind")):  # of a writing call, or of a program's call
        yield row, "text"


def _notes(row: _Json, keys: Collection[str]) -> Iterator[tuple[_Json, str]]:
    """Like `_injected_texts`, for the notes with these keys."""
    if row.get("row") == "note" and row["key"] in keys:
        yield row, "text"
    yield from ((row["notes"], key) for key in row.get("notes", ()) if key in keys)
