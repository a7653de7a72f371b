"""Reads server-sent events, and joins the pieces of a streamed answer. This module does no I/O."""

import json
from typing import Any, Final, Protocol

from crewlet.agents.models.reply import Json, decoded

_FIELDS: Final = (b"data:", b"event:", b"id:", b"retry:", b":")


class StreamAssembler(Protocol):
    """Builds from a stream's events what the API answers without a stream."""

    def add(self, event: Json) -> None: ...

    def whole(self) -> Json: ...

    @property
    def is_complete(self) -> bool: ...


class Listener:
    """Hears the parts of an answer as they arrive, in any of the APIs. This one ignores them."""

    def text(self, piece: str) -> None:
        """A piece of the answer's text."""

    def thought(self) -> None:
        """The server has sent thinking in a field of its own, and not inside the text."""

    def arguments(self, call: object, name: str, piece: str) -> None:
        """A piece of a call's arguments as JSON. `call` is the same object for all its pieces."""


class GrowingText(list[str]):
    """A text that still grows. `with_final_texts` joins it."""


def extend(target: Json, key: str, piece: str) -> None:
    """Append to the text at `key`, in constant time."""
    if not isinstance(known := target.get(key), GrowingText):
        known = target[key] = GrowingText([known] if isinstance(known, str) else [])
    known.append(piece)


def with_final_texts(value: Any) -> Any:
    """Return the value with each GrowingText joined, and U+FFFD for each unpaired surrogate."""
    if isinstance(value, GrowingText):
        value = "".join(value)
    if isinstance(value, str) and not value.isascii():
        return value.encode("utf-16", "surrogatepass").decode("utf-16", "replace")
    if isinstance(value, dict):
        return {with_final_texts(key): with_final_texts(one) for key, one in value.items()}
    return list(map(with_final_texts, value)) if isinstance(value, list) else value


def object_in(text: bytes) -> Json:
    """Return the JSON object at the start of a text, or the first of a list; else an empty one.

    Unpaired surrogates, invalid UTF-8, `NaN` and text after the object are tolerated.
    """
    if (value := decoded(text)) is None:
        lenient = json.JSONDecoder(strict=False, parse_constant=lambda _: None)
        try:
            value = lenient.raw_decode(text.decode("utf-8-sig", "replace").lstrip())[0]
        except ValueError, RecursionError:
            return {}
    value = value[0] if isinstance(value, list) and value else value
    return value if isinstance(value, dict) else {}


def is_stream(start: bytes) -> bool:
    """Whether a body consists of events. Servers mislabel both kinds, so its start decides."""
    return start.lstrip().startswith(_FIELDS)


class EventReader:
    """Splits a stream into the JSON objects of its events. Comments are skipped."""

    def __init__(self) -> None:
        self._line = bytearray()
        self._data: list[bytes] = []

    def feed(self, chunk: bytes) -> list[Json]:
        """Return the events that end in this chunk. Feed two line breaks at the stream's end."""
        *ends, rest = chunk.split(b"\n")
        events = []
        for end in ends:
            line = bytes(self._line + end).rstrip(b"\r")
            self._line.clear()
            if line.startswith(b"data:"):
                data = line[5:].strip()
                # Some servers leave out the empty line between two events.
                if not self._data and (event := object_in(data)):
                    events.append(event)
                elif data != b"[DONE]":
                    self._data.append(data)
                else:
                    events.append({"type": "done"})
            elif not line and self._data:
                events.append(object_in(b"\n".join(self._data)))
                self._data.clear()
        self._line += rest
        return list(filter(None, events))
