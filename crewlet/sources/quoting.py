"""Quote text that comes with a person's message, so that it is not read as their words."""

import re
from typing import Final

ATTACHED: Final = "[attached]"

ATTACHED_PART: Final = re.compile(r"^(?:> )?\[attached\](?:\n>.*)++", re.MULTILINE)
"""Matches what `attached` writes, also inside a forwarded message."""

TEACHES_NOTHING: Final = "teaches_nothing"
"""A metadata key: take no lesson from this text, as its `remember:` line may be a quotation."""


def attached(text: str) -> str:
    """Format the text of blocks, attachments or files as a quotation."""
    return quoted_below(ATTACHED, text)


def with_attached(words: str, text: str) -> str:
    """Return a person's words, followed by the attached text if there is any."""
    if not text:
        return words
    return f"{words}\n\n{attached(text)}" if words else attached(text)


def quoted_below(head: str, text: str) -> str:
    """Return the line `head`, and the text with a quotation mark before each line."""
    lines = (head, *(f"> {line}" for line in text.splitlines()))
    return "\n".join(lines).replace("{quote}", "{ quote }")  # Jira's mark would end the quotation
