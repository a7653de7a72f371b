"""Adapts a request to servers that take no user message after a tool's result. No I/O."""

import re
from collections.abc import Sequence
from typing import Final

from crewlet.agents.models.reply import Json

HAS_RESULTS: Final = "I have these results."

REFUSES_ORDER: Final = re.compile(r"after role|roles? must alternate|message.order", re.IGNORECASE)
"""The words of Mistral's API, and of chat templates such as Mistral's and Gemma's."""


def alternating(messages: Sequence[Json]) -> list[Json]:
    """Put an answer between each tool result and a user message that follows it.

    This is done only for servers that need it, because small models copy that answer.
    """
    sent: list[Json] = []
    for one in messages:
        if one["role"] == "user" and sent and sent[-1]["role"] == "tool":
            sent.append({"role": "assistant", "content": HAS_RESULTS})
        sent.append(one)
    return sent
