"""Follows a branch's work back to each item and conversation that led to it.

A person's objection in any of these ancestors holds the merge. From an item the walk goes up to its
goals, and to wherever a turn ran that filed or changed it. From a colleague's question it goes to
where that was asked.

Each ancestor also has the moment at which an agent was given the work. What people wrote until then
is part of the agent's task. Only what they wrote later can be an objection.

An `Origin` says where a turn ran. Its `conversation` is `tracker:KEY` for an item, `event:ID` for a
single message outside any conversation, or else the name of a conversation, such as a chat. The
walk begins where the branch's own turns ran.
"""

from collections import defaultdict
from collections.abc import Iterable
from datetime import datetime
from typing import Final, Literal

from msgspec import Struct
from msgspec.structs import replace

from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.features.landing.checks.lineage import derived_origins
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.consent import Edge, name_of_item
from crewlet.features.landing.checks.machine.landing import NEVER, Landing
from crewlet.features.landing.checks.storage.acts import ORIGINS, Origin, key_of, was_asked
from crewlet.features.work.tracker.reads.ancestry import TracedItem
from crewlet.framework.domains.seats import is_person
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.domain import Rejected
from crewlet.turns.context import event_of_log

MAX_ANCESTORS: Final = 50
"""The most ancestors that one walk follows. Beyond that, a person decides."""

type Relation = Literal["own", "goal", "origin"]
"""How an ancestor relates to the branch.

- `own`: the branch was made for this item or in this conversation.
- `goal`: an item above the branch's own item.
- `origin`: a turn there has filed, changed or asked for the work, or it is a goal above such an
  item. The walk reaches these through the stored `Origin` of that turn.
"""

_NEAREST_FIRST: Final[tuple[Relation, ...]] = ("own", "goal", "origin")


class AncestorItem(Struct, frozen=True):
    """An item in the lineage.

    `task_end` is a position in the tracker's log. The item's changes up to there are part of the
    task, and only later ones can be objections.
    """

    item: TracedItem
    relation: Relation
    task_end: int

    @property
    def name(self) -> str:
        return name_of_item(self.item.id)

    @property
    def where(self) -> str:
        return f"on {'its goal ' if self.relation == 'goal' else ''}{self.item.key}"

    def is_part_of_task(self, act: Act) -> bool:
        """Whether the act came before an agent had the item."""
        is_tracker_change = bool(act.field)
        if is_tracker_change:
            return act.position <= self.task_end
        # Any other act, such as a mention in a chat, is no record of that log. Compare its time
        # with that of the assignment at `task_end`.
        return any(
            act.at <= one.at for one in self.item.assignments if one.position == self.task_end
        )


class AncestorConversation(Struct, frozen=True):
    """A seat's conversation in the lineage, or a single message outside any conversation.

    Messages up to `since` are part of the task, and only later ones can be objections.

    A sender who gives a message an id can cancel it later. `messages` has each such id whose turn
    filed or asked for the work, and when it did. After a cancel, a person decides about the merge.
    """

    seat: str
    conversation: str
    since: datetime
    messages: tuple[tuple[str, datetime], ...] = ()
    is_origin: bool = False
    """A turn here has filed or asked for the work.

    From then on the node records what people write here. So if that record is missing, it was lost.
    """

    @property
    def name(self) -> str:
        return f"conversation {self.seat} {self.conversation}"


def roots_of(landing: Landing) -> list[Origin]:
    """Return the ancestors where the walk begins: the branch's own items and conversations."""
    last_turn = landing.last_turn
    names = list(landing.worked_in or (landing.chat,))
    if landing.has_edits:
        names.append(last_turn.conversation)
    names += (f"{TRACKER}:{key}" for key in (*landing.keys, landing.delegated_from) if key)
    return [
        Origin(
            seat=landing.seat,
            conversation=name,
            at=landing.changed_at,
            # Outside a conversation there are no earlier messages, so any act can be an objection.
            since=NEVER if event_of_log(name) else landing.ordered_at,
            was_asked=name == last_turn.conversation
            and was_asked(landing.seat, last_turn.origin.chain),
        )
        for name in dict.fromkeys(names)
        if name
    ]


class Ancestors:
    """Collects the ancestors of one lineage in `items` and `conversations`, by their names.

    `links` lead from each ancestor to those that it descends from.
    `gaps` has a phrase for each part that cannot be read, such as "ENG-1, which was purged".
    Methods raise LogRefusal and StoreUnavailable.
    """

    def __init__(self, reads: ReadCache) -> None:
        self.items: dict[str, AncestorItem] = {}
        self.conversations: dict[str, AncestorConversation] = {}
        self.links: dict[str, set[Edge]] = defaultdict(set)
        self.gaps: list[str] = []
        self._reads = reads
        self._host = reads.host

    async def walk(self, roots: Iterable[Origin]) -> tuple[str, ...]:
        """Walk back from each root, and return the roots' names in the lineage."""
        return tuple([await self._follow(root, "own", set()) for root in roots])

    async def _link(
        self, name: str, origin: Origin, visited: set[str], position: int = 0, *, is_filing: bool
    ) -> None:
        """Walk on from the ancestor `name` to where a turn ran that has filed or changed it.

        `automerge` in a conversation covers what was filed or asked for there. `automerge` on an
        item covers its parts, but not other items that its turns file.
        """
        is_item = origin.conversation.startswith(f"{TRACKER}:")
        to = await self._follow(origin, "origin", visited, position)
        self.links[name].add(Edge(to, carries_automerge=is_filing and not is_item))

    async def _follow(
        self, origin: Origin, relation: Relation, visited: set[str], write_position: int = 0
    ) -> str:
        """Add the ancestor at `origin` and all above it, and put their names into `visited`.

        If the walk comes from an item that a turn here has filed or changed, `write_position` is
        the position of that write. Otherwise it is 0. Return the ancestor's name, or '' after a
        gap.
        """
        if len(visited) >= MAX_ANCESTORS:
            self.gaps.append(f"more than {MAX_ANCESTORS} items and conversations that lead to it")
            return ""
        kind, _, key = origin.conversation.partition(":")
        if kind == TRACKER:
            return await self._follow_item(key, relation, visited, write_position)
        ancestor = self._add_conversation(origin, relation)
        if ancestor.name not in visited:
            visited.add(ancestor.name)
            if event_of_log(origin.conversation) is not None:
                await self._follow_question(origin, ancestor.name, visited)
        return ancestor.name

    async def _follow_question(self, origin: Origin, name: str, visited: set[str]) -> None:
        """If the message `name` is a colleague's question, walk on to where that was asked."""
        asker = await self._stored_origin(origin.conversation)
        if asker is None and origin.was_asked:
            asker = await derived_origins.asker_of(self._host, origin.conversation)
        if asker is not None:
            await self._link(name, asker, visited, is_filing=True)
        elif origin.was_asked:
            self.gaps.append(f"the conversation in which {origin.seat} was asked for it")

    async def _follow_item(
        self, key: str, relation: Relation, visited: set[str], write_position: int
    ) -> str:
        """Add the item and the goals above it, and walk on to where each was filed."""
        try:
            ancestry = await self._reads.ancestry(key)
        except Rejected:
            self.gaps.append(f"{key}, which was purged")
            return ""
        first = ancestry[0]  # the item `key` itself; its goals follow
        for item in ancestry:
            is_goal = item is not first
            ancestor = AncestorItem(
                item,
                "goal" if is_goal and relation == "own" else relation,
                self.end_of_task(item, first.filing.position if is_goal else write_position),
            )
            self._add_item(ancestor)
            if ancestor.name not in visited:
                visited.add(ancestor.name)
                self.links[ancestor.name] |= {
                    Edge(name_of_item(one.goal), True, one.since, one.until) for one in item.goals
                }
                await self._follow_filing(item, visited)
                # Follow the turns that changed the item from elsewhere. A turn that ran on the item
                # itself has stored no origin for its change, which is no gap.
                for write in item.writes:
                    if origin := await self._stored_origin(write.turn):
                        await self._link(
                            ancestor.name, origin, visited, write.position, is_filing=False
                        )
        return name_of_item(first.id)

    async def _follow_filing(self, item: TracedItem, visited: set[str]) -> None:
        """If an agent has filed the item, walk on to where that turn ran."""
        if item.purged_goal:
            self.gaps.append(f"the goal {item.purged_goal}, which was purged")
        if not item.filing.turn:
            return
        if origin := await self._stored_origin(item.filing.turn) or derived_origins.filer_of(item):
            await self._link(
                name_of_item(item.id), origin, visited, item.filing.position, is_filing=True
            )
        else:
            self.gaps.append(f"the conversation in which {item.filing.by} has filed {item.key}")

    def end_of_task(self, item: TracedItem, filed_below_at: int = 0) -> int:
        """Return the position in the tracker's log up to which changes are part of the task.

        That is where the item was first assigned to an agent. Any assignee who is not a person
        counts, because a seat that has left the company may have been an agent. If the item never
        was, the result is 0: perhaps no agent has read its comments, so each may be an objection.

        `filed_below_at` is the position at which the work below this item was filed, or 0. If that
        is earlier, it is returned instead, because that work cannot reflect later comments.
        """
        company = self._host.company()
        given = (one for one in item.assignments if one.new and not is_person(company, one.new))
        handed_over = next((one.position for one in given), 0)
        return min(handed_over, filed_below_at or handed_over)

    async def _stored_origin(self, name: str) -> Origin | None:
        try:
            return await self._reads.row(ORIGINS, key_of(name))
        except UnreadableRow:
            self.gaps.append("the stored record of its origin")
            return None

    def _add_item(self, ancestor: AncestorItem) -> None:
        """Add the item. If it is reached twice, keep the nearer relation and earlier `task_end`."""
        known = self.items.get(ancestor.name, ancestor)
        relation = min(known.relation, ancestor.relation, key=_NEAREST_FIRST.index)
        self.items[ancestor.name] = AncestorItem(
            ancestor.item, relation, min(known.task_end, ancestor.task_end)
        )

    def _add_conversation(self, origin: Origin, relation: Relation) -> AncestorConversation:
        """Add the conversation, merged with what an earlier walk has found of it, and return it."""
        ancestor = AncestorConversation(origin.seat, origin.conversation, origin.since)
        known = self.conversations.get(ancestor.name, ancestor)
        messages = (*known.messages, *((id, origin.at) for id in origin.messages))
        is_origin = known.is_origin or relation == "origin"
        since = min(known.since, ancestor.since)
        ancestor = replace(ancestor, since=since, messages=messages, is_origin=is_origin)
        self.conversations[ancestor.name] = ancestor
        return ancestor
