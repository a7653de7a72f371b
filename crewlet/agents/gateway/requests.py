"""Inspects the model requests that pass through the gateway, and their answers. No I/O.

The gateway uses this to learn what a request can cost, whether it would make the provider reach the
web, and how many tokens the answer has used.
"""

import json
import re
from collections.abc import Collection
from typing import Any, Final

from msgspec import structs

from crewlet.agents.gateway.providers import Api
from crewlet.agents.models.answers.streams import EventReader, is_stream, object_in
from crewlet.agents.models.ending import ReceivedAnswer, RequestEnd
from crewlet.agents.models.errors import error_inside
from crewlet.agents.models.reply import Json, ModelError, Usage, count_at

MAX_ANSWER_BYTES: Final = 64 * 1024 * 1024
REFUSED: Final = RequestEnd(stop_reason="error", error_kind="rejected")
"""The ending of a request that failed before its answer began."""
_SNIFFED_BYTES: Final = 16

_LOCAL_TOOL: Final = re.compile(
    r"function|custom|namespace|apply_patch|local_shell|computer(_use_preview)?|image_generation"
    r"|tool_search(_tool_\w+)?|(bash|text_editor|computer|memory)_\d{8}"
)
"""The types of tools that the program runs, or for which the provider reaches no other host."""
_WEB_TYPE: Final = re.compile(r"web_\w+|mcp(_toolset)?")
"""Values of a `type` field that stand for web access or for a remote MCP server."""
_WEB_FIELD: Final = re.compile(
    r"mcpservers|urlcontext|google(search\w*|maps)|\w+(web|ai)search|retrieval|alloweddomains"
)
"""Field names that switch on web access, in the spelling that `_normalized` returns."""
WEB_MODEL: Final = re.compile(r":online\b|\b(search|research|sonar|compound)\b", re.IGNORECASE)
"""Models that search the web without being given a tool."""
_PRICE_TIER_FIELDS: Final = ("service_tier", "speed")
_AT_LIST_PRICE: Final = ("auto", "default", "flex", "standard", "standard_only")
"""The values of those fields that cost no more than the model's list price."""
_ADDRESS_FIELD: Final = re.compile(r"\w*ur[il]")
_DATA_FIELD: Final = re.compile(r"\w*(schema|metadata)|parameters|args|arguments|response|input")
"""An object in such a field is a tool's own data, on which the provider does not act."""


def read_request(body: bytes) -> Json:
    """Decode the JSON object of a request. Raises ValueError.

    A repeated key is an error too, because the provider might read the other value.
    """

    def unique(pairs: list[tuple[str, Any]]) -> Json:
        if len(found := dict(pairs)) != len(pairs):
            raise ValueError("a key is repeated")
        return found

    try:
        found = json.loads(body, object_pairs_hook=unique)
    except RecursionError:
        raise ValueError("it is nested too deeply") from None
    if not isinstance(found, dict):
        raise ValueError("it is not a JSON object")
    return found


def with_limit(request: Json, path: tuple[str, ...], tokens: int) -> Json:
    """Return a copy of the request with `tokens` in the field at the nested keys `path`."""
    first, *rest = path
    inner = request.get(first)
    inner = inner if isinstance(inner, dict) else {}
    return request | {first: with_limit(inner, tuple(rest), tokens) if rest else tokens}


class UsageReader:
    """Reads the token usage from a model's answer, streamed or not, while it passes through.

    Call `feed` with each chunk and `end` after the last. `is_over` is True once the usage is final.
    `failed` and `error` report an error inside the answer's body.
    """

    def __init__(self, api: Api) -> None:
        self.is_over = False
        self.failed = False
        self.error: ModelError | None = None
        self._api = api
        self._received = ReceivedAnswer()
        self._events: EventReader | None = None  # set once the answer proves to be a stream
        self._unparsed = bytearray()  # the bytes until then, or all of an unstreamed answer
        self._bytes_left = MAX_ANSWER_BYTES

    @property
    def usage(self) -> Usage:
        return self._received.usage

    @property
    def bad_reason(self) -> str:
        return self._received.bad_reason

    def ending(self) -> RequestEnd:
        """How the request has ended, if nothing more arrives."""
        if self.is_over and not self.failed:
            return self._received.whole("stop")
        if self.failed and not self._received.has_begun:
            return REFUSED
        return structs.replace(self._received.cut("outage"), stop_reason="error")

    def feed(self, chunk: bytes) -> None:
        """Read the next chunk of the answer. Raises ValueError if the answer is too long."""
        if (left := self._bytes_left - len(chunk)) < 0:
            raise ValueError(f"the answer is longer than {MAX_ANSWER_BYTES} bytes")
        self._bytes_left = left
        if self._events is None:
            self._unparsed += chunk
            if not is_stream(bytes(self._unparsed[:_SNIFFED_BYTES])):
                return
            self._events, chunk = EventReader(), bytes(self._unparsed)
        for event in self._events.feed(chunk):
            self._add(event)

    def end(self) -> None:
        """Read what is left after the last chunk. An unstreamed answer is parsed only now."""
        if self._events is not None:
            for event in self._events.feed(b"\n\n"):
                self._add(event)
            # If the API ends its streams with a certain event, one without it was cut off.
            self.is_over = self.is_over or not self._api.last_events
            return
        try:
            found = json.loads(self._unparsed)
        except ValueError, RecursionError:
            found = object_in(bytes(self._unparsed))
        for event in found if isinstance(found, list) else [found]:
            self._add(event if isinstance(event, dict) else {})
        self.is_over = True

    def _add(self, event: Json) -> None:
        self._received.add(event)
        kind = event.get("type")
        if not self.failed and (kind in ("response.failed", "error") or event.get("error")):
            self.failed = True
            self.error = error_inside(event.get("response") or event)
        self.is_over = self.is_over or kind in self._api.last_events


def most_output(api: Api, request: Json) -> int:
    """Return the request's limit on output tokens, or 0 if it has none."""
    return count_at(request, *api.limit)


def unbounded_in(api: Api, request: Json) -> str:
    """Return a field whose cost cannot be estimated from the request's size, or ''.

    A value of 1 is accepted, because a count such as `n: 1` asks for just one answer.
    """
    for field in api.unbounded:
        value: object = request
        for key in field.split("."):
            value = value.get(key) if isinstance(value, dict) else None
        if value and not (type(value) is int and value == 1):
            return field
    return ""


def unknown_field(api: Api, request: Json, allowed: Collection[str]) -> str | None:
    """Return the quoted name of a top-level field that is not known to be harmless, or None.

    The known fields are listed, and not the dangerous ones, because providers keep adding fields.
    """
    known = {_normalized(name) for name in (*api.fields.split(), *allowed)}
    for name, value in request.items():
        is_harmless = value is None or (name in _PRICE_TIER_FIELDS and value in _AT_LIST_PRICE)
        if _normalized(name) not in known and not is_harmless:
            return json.dumps(name[:80])
    return None


def other_models_in(request: Json) -> list[str]:
    """The models that may answer beside the request's own: fallbacks, and those of tools."""
    lists = (request.get(name) for name in ("fallbacks", "models", "tools"))
    entries = (one for found in lists for one in (found if isinstance(found, list) else [found]))
    names = (one.get("model") if isinstance(one, dict) else one for one in entries)
    return [json.dumps(str(name)[:200])[1:-1] for name in names if name]


def web_access_in(request: Json) -> str:
    """Return a tool or field that may make the provider reach another host, or ''."""
    unvisited: list[object] = [request]
    while unvisited:
        if isinstance(found := unvisited.pop(), list):
            unvisited += found
        for key, value in found.items() if isinstance(found, dict) else ():
            name = _normalized(key)
            if name == "tools" and value:
                tools = value if isinstance(value, list) else [value]
                if unknown := next(filter(None, map(_unknown_tool, tools)), ""):
                    return unknown[:80]
            if isinstance(value, str):
                if name == "type" and _WEB_TYPE.fullmatch(value):
                    return value[:80]
                if _ADDRESS_FIELD.fullmatch(name) and not value.startswith("data:"):
                    return str(key[:80])
            elif _WEB_FIELD.fullmatch(name) and value not in (None, []):
                return str(key[:80])
            elif not (isinstance(value, dict) and _DATA_FIELD.fullmatch(name)):
                unvisited.append(value)
    return ""


def _unknown_tool(tool: object) -> str:
    """Return the kind of a tool that is not known to be local, or ''."""
    if not isinstance(tool, dict):
        return "tools"
    if (kind := tool.get("type")) is not None:
        return "" if _LOCAL_TOOL.fullmatch(str(kind)) else str(kind) or "tools"
    if "input_schema" in tool:  # Anthropic's `custom`, whose type may be left out
        return ""
    return next((str(key) for key in tool if _normalized(key) != "functiondeclarations"), "")


def _normalized(key: str) -> str:
    return key.replace("_", "").lower()  # Gemini reads both spellings
