"""Follows a branch's work back to each item and conversation that led to it.

These *places* are the work's lineage, and a person's objection in any of them holds its merge. From
an item the walk goes up to its goals, and to the place of the turn that filed it. From a
colleague's question it goes to the place of the turn that asked.

Each place also says where its *task* ends: the part in which people ordered the work. Only what
they wrote later can be an objection.

An `Origin` points to a place, and the walk begins at the branch's own, its *roots*. A `Trail` is
what the tracker has of an item and of the goals above it. An item's `filing` is the act that
created it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable
from datetime import datetime
from typing import Final, Literal, TypeAlias

from msgspec import Struct
from msgspec.structs import replace

from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.features.landing.checks.lineage import upgrade
from crewlet.features.landing.checks.machine.row import NEVER, Landing
from crewlet.features.landing.checks.marks.store import ORIGINS, Origin, key_of, was_asked
from crewlet.features.work.tracker.reads.trail import Traced, Trail
from crewlet.framework.domains.seats import is_person
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.domain import Rejected
from crewlet.turns.context import event_of_log

MAX_PLACES: Final = 50
"""The most places that one walk follows. Beyond that, a person decides."""

ReadTrail: TypeAlias = Callable[[str], Awaitable[Trail]]
Relation: TypeAlias = Literal["own", "goal", "origin"]
"""How a place relates to the branch.

- `own`: the branch was made for this item or in this conversation.
- `goal`: an item above the branch's own item.
- `origin`: a turn there has filed or asked for the work, or it is a goal above such an item.
"""

_NEAREST_FIRST: Final[tuple[Relation, ...]] = ("own", "goal", "origin")


def _item_name(id: str) -> str:
    return f"item {id}"


class ItemPlace(Struct, frozen=True):
    """An item in the lineage.

    `task` is a position in the tracker's log. The item's changes up to there are the order for the
    work, and only later ones can be objections.
    """

    item: Traced
    relation: Relation
    task: int

    @property
    def name(self) -> str:
        return _item_name(self.item.id)


class ConversationPlace(Struct, frozen=True):
    """A seat's conversation in the lineage, or a task that has no conversation.

    Messages up to `since` are the order for the work, and only later ones can be objections.
    `messages` has the id of each named task whose turn filed or asked for the work, and when it
    did. If such a task was cancelled, a person decides.
    """

    seat: str
    conversation: str
    since: datetime
    messages: tuple[tuple[str, datetime], ...] = ()
    is_origin: bool = False
    """A turn here has filed or asked for the work.

    That has made the node store who writes in this conversation, so that record must exist."""

    @property
    def name(self) -> str:
        return f"conversation {self.seat} {self.conversation}"


class _Link(Struct, frozen=True):
    """A step of the walk, to the place with the name `to`.

    If an agent has moved an item below a goal or away from it, the link to that goal is valid only
    from `since` or until `until`. None means no such limit.
    """

    to: str
    since: datetime | None = None
    until: datetime | None = None

    def holds_at(self, at: datetime) -> bool:
        return (self.since is None or self.since < at) and (self.until is None or at < self.until)


def roots_of(row: Landing) -> list[Origin]:
    """Return the places where the walk begins: the branch's own items and conversations."""
    source = row.source
    names = list(row.places or (row.chat,))
    if row.said:
        names.append(row.chat)
    if row.has_edits:
        names.append(source.conversation)
    names += (f"{TRACKER}:{key}" for key in (*row.keys, row.helps) if key)
    return [
        Origin(
            seat=row.seat,
            conversation=name,
            at=row.changed_at,
            # A task outside any conversation has no message that counts as the order.
            since=NEVER if event_of_log(name) else row.asked_at,
            was_asked=name == source.conversation and was_asked(row.seat, source.origin.chain),
        )
        for name in dict.fromkeys(names)
        if name
    ]


class Places:
    """Collects the places of one lineage in `items` and `conversations`, by their names.

    `gaps` has a phrase for each part that cannot be read, such as "ENG-1, which was purged".
    Methods raise LogRefusal and StoreUnavailable.
    """

    def __init__(self, host: Host, read_trail: ReadTrail) -> None:
        self.items: dict[str, ItemPlace] = {}
        self.conversations: dict[str, ConversationPlace] = {}
        self.gaps: list[str] = []
        self._host = host
        self._read_trail = read_trail
        self._links: dict[str, set[_Link]] = defaultdict(set)
        self._reached: dict[str, frozenset[str]] = {}

    async def pieces(self, roots: Iterable[Origin]) -> tuple[frozenset[str], ...]:
        """Walk back from each root, and return the names of the places that each walk has reached.

        The walks also fill `items`, `conversations` and `gaps`. Some callers want only those.

        One such set is a *piece*: a branch with the work of two unrelated items has two, and
        `automerge` must cover both. A conversation is no piece of its own if the branch has an item
        that was filed there. An item always is, so a part's `automerge` does not cover its goal.
        """
        found = []
        for root in roots:
            seen: set[str] = set()
            name = await self._follow(root, "own", seen)
            self._reached[name] = frozenset(seen)
            found.append((name, frozenset(seen)))
        return tuple(
            piece
            for name, piece in found
            if name in self.items or not any(piece < other for _, other in found)
        )

    def was_in_lineage(self, name: str, at: datetime) -> bool:
        """Whether the work descended from this place at that time, or was filed below it later.

        Only then does an `automerge` of that time cover it. Otherwise an agent could have any item
        merged, by moving it below a goal with `automerge`. Call `pieces` first.
        """
        roots = (root for root, reached in self._reached.items() if name in reached)
        return all(name in self._ancestors(root, at) for root in roots)

    def _ancestors(self, root: str, at: datetime) -> set[str]:
        """Return `root` and the places that it leads to, by the links that held at that time."""
        found, unread = set(), [root]
        while unread:
            if (name := unread.pop()) not in found:
                found.add(name)
                unread += (link.to for link in self._links[name] if link.holds_at(at))
        return found

    async def _follow(
        self, origin: Origin, relation: Relation, seen: set[str], filed: int = 0
    ) -> str:
        """Add the place of `origin` and all that it descends from, and put their names into `seen`.

        If the walk comes from an item that was filed in this place, `filed` is the position of that
        filing in the tracker's log. Otherwise it is 0. Return the place's name, or '' after a gap.
        """
        if len(seen) >= MAX_PLACES:
            self.gaps.append(f"more than {MAX_PLACES} items and conversations that lead to it")
            return ""
        kind, _, key = origin.conversation.partition(":")
        if kind == TRACKER:
            return await self._follow_item(key, relation, seen, filed)
        place = self._add_conversation(origin, relation)
        if place.name not in seen:
            seen.add(place.name)
            if event_of_log(origin.conversation) is not None:
                await self._follow_question(origin, place.name, seen)
        return place.name

    async def _follow_question(self, origin: Origin, name: str, seen: set[str]) -> None:
        """If the task `name` is a colleague's question, walk on to where that was asked."""
        asker = await self._stored(origin.conversation)
        if asker is None and origin.was_asked:
            asker = await upgrade.asker_of(self._host, origin.conversation)
        if asker is not None:
            self._links[name].add(_Link(await self._follow(asker, "origin", seen)))
        elif origin.was_asked:
            self.gaps.append(f"the conversation in which {origin.seat} was asked for it")

    async def _follow_item(self, key: str, relation: Relation, seen: set[str], filed: int) -> str:
        """Add the item and the goals above it, and walk on to where each was filed."""
        try:
            trail = await self._read_trail(key)
        except Rejected:
            self.gaps.append(f"{key}, which was purged")
            return ""
        first = trail.items[0]
        for item in trail.items:
            is_goal = item is not first
            place = ItemPlace(
                item,
                "goal" if is_goal and relation == "own" else relation,
                self._end_of_task(item, first.filing.position if is_goal else filed),
            )
            self._add_item(place)
            if place.name not in seen:
                seen.add(place.name)
                self._links[place.name] |= {
                    _Link(_item_name(one.goal), one.since, one.until) for one in item.goals
                }
                await self._follow_filing(item, seen)
        return _item_name(first.id)

    async def _follow_filing(self, item: Traced, seen: set[str]) -> None:
        if item.purged_goal:
            self.gaps.append(f"the goal {item.purged_goal}, which was purged")
        if not item.filing.turn:
            return
        if origin := await self._stored(item.filing.turn) or upgrade.filer_of(item):
            filed_in = await self._follow(origin, "origin", seen, item.filing.position)
            self._links[_item_name(item.id)].add(_Link(filed_in))
        else:
            self.gaps.append(f"the conversation in which {item.filing.by} has filed {item.key}")

    def _end_of_task(self, item: Traced, descendant: int) -> int:
        """Return the position in the tracker's log up to which the item's changes are the order.

        That is where the item was first assigned to an agent. Any assignee who is not a person
        counts, because a seat that has left the company may have been an agent. If the item never
        was, the result is 0: perhaps no agent has read its comments, so each may be an objection.

        `descendant` is the position at which the work below this item was filed, or 0. If that is
        earlier, the order ends there.
        """
        company = self._host.company()
        given = (one for one in item.assignments if one.new and not is_person(company, one.new))
        handed_over = next((one.position for one in given), 0)
        return min(handed_over, descendant or handed_over)

    async def _stored(self, name: str) -> Origin | None:
        try:
            return await ORIGINS.get(self._host.store, key_of(name))
        except UnreadableRow:
            self.gaps.append("the stored record of its origin")
            return None

    def _add_item(self, place: ItemPlace) -> None:
        """Add the item. If two walks reach it, keep the nearer relation and the earlier `task`."""
        known = self.items.get(place.name, place)
        relation = min(known.relation, place.relation, key=_NEAREST_FIRST.index)
        self.items[place.name] = ItemPlace(place.item, relation, min(known.task, place.task))

    def _add_conversation(self, origin: Origin, relation: Relation) -> ConversationPlace:
        """Add the conversation, merged with what an earlier walk has found of it, and return it."""
        place = ConversationPlace(origin.seat, origin.conversation, origin.since)
        known = self.conversations.get(place.name, place)
        messages = (*known.messages, *((id, origin.at) for id in origin.messages))
        is_origin = known.is_origin or relation == "origin"
        since = min(known.since, place.since)
        place = replace(place, since=since, messages=messages, is_origin=is_origin)
        self.conversations[place.name] = place
        return place
