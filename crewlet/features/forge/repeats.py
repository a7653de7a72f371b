"""Decides whether an item has a post already, where no operation id shows that. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from msgspec import Struct

from crewlet.features.forge.links import Copy


class Said(Struct, frozen=True):
    """A comment on an item. `at` is by the node's clock."""

    position: int
    at: datetime
    text: str
    changes_state: bool


def is_copied(text: str, at: datetime, copies: Sequence[Copy], said: Sequence[Said]) -> bool:
    """Several posts may have the same second. The author's name changes with a new role."""
    positions = {one.position for one in copies if one.at == at}
    return any(one.text == text for one in said if one.position in positions)


def is_among_forgotten(text: str, copies: Sequence[Copy], later: Sequence[Said]) -> bool:
    """For a link that has dropped its first copies. Age alone does not show a post as read."""
    return any(one.text == text for one in later if one.position < copies[0].position)


def is_quoted(quote: str, later: Sequence[Said]) -> bool:
    """Whether the comment of a reopening has it as a whole."""
    return any(f"\n\n{quote}\n\n" in f"\n\n{one.text}\n\n" for one in later if one.changes_state)
