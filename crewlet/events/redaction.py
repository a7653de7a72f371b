"""Takes the texts out of an event of an erased conversation. Its costs, counts and ids stay."""

from typing import Any, Final

import msgspec

ERASED: Final = "erased"
"""The field that marks an erased event. The word is also its summary, and its task's reason."""

_NO_TEXT: Final = frozenset(
    {
        *("id", "type", "timestamp", "node", "at", "deadline", "triggers", "callers", "due"),
        *("agent_role", "handle", "recipient_handle", "recipient", "requester", "target"),
        *("participants", "delegation_chain", "awaits", "continues", "closed_by"),
        *("conversation_key", "conversation_identity", "partition_key", "asked_in", "root"),
        *("work_key", "backend", "key", "project", "work_item_basis", "woken_as", "event_type"),
        *("outcome", "verdict", "guard", "phase", "purpose", "route", "state", "status"),
        *("model", "provider", "provider_key", "stop_reason", "error_kind", "tools", "topic"),
    }
)
"""The fields whose strings are kept, as are all fields that end in `_id` or `_at`.

They hold ids and names, and no free text. Any other string may be a user's text, so a field that a
later version adds is emptied too.
"""


def without_text(body: bytes) -> bytes:
    """Return the JSON of an event with each text made empty."""
    event = _emptied(msgspec.json.decode(body), "")
    return msgspec.json.encode(event | {ERASED: True, "summary": ERASED})


def _emptied(value: Any, field: str) -> Any:
    if isinstance(value, dict):
        if field == "metadata":  # a sender chooses its keys
            return {}
        return {name: _emptied(one, name) for name, one in value.items()}
    if isinstance(value, list):
        return [_emptied(one, field) for one in value]
    if isinstance(value, str) and not (field in _NO_TEXT or field.endswith(("_id", "_at"))):
        return ""
    return value
