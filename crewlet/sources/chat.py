"""Code shared by the chat sources: conversation keys, mention helpers and timestamps."""

import re
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Final

from msgspec import Struct

from crewlet.sources.mentions import MAX_MENTIONS, MAX_SCANNED
from crewlet.sources.quoting import quoted_below

_SECONDS: Final = re.compile(r"[0-9]{1,11}(\.[0-9]{1,9})?")
_FENCE: Final = "```"


class ChatAddress(Struct, frozen=True, kw_only=True):
    """The location of a chat message.

    `thread` is the first message of its thread, or empty outside a thread. `direct` marks an
    unnamed channel between two or more people.
    """

    channel: str = ""
    message: str = ""
    thread: str = ""
    direct: bool = False

    @property
    def partition(self) -> str:
        """The key of the messages that are handled together in one turn, or '' if unknown.

        That is the channel for a direct message outside a thread, and otherwise the channel and the
        thread's first message.
        """
        root = self.thread or ("" if self.direct else self.message)
        if not self.channel or not (root or self.direct):
            return ""
        return f"{self.channel}:{root}" if root else self.channel

    @property
    def identity(self) -> str:
        """The conversation. All threads of a direct channel are one conversation."""
        return self.channel if self.direct else self.partition


def prose(text: str) -> str:
    """Return the text without code blocks and code spans, where mentions do not count.

    Runs in linear time. An unclosed fence or backtick removes nothing.
    """
    lines = _outside(text[:MAX_SCANNED], _FENCE).split("\n")
    return " ".join(_outside(line, "`") for line in lines)


def _outside(text: str, mark: str) -> str:
    """Return the text without what is between each pair of `mark`."""
    pieces = text.split(mark)
    if len(pieces) % 2 == 0:  # the last mark is never closed
        pieces[-2:] = [mark.join(pieces[-2:])]
    return " ".join(pieces[::2])


def quoted(text: str, author: str = "", url: str = "") -> str:
    """Format a forwarded message as a quotation, so that it is not read as the sender's words."""
    return quoted_below(" ".join(f"[forwarded] {author} {url}".split()), text)


def distinct(names: Iterable[str], *without: str) -> tuple[str, ...]:
    """Return up to MAX_MENTIONS distinct names in order, ignoring case, except `without`."""
    excluded = {name.casefold() for name in without}
    return tuple(_unseen(names, excluded))


def _unseen(names: Iterable[str], seen: set[str]) -> Iterator[str]:
    count = 0
    for name in names:
        folded = name.casefold()
        if folded in seen:
            continue
        seen.add(folded)
        yield name
        count += 1
        if count == MAX_MENTIONS:
            return


def moment(seconds: str) -> str:
    """Convert seconds since 1970 to RFC 3339. Return '' if the text is not such a number."""
    if _SECONDS.fullmatch(seconds) is None:
        return ""
    try:
        at = datetime.fromtimestamp(float(seconds), UTC)
    except OverflowError, ValueError, OSError:
        return ""
    return at.isoformat().replace("+00:00", "Z")
