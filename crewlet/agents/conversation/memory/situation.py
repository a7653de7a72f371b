"""Decides when a model is told what changes between turns, such as the time. No I/O.

A turn's `situation` maps each topic, such as the time or the briefing, to its current text. The
model gets a new message for a topic only if that text has changed. These messages are logged after
the history. In the system prompt, each change would make the provider's prompt cache miss.
"""

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import Final

from crewlet.agents.conversation.memory.history import Metadata, is_input, metadata_of, user_message
from crewlet.agents.models.reply import Json

TIME: Final = "time"
NOTES: Final = "notes"
ANSWER: Final = "answer"

NOTES_HEADING: Final = "Your briefing:"
CHANGED: Final = "What you were told earlier about your {topic} no longer holds."

STALE_AFTER: Final = timedelta(hours=1)
"""Without new input, a changed text is told only after this time, so retries add few messages."""

BEFORE_CALLS: Final = "\nThat was the state before your latest calls ran; their results are newer."


def news(
    messages: Sequence[Json], situation: Mapping[str, str], now: datetime, *, resumed: bool = False
) -> list[Json]:
    """Return a message for each topic whose text in `messages` is missing or out of date.

    `resumed` says that calls which had waited, such as an approved push, ran after `situation` was
    read. The model is then told that their results are newer.
    """
    latest = latest_by_topic(messages)
    hints = []
    if latest and not _is_due(messages[max(latest.values()) :], now):
        return []
    # If the last message is new input, the model is shown the hints in front of that input.
    leads = bool(messages) and is_input(messages[-1])
    for topic, text in situation.items():
        update = _update(topic, text) if topic in latest else text
        caveat = BEFORE_CALLS if resumed and text and topic not in (TIME, ANSWER) else ""
        # The same text may have been told as the first or as an update, with or without the caveat.
        wordings = (text, update, text + caveat, update + caveat)
        if topic in latest and messages[latest[topic]]["content"] in wordings:
            continue
        if update:
            meta = Metadata(kind="hint", topic=topic, at=now, leads=leads)
            hints.append(user_message(update + caveat, meta))
    return hints


def latest_by_topic(messages: Sequence[Json]) -> dict[str, int]:
    """The index of each topic's latest message."""
    topics = (
        (n, metadata_of(one).topic) for n, one in enumerate(messages) if one["role"] == "user"
    )
    return {topic: n for n, topic in topics if topic}


def withdrawal(topic: str) -> str:
    """The sentence that ends what a model was told on a topic."""
    if topic == NOTES:
        return "Your earlier briefing no longer holds."
    return CHANGED.format(topic=topic)


def _update(topic: str, text: str) -> str:
    """Return the text that replaces what the model was told earlier on this topic."""
    if topic == TIME:
        return text
    return f"{withdrawal(topic)}\n{text}".strip()


def _is_due(since: Sequence[Json], now: datetime) -> bool:
    """Whether to tell changes now. `since` has the last told text and all later messages."""
    has_input = any(map(is_input, since))
    return has_input or now - (metadata_of(since[0]).at or now) >= STALE_AFTER
