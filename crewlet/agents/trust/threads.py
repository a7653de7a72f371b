"""The types for a conversation's earlier messages, which a seat needs if it joins late.

A feature reads them from the chat or the item.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import datetime
from typing import TypeAlias

from msgspec import Struct

from crewlet.turns.contract.turn import Turn


class Post(Struct, frozen=True):
    """A chat's post has an `id`, and so has a comment on the turn's own item.

    `is_own` says that the seat wrote it. `typed` is such a comment without what the node adds."""

    by: str
    at: datetime | None
    text: str
    id: str = ""
    is_own: bool = False
    typed: str = ""


class Thread(Struct, frozen=True):
    """What a conversation had before a turn's events. The oldest post is first.

    In a chat, `last` is the id of the post up to which the seat then knows the thread.

    An item's texts are called `title` and `description`. Those in `unedited` are known to be as
    they were filed. `rewritten` has the time of a person's latest edit of each."""

    description: str = ""
    posts: Sequence[Post] = ()
    last: str = ""
    title: str = ""
    unedited: Sequence[str] = ()
    rewritten: Mapping[str, datetime] = {}


class ThreadUnreadable(Exception):
    """The text says why."""


ReadThread: TypeAlias = Callable[[Turn], Awaitable[Thread | None]]
"""Returns None if it has nothing to read for this turn. Raises ThreadUnreadable."""
