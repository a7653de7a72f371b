"""One answer of the demo's scripted model: a tool call."""

from __future__ import annotations

from crewlet.agents.models.scripted import Step as Step


def reply(text: str) -> Step:
    return Step("reply", {"text": text})
