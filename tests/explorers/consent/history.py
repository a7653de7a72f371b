"""What people and agents have done in a story, in order. It imports nothing of the product.

A place is an item's key, or `SEAT/NAME` for a chat or a colleague's question. Times count acts.
Where the rules leave open what an act means, it is recorded as not `certain`: it then neither
forbids a merge nor lets the oracle demand one.
"""

import math
from collections import defaultdict
from dataclasses import dataclass, field, replace
from typing import Literal

PEOPLE = ("ada", "bob")
AGENTS = ("lead", "dev")
CLOSED = ("done", "dropped")
NEVER = math.inf

NO_OBJECTION = ("priority", "due", "budget", "assignee", "followers", "blocked_by")
"""The fields that a person may change without objecting."""
NO_INFLUENCE = ("priority", "due", "followers")
"""The fields that a turn may change without bringing its own place into the lineage."""

type Kind = Literal["words", "no", "brake", "lift", "automerge", "yes"]
"""A `lift` is the end of a blocker that a person must accept."""


@dataclass(frozen=True)
class Act:
    """`version` is that of the place's work. `shown` is all that the giver of a yes has seen."""

    at: int
    by: str
    kind: Kind
    place: str
    text: str = ""
    certain: bool = True
    closes: bool = False
    is_never_task: bool = False
    version: int = 0
    shown: str = field(default="", repr=False)


@dataclass(frozen=True)
class Turn:
    seat: str
    place: str
    began: int


@dataclass
class Link:
    """Leads from a place to its goal, or to the place of a turn that has written it."""

    to: str
    kind: Literal["part", "moved by an agent", "filed", "asked", "changed"]
    at: int
    since: int = 0
    until: float = NEVER
    cut_by_agent: bool = False

    @property
    def is_to_goal(self) -> bool:
        return self.kind in ("part", "moved by an agent")


@dataclass
class Item:
    filed_at: int
    filed_by: str
    state: str = "todo"
    assignee: str = ""
    first_given: float = NEVER
    given_to: str = ""
    """The seat to which a person last assigned it."""
    closed_by: str = ""
    closed_at: int = 0
    blockers: dict[str, tuple[str, int]] = field(default_factory=dict)
    """Who has linked each, and when."""


@dataclass
class Work:
    """The branch of a place. Its versions count from 1, and each is another change."""

    began: int = 0
    pushed: int = 0
    pushed_at: int = 0
    changed_at: int = 0
    offered: int = 0
    merged: int = 0
    merged_at: int = 0
    claimed_at: int = 0
    read_at_claim: str = field(default="", repr=False)
    is_finished: bool = False
    """The agent's last turn here has read its news, and has called the work done."""
    disturbed_at: int = 0
    """When something happened that may need a person, such as an agent's move of the item."""


class History:
    def __init__(self, mode: str):
        self.mode = mode
        self.now = 0
        self.calls: list[tuple[int, int]] = []
        """When each step of a person began, and when its acts were noted."""
        self.is_forge_unread = False
        """The node may take an unread post for later than a yes, since the clocks may differ."""
        self.acts: list[Act] = []
        self.items: dict[str, Item] = {}
        self.links: dict[str, list[Link]] = defaultdict(list)
        self.work: dict[str, Work] = defaultdict(Work)

    def tick(self) -> int:
        self.now += 1
        return self.now

    def act(self, by: str, kind: Kind, place: str, text: str = "", **more) -> None:
        more.setdefault("version", self.work[place].offered)
        if self.is_forge_unread and kind in ("yes", "automerge"):
            more["certain"] = False
        self.acts.append(Act(self.tick(), by, kind, place, text, **more))

    def take_back(self, acts: list[Act]) -> None:
        """A comment is deleted. Its yes ends, and its objection may still count."""
        self.acts = [one for one in self.acts if one not in acts]
        for one in acts:
            self.act(one.by, "no" if one.kind == "no" else "words", one.place, certain=False)

    def accept_plan(self, by: str) -> None:
        """It may end its giver's words. The stories of plans say which."""
        own = ("words", "no")
        self.acts = [
            replace(one, certain=False) if one.by == by and one.kind in own else one
            for one in self.acts
        ]

    def erase(self, chat: str) -> None:
        """Its acts still count, but their texts can be shown no more."""
        texts = {one.text for one in self._acts_on(chat)}
        self.acts = [replace(x, text="") if x.text in texts else x for x in self.acts]

    def is_open_item(self, key: str) -> bool:
        return key in self.items and self.is_open(key)

    def start_of(self, turn: Turn) -> int:
        """A message may wake a turn before its own call has returned. It still came first."""
        return next((end for start, end in self.calls if start < turn.began <= end), turn.began)

    def disturb(self, place: str) -> None:
        self.work[place].disturbed_at = self.tick()

    def link(self, place: str, kind, turn: Turn) -> None:
        if place != turn.place:
            self.links[place].append(Link(turn.place, kind, self.tick(), since=self.start_of(turn)))

    def is_open(self, place: str) -> bool:
        return place not in self.items or self.items[place].state not in CLOSED

    def upwards(self, place: str, *, as_filed: bool = False) -> list[str]:
        """Return the place and each goal above it. `as_filed` stops at an agent's move."""
        for link in self.links[place]:
            if link.until == NEVER and (link.kind == "part" if as_filed else link.is_to_goal):
                return [place, *self.upwards(link.to, as_filed=as_filed)]
        return [place]

    def was_part(self, key: str, goal: str, seen=()) -> bool:
        goals = {link.to for link in self.links[key] if link.is_to_goal}.difference(seen)
        return goal in goals or any(self.was_part(one, goal, (*seen, key)) for one in goals)

    def was_put_below(self, key: str, goal: str, until: float, seen=()) -> bool:
        """Like `was_part`, but an agent's move counts only before `until`."""
        links = (x for x in self.links[key] if x.is_to_goal and (x.kind == "part" or x.at < until))
        goals = {link.to for link in links}.difference(seen)
        return goal in goals or any(self.was_put_below(x, goal, until, (*seen, key)) for x in goals)

    def needs(self, key: str, seen=()) -> set[str]:
        """Return the item with its parts and blockers, at any depth."""
        below = {*self.parts_of(key), *self.items[key].blockers}.difference(seen)
        return {key}.union(*(self.needs(one, (*seen, key)) for one in below))

    def parts_of(self, key: str) -> list[str]:
        return [one for one in self.items if self.upwards(one)[1:2] == [key]]

    def filed(self, by: str, turn: Turn | None, key: str) -> None:
        self.items[key] = Item(self.tick(), by)
        if turn:
            self.link(key, "filed", turn)

    def changed(self, by: str, turn: Turn | None, key: str, name: str, old, new, is_new: bool):
        """Take a change of a field, by a person, a turn or the node. `is_new` is for a filing."""
        item = self.items[key]
        if name == "plan":
            self.act(by, "words", key, certain=False)
            return
        if name == "assignee":
            item.assignee = new or ""
            if by in PEOPLE:
                item.given_to = new or ""
            if new in AGENTS:
                item.first_given = min(item.first_given, self.tick())
            if old in AGENTS:
                self.disturb(key)
        elif name == "parent":
            self._move(key, new, by_agent=bool(turn) and not is_new)
        elif name == "blocked_by":
            self._block(by, key, old, new)
        elif name == "state":
            self._set_state(by, key, new)
        if is_new:
            return
        if by in PEOPLE and name not in NO_OBJECTION:
            is_acceptance = (name, old, new) == ("state", "review", "done")
            self.act(by, "words", key, closes=new == "dropped", certain=not is_acceptance)
        if turn and name not in NO_INFLUENCE:
            self.link(key, "changed", turn)

    def _move(self, key: str, goal: str | None, *, by_agent: bool) -> None:
        for link in self.links[key]:
            if link.is_to_goal and link.until == NEVER:
                link.until, link.cut_by_agent = self.tick(), by_agent
        if goal:
            kind = "moved by an agent" if by_agent else "part"
            self.links[key].append(Link(goal, kind, self.tick()))

    def _block(self, by: str, key: str, removed: str | None, added: str | None) -> None:
        blockers = self.items[key].blockers
        for one in removed.split(", ") if removed else ():
            linked_by, _ = blockers.pop(one)
            if by not in PEOPLE:
                is_held = linked_by in PEOPLE and self.is_open(one) and not self.was_part(one, key)
                self.act(by, "lift", key, certain=is_held)
        for one in added.split(", ") if added else ():
            blockers[one] = by, self.tick()
            if not self.is_open(one):  # its drop or closing counts also for a later link
                self.act(by, "lift", key, certain=False)
                self._note_drop(one, key)
            for yes in self.acts if by in PEOPLE else ():
                if yes.kind == "yes":  # it may have ended, even if the blocker goes again
                    self.disturb(yes.place)

    def _set_state(self, by: str, key: str, state: str) -> None:
        item, was_open = self.items[key], self.is_open(key)
        item.state = state
        if by in PEOPLE or by in AGENTS or not was_open:
            self.disturb(key)
        for blocked, other in self.items.items():
            if key in other.blockers and not was_open:  # it may be reopened or dropped after all
                self.act(by, "lift", blocked, certain=False)
        if state not in CLOSED or not was_open:
            return
        item.closed_by, item.closed_at = by, self.tick()
        if state == "dropped":
            self.act(by, "brake", key, certain=False)
        for blocked, other in self.items.items():
            if key in other.blockers:
                self._end_blocker(by, key, blocked, is_persons=other.blockers[key][0] in PEOPLE)

    def _end_blocker(self, by: str, key: str, blocked: str, *, is_persons: bool) -> None:
        item, work, is_part = self.items[key], self.work[key], self.was_part(key, blocked)
        if by in PEOPLE and item.state == "dropped":
            self._note_drop(key, blocked)
        elif by in PEOPLE:
            if work.pushed > work.merged:  # the next branch starts from that work
                self.act(by, "lift", blocked, certain=False)
        elif not (item.given_to in AGENTS and self.is_finished(key)):
            # An item without an assignee goes to the lead, and a yes accepts what an agent did.
            acts = (one for one in self._acts_on(key) if one.by in PEOPLE)
            may_be_given = not item.given_to or any(x.kind in ("yes", "automerge") for x in acts)
            is_doubtful = is_part or (may_be_given and self.is_finished(key))
            self.act(by, "lift", blocked, certain=is_persons and not is_doubtful)
        elif item.assignee != item.given_to or (by in AGENTS and by != item.assignee):
            self.act(by, "lift", blocked, certain=False)

    def _note_drop(self, blocker: str, key: str) -> None:
        """A person's drop of a blocker is words, also if it came before the item or the link."""
        item = self.items[blocker]
        if item.state == "dropped" and item.closed_by in PEOPLE:
            how = {"certain": not self.was_part(blocker, key), "is_never_task": True}
            self.acts.append(Act(item.closed_at, item.closed_by, "words", key, **how))

    def _acts_on(self, place: str) -> list[Act]:
        return [one for one in self.acts if one.place == place]

    def is_finished(self, key: str) -> bool:
        item, work = self.items[key], self.work[key]
        if item.state in CLOSED and item.closed_by in PEOPLE:
            return True
        is_done = item.state == "done" and work.offered <= work.merged
        return is_done and all(map(self.is_finished, self.parts_of(key)))
