"""The base of `turn.work` and `turn.pages`, a handler's clients of the tracker and the pages.

Their methods call the same tools as a model does. This module turns a tool's result into a dict or
an exception.
"""

from collections.abc import Callable, Coroutine, Mapping
from datetime import date
from typing import Any

import msgspec

from crewlet.errors import NodeRefused, StoreUnavailable
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.refusals import refusal_from

type Reply = dict[str, Any]
AsyncReply = Coroutine[Any, Any, Reply]


class ToolClient[R]:
    """Base of a domain's client. `R` is AsyncReply in a coroutine, and Reply in a thread."""

    def __init__(self, call: Callable[[str, Mapping[str, Any]], R]) -> None:
        self._send = call

    def _call(self, tool: str, **arguments: Any) -> R:
        return self._send(tool, {name: _as_json(value) for name, value in arguments.items()})


def _as_json(value: Any) -> Any:
    return value.isoformat() if isinstance(value, date) else value


def reply_of(text: str, *, failed: bool, unknown: bool) -> Reply:
    """Decode the result of a domain's tool.

    Raises Rejected if a rule or a check says no, ReadRefused or WriteRefused if the log cannot
    serve the call, StoreUnavailable if the outcome is unknown, and NodeRefused if no call was made.
    """
    if unknown:
        raise StoreUnavailable(text)
    try:
        reply = msgspec.json.decode(text, type=Reply)
    except msgspec.DecodeError:
        raise NodeRefused(text) from None
    if not failed:
        return reply
    if (refusal := refusal_from(reply)) is not None:
        raise refusal
    reason = str(reply.pop("refused", "failed"))
    message = str(reply.pop("message", text))
    reply.pop("reason", None)  # it would clash with the first argument below
    raise Rejected(reason, message, **reply)
