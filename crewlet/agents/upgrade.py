"""Migration: adds metadata to the logged messages that releases up to 0.11.0 knew by their text.

The texts here are those of that release. They stay as they are when today's are reworded.
"""

import re
from datetime import datetime, timedelta
from functools import partial
from typing import Any, Final

import msgspec
import structlog
from msgspec.structs import replace

from crewlet.agents.conversation.rows import METADATA, Message, MessageCode
from crewlet.agents.conversation.transcripts.search import log_keys, stored_spans
from crewlet.agents.conversation.transcripts.segments import Segments
from crewlet.agents.conversation.transcripts.span import Span, raw
from crewlet.agents.conversation.transcripts.transcript import LogStorage, Transcript
from crewlet.broker.coordination.plain_archive import archive_of
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.upgrade import Step, Upgrade

AT_ONCE: Final = 16

_HINTS: Final[dict[str, MessageCode]] = {
    "This turn has reached its limit. Give your last answer": "last_answer",
    "That tool call could not be read": "unreadable_call",
    "The messages above that lack an answer were answered in earlier turns.": "were_answered",
}
"""The code of a hint, by the start of its text."""

_DESCRIPTION: Final = "The description of what this conversation is about, as it is now:\n\n"
_ASK_TOOL: Final = "a2a_ask"
_RECEIPT: Final = re.compile(r"asked \S+ on channel ")
_REFUSED: Final = "refused: "
_MASK_NOTICE: Final = "\n[*** stands for a secret, which is hidden from you]"
_UNKNOWN: Final = (
    "Outcome unknown: this call was interrupted and may have taken effect. It was not repeated. "
    "Check with a reading tool, or ask a person, before you make it again."
)

log = structlog.get_logger(__name__)


class _Converter:
    """Converts the rows of one span, in their order. No I/O."""

    def __init__(self, now: datetime) -> None:
        self._tools_by_call: dict[str, str] = {}
        self._oldest_turn_at: str = msgspec.to_builtins(now)

    def converted(self, value: bytes) -> bytes:
        """Return the row with its metadata, or `value` itself if it has all or is unreadable."""
        try:
            row = msgspec.json.decode(value)
            return msgspec.json.encode(row) if self._convert(row) else value
        except msgspec.DecodeError, AttributeError, LookupError, TypeError:
            return value

    def _convert(self, row: dict[str, Any]) -> bool:
        if row["row"] == "start":
            self._oldest_turn_at = (row.get("earlier") or [row])[0]["at"]
        is_changed = False
        for message in [row.get("message", {}), *row.get("previous", ()), *row.get("messages", ())]:
            meta = message.get(METADATA, {})
            fields = self._fields_of(message)
            # Without a date, a summary would outlast the oldest text that it repeats.
            if row["row"] == "replaced" and meta.get("kind") == "summary" and "said_at" not in meta:
                fields |= {"said_at": self._oldest_turn_at, "cut": True}
            if meta | fields != meta:
                message[METADATA] = meta | fields
                is_changed = True
        return is_changed

    def _fields_of(self, message: Message) -> dict[str, object]:
        for call in message.get("tool_calls") or ():
            self._tools_by_call[call["id"]] = call["function"]["name"]
        text = message.get("content") or ""
        if message.get("role") == "tool":
            # A span of open rows may begin after the call.
            tool = self._tools_by_call.get(message["tool_call_id"], _ASK_TOOL)
            return _fields_of_result(text, tool)
        if message.get("role") != "user":
            return {}
        if message.get(METADATA, {}).get("kind") == "hint":
            code = next((code for start, code in _HINTS.items() if text.startswith(start)), "")
            return {"code": code} if code else {}
        return {"code": "description"} if text.startswith(_DESCRIPTION) else {}


def _fields_of_result(text: str, tool: str) -> dict[str, object]:
    if tool == _ASK_TOOL and _RECEIPT.match(text):
        return {"code": "question_result"}
    if tool == _ASK_TOOL and text.startswith(_REFUSED):
        return {"code": "question_result", "failed": True}
    if text == _UNKNOWN:
        return {"interrupted": True}
    return {"masked": True} if _MASK_NOTICE in text else {}


def with_metadata(span: Span, now: datetime) -> Span:
    """Return the span with today's metadata. A repeat changes nothing."""
    converter = _Converter(now)
    return replace(span, rows=raw(converter.converted(bytes(row)) for row in span.rows))


async def _convert_log(storage: LogStorage, key: str) -> None:
    """Write the log again if it changes. Until that has ended, its old rows are still found."""
    convert = partial(with_metadata, now=storage.clock.now())
    name = None
    try:
        is_begun = await Segments(storage.store, key).is_half_rewritten()
        async for span in stored_spans(storage.store, key):
            if name is None and (is_begun or convert(span) != span):
                name = span.conversation
        if name is not None:
            await Transcript(storage, key.partition(".")[0], name).rewrite(convert)
    except UnreadableRow as error:
        log.warning("conversation_log_unreadable", key=key, error=str(error))


async def _add_metadata(upgrade: Upgrade) -> None:
    store = archive_of(upgrade.store)
    retention = timedelta(hours=upgrade.settings.log_retention_hours)
    convert = partial(_convert_log, LogStorage(store, upgrade.clock, retention))
    await upgrade.each(await log_keys(store), convert, at_once=AT_ONCE)


ADD_METADATA: Final = Step("message codes", _add_metadata)
