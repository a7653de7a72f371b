"""The types for a conversation's earlier messages, which a seat needs if it joins late.

A feature supplies a `ReadThread` function, which fetches those messages from the chat or the item.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import datetime

from msgspec import Struct

from crewlet.turns.contract.turn import Turn


class Post(Struct, frozen=True):
    """One earlier message of a chat, or one comment on an item.

    - `id` is set for a chat's message, and for a comment on the turn's own item.
    - `is_own` says that the seat itself wrote it.
    - `typed` is set for a comment on the turn's own item. It is the text as its author typed it,
      without what the node adds to `text`.
    """

    by: str
    at: datetime | None
    text: str
    id: str = ""
    is_own: bool = False
    typed: str = ""


class Thread(Struct, frozen=True):
    """What a conversation contained before a turn's events. The oldest post is first.

    - `title`, `description`: those of the item or issue that the conversation is about.
    - `last`: in a chat, the id of the newest post that the seat knows after reading this thread.
    - `unedited`: which of "title" and "description" are known to have never been edited.
    - `rewritten`: for each of those two names, the time at which a person last edited that text.
    """

    description: str = ""
    posts: Sequence[Post] = ()
    last: str = ""
    title: str = ""
    unedited: Sequence[str] = ()
    rewritten: Mapping[str, datetime] = {}


class ThreadUnreadable(Exception):
    """The earlier messages could not be read. The exception's text says why."""


type ReadThread = Callable[[Turn], Awaitable[Thread | None]]
"""Returns None if it has nothing to read for this turn. Raises ThreadUnreadable."""
