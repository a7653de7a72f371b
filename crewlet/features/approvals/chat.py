"""Decides whether a `yes` in a chat merges an agent's work, or may be for the agent. No I/O.

checks/machine/thread.py decides that for an item, where the node can read the whole thread.
"""

from __future__ import annotations

from collections.abc import Collection

from msgspec import Struct

from crewlet.features.approvals.grammar import is_plain_yes
from crewlet.sources.mentions import has_question


class LastTurn(Struct, frozen=True):
    """The agent's latest turn in the chat: the id of its last message, and its whole answer."""

    message: str = ""
    answer: str = ""


def merges(yes: str, last: LastTurn, offered_for: Collection[str], *, is_next: bool) -> bool:
    """`offered_for` has the ids of the messages whose turn has offered the work.

    The yes `is_next` if no earlier message still waits for the agent."""
    has_no_news = is_next and last.message in offered_for
    return is_plain_yes(yes) and has_no_news and not has_question(last.answer)
