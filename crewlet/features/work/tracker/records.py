"""The bodies of the tracker's records. Every later version must be able to read them.

Records name items by id, because a key changes when an item moves. An empty text clears a field.
"""

from typing import Final, Literal

from msgspec import Struct, field

ITEM: Final = "item"
COMMENT: Final = "comment"
TURN: Final = "turn"
PURGE: Final = "purge"
UNDO: Final = "undo"

HOLD: Final = "hold"
"""The field of the history row that a hold leaves. Its new value is the reason."""

UNDONE: Final = "undone"
RESTORED: Final = "restored"

type UndoStep = Literal["undo", "undone", "restored"]


class SetEdit(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A change of a set: `set` replaces it, then `add` and `remove` apply."""

    add: tuple[str, ...] = ()
    remove: tuple[str, ...] = ()
    set: tuple[str, ...] | None = None

    def applied_to(self, values: frozenset[str]) -> frozenset[str]:
        start = values if self.set is None else frozenset(self.set)
        return start.union(self.add).difference(self.remove)


class CommentRecord(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A comment on the item with the id `item`.

    - `ask` is the handle of the seat that is asked, if the comment is a question.
    - `options` are the answers that the question offers.
    - `answers` is the number of the comment whose question this one answers, or 0.
    - `choice` is the option that this answer has chosen, if any.
    """

    item: str
    text: str
    ask: str = ""
    options: tuple[str, ...] = ()
    answers: int = 0
    choice: str = ""
    mentions: tuple[str, ...] = ()


class PlanEdit(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A step of the plan `of`, for the record's item and for the items `parts`. See plans.py.

    `text` is a proposed plan, or the reason for sending one back.
    """

    of: str
    step: str
    parts: tuple[str, ...] = ()
    text: str = ""


class ItemRecord(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Creates or changes an item. A field that is None stays as it is.

    `tags` has the edits of labels, followers and references. `hold` is the reason for a hold, which
    changes no field and is kept only in the item's history."""

    item: str
    create: bool = False
    if_match: int | None = None
    project: str | None = None
    title: str | None = None
    body: str | None = None
    state: str | None = None
    assignee: str | None = None
    priority: str | None = None
    due: str | None = None
    parent: str | None = None
    blocked_by: SetEdit | None = None
    hold: str = ""
    plan: PlanEdit | None = None
    tags: dict[str, SetEdit] = field(default_factory=dict)
    mentions: tuple[str, ...] = ()
    comment: CommentRecord | None = None


class TurnRecord(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What one turn on an item cost. `guessed` says that a price in it is a guess."""

    item: str
    turn: str
    seat: str
    outcome: str
    tokens: int
    seconds: float
    cost_usd: float
    guessed: bool = False


class UndoRecord(Struct, frozen=True):
    """One row for the item's history, whose field is `step`. Several commits are joined by spaces.

    - `undo`: its author wants the item's merged work out. `old` is the commit of the revert, and
      `new` the reason.
    - `undone`: the base no longer has the merges `old`, since its commit `new`.
    - `restored`: the item has work on the base again, since the commit `new`. `old` has the
      undone merges that are themselves back, if any.
    """

    item: str
    step: UndoStep
    old: str
    new: str


class PurgeRecord(Struct, frozen=True):
    item: str
    if_match: int | None = None
