"""The interface of a conversation at a vendor, and the helpers that its implementations share."""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final, Protocol

from msgspec import Struct

from crewlet.features.outbound.failure import PostFailed

PAGE: Final = 100
MAX_PAGES: Final = 20

_MARKER: Final = re.compile(r"<!-- crewlet:([\w-]+) -->\s*\Z")


class Comment(Struct, frozen=True, kw_only=True):
    """A post at a vendor. `author` has the spellings of its account. `marker` is crewlet's.

    `text` is in the vendor's markup. In a chat, `shown` is what an agent reads: that text, with
    attachments and files."""

    id: str
    author: tuple[str, ...] = ()
    at: datetime | None = None
    marker: str = ""
    url: str = ""
    text: str = ""
    shown: str = ""


class VendorThread(Protocol):
    """One place at one vendor. Its methods raise PostFailed."""

    async def comments(self, since: datetime) -> Sequence[Comment]:
        """The posts since that time, and perhaps older ones."""

    async def post(self, text: str, marker: str) -> Comment:
        """Post a text that is already escaped."""

    async def explain(self, failure: PostFailed) -> PostFailed:
        """Tell a refused token from a conversation that is locked or deleted."""


class ChatThread(VendorThread, Protocol):
    """A place in a chat. An account is the value of the vendor's key in a seat's `contact`."""

    async def whole(self) -> Sequence[Comment]:
        """All posts of the thread, with its root, in no order."""

    async def show_working(self, account: str, post: str) -> None:
        """Show until cancelled that the account works on its answer to this post."""

    async def direct_channel(self, own: str, account: str) -> str:
        """Return the id of the channel that the two accounts have to themselves."""

    async def mention(self, account: str) -> str:
        """Return the text that notifies the account."""


def marked(text: str, marker: str) -> str:
    """Append the marker as a comment, which Markdown does not show."""
    return f"{text}\n\n<!-- crewlet:{marker} -->"


def marker_of_part(marker: str, index: int) -> str:
    return f"{marker}-{index + 1}" if index else marker


def marker_in(text: str) -> str:
    found = _MARKER.search(text[-200:])
    return found[1] if found else ""


def moment(text: str) -> datetime | None:
    try:
        return datetime.fromisoformat(text).astimezone(UTC)
    except ValueError, OverflowError:
        return None


def parsed(pattern: re.Pattern[str], item: str) -> re.Match[str]:
    """Match a name that goes into a path. It comes from a payload, so it may not leave the path."""
    match = pattern.fullmatch(item)
    if match is None or {".", ".."} & set(re.split(r"[/#!@]", item)):
        raise PostFailed("permanent", f"crewlet cannot post in {item[:100]!r}")
    return match
