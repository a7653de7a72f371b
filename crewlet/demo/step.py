"""One answer of the demo's scripted model: a tool call."""

from crewlet.agents.models.scripted import Step as Step


def reply(text: str) -> Step:
    return Step("reply", {"text": text})
