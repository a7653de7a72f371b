"""The interface of a conversation at a vendor, and the helpers that its implementations share."""

import re
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final, Protocol

from msgspec import Struct

from crewlet.features.outbound.failure import PostFailed

POSTS_PER_PAGE: Final = 100
MAX_PAGES: Final = 20

_MARKER: Final = re.compile(r"<!-- crewlet:([\w-]+) -->\s*\Z")


class Comment(Struct, frozen=True, kw_only=True):
    """A post at a vendor, such as GitHub or Slack.

    - `author` has each spelling of the writer's account.
    - `marker` is the hidden id that crewlet gives its own posts, to find them again after a crash.
    - `text` is in the vendor's markup.
    - `shown` is what an agent reads of a post in a chat: the text, with its attachments and files.
    """

    id: str
    author: tuple[str, ...] = ()
    at: datetime | None = None
    marker: str = ""
    url: str = ""
    text: str = ""
    shown: str = ""


class VendorThread(Protocol):
    """One issue, pull request or chat thread at a vendor. Its methods raise PostFailed."""

    async def comments(self, since: datetime) -> Sequence[Comment]:
        """The posts since that time, and perhaps older ones."""

    async def post(self, text: str, marker: str) -> Comment:
        """Post a text that is already escaped."""

    async def explain(self, failure: PostFailed) -> PostFailed:
        """Find out whether a failure is due to the token, or to a closed conversation."""


class ChatThread(VendorThread, Protocol):
    """A chat's channel or thread. An account is the value of the vendor's key in `contact`."""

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
    """Return the marker for one of the posts of a long answer: `m`, `m-2`, `m-3` and so on."""
    return f"{marker}-{index + 1}" if index else marker


def marker_in(text: str) -> str:
    """Return the marker at the end of a post's text, or ''."""
    found = _MARKER.search(text[-200:])
    return found[1] if found else ""


def moment(text: str) -> datetime | None:
    """Parse a vendor's ISO 8601 time. Return None if it is not one."""
    try:
        return datetime.fromisoformat(text).astimezone(UTC)
    except ValueError, OverflowError:
        return None


def parsed(pattern: re.Pattern[str], item: str) -> re.Match[str]:
    """Match a conversation's name against `pattern`, or raise PostFailed.

    The name comes from a webhook and goes into a URL's path, so `.` and `..` are refused as parts.
    """
    match = pattern.fullmatch(item)
    if match is None or {".", ".."} & set(re.split(r"[/#!@]", item)):
        raise PostFailed("permanent", f"crewlet cannot post in {item[:100]!r}")
    return match
