"""One answer of the demo's scripted model: a tool call."""

from __future__ import annotations

from msgspec import Struct

from crewlet.demo.board import Json


class Step(Struct, frozen=True):
    tool: str
    arguments: Json


def reply(text: str) -> Step:
    return Step("reply", {"text": text})
