"""The rows that say where work came from (`Origin`) and who has acted there (`Mark`).

The node reads them before a merge, to find objections outside the work's own item. They have names
and times, and no text, so they can outlast the erasure of a conversation.

A *place* is an item, or a seat's conversation or task. Its name is as in `conversation_of`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.broker.coordination.store import OWNERSHIP, Bucket
from crewlet.broker.coordination.table import StoreTable
from crewlet.events.bodies.tasks import Giver
from crewlet.features.landing.checks.machine.consent import Effect
from crewlet.features.landing.checks.machine.row import NEVER

MAX_MARKS: Final = 200
MAX_OF_WRITER: Final = 10
"""A writer's latest words in one place. Of each other effect, the last is kept."""


class Origin(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The place of a turn that has filed or asked `at` that time. Its task is from `since`.

    `was_asked`: a colleague has asked for that task. `messages` are the ids of the turn's."""

    seat: str
    conversation: str
    at: datetime
    since: datetime = NEVER
    was_asked: bool = False
    messages: tuple[str, ...] = ()


class Mark(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A person's act that the tracker does not have.

    It was made with `operation`, or is the message `event_id`. On an item, it came with the change
    at `position`, or right after it. Only `automerge` has a `giver`, and may be in that comment."""

    effect: Effect
    by: str
    at: datetime
    operation: str = ""
    event_id: str = ""
    position: int = 0
    giver: Giver | None = None
    is_comment: bool = False


class OpenTask(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A turn of a conversation that has filed, asked on `channels`, or was suspended."""

    turn_id: str
    since: datetime
    channels: tuple[str, ...] = ()


class Marks(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What is kept of one place. Marks up to `cut_at` are lost.

    `at` is the time of its last change other than a message."""

    marks: tuple[Mark, ...] = ()
    tasks: tuple[OpenTask, ...] = ()
    cut_at: datetime | None = None
    at: datetime = NEVER

    def adding(self, *new: Mark) -> Marks:
        """Add marks, and keep only each writer's latest. `cut_at` notes if others were lost."""
        counts = Counter[tuple[str, str]]()
        kept = []
        for one in sorted({*self.marks, *new}, key=lambda one: (one.at, one.effect), reverse=True):
            counts[one.by, one.effect] += 1
            if counts[one.by, one.effect] <= (MAX_OF_WRITER if one.effect == "words" else 1):
                kept.append(one)
        cut_at = kept[MAX_MARKS].at if len(kept) > MAX_MARKS else self.cut_at
        return replace(self, marks=tuple(reversed(kept[:MAX_MARKS])), cut_at=cut_at)


_BUCKET: Final = Bucket("lineage", log=OWNERSHIP)
_UNTIL: Final = "it is 30 days old and no open work descends from it"

ORIGINS: Final = StoreTable(_BUCKET, "origin.{digest}", Origin, erasure="no_text", until=_UNTIL)
"""By the id of a turn that has filed, or by the name of a task that a question has caused."""

IN_CONVERSATIONS: Final = StoreTable(
    _BUCKET, "conversation.{handle}.{digest}", Marks, erasure="no_text", until=_UNTIL
)

ON_ITEMS: Final = StoreTable(_BUCKET, "item.{digest}", Marks, erasure="no_text", until=_UNTIL)
"""By the item's id."""


def key_of(name: str) -> str:
    return digest_of(name.encode(errors="replace"))


def conversation_key(seat: str, conversation: str) -> str:
    return f"{seat}.{key_of(conversation)}"


def was_asked(seat: str, chain: Sequence[str]) -> bool:
    """The reply to a seat's own question has a chain too, which begins with that seat."""
    return bool(chain) and chain[0] != seat
