"""Decides from an item's history whether a seat's work on it may begin or go on. No I/O.

Two things are compared: a `Cause`, the change for which the seat was woken, and each `Act` in the
item's history. An act that ends the work and is later than the cause overrules it.

For example, ENG-7 is assigned to a seat, and a person drops it while that message still waits. The
assignment would cause a turn. But the drop is later and has ended the work, so the turn is skipped.
"""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from msgspec import Struct

from crewlet.features.work.tracker.eligibility import STOPPED, Act, Eligibility
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.plans import PLAN
from crewlet.sources.native import FOLLOWED, UNBLOCKED, UNCLAIMED

PURGED: Final = "purged"
ROUTE: Final = "route"
"""The reason for a wake that a route of the company file has caused."""

_BEGINS_WORK: Final = ("assigned", UNBLOCKED, UNCLAIMED)
"""The reasons for a wake that ask the seat to start work on the item."""
_ASKS_FOR_WORK: Final = ("created", "comment", "state", "assignee", "parent")
"""The fields whose change by a person shows that they still want a dropped goal's part."""


class Cause(Struct, frozen=True, kw_only=True):
    """Why a seat would work on the item.

    Usually that is the change at `position` in the tracker's log. If `position` is 0, it is
    something else, such as a result that the seat asked for, and the time `at` orders it among the
    changes.

    - `reason`: why the seat is woken, such as "assigned" or FOLLOWED.
    - `mentions`: the change's text names the seat.
    - `to_others`: it addresses another seat.
    - `is_notice`: it is a comment of the node.
    - `is_automatic`: a forge sent it, and no person.
    - `part`: the key of a part of the item that has closed.
    """

    at: datetime
    position: int = 0
    reason: str = ""
    sender: str = ""
    mentions: bool = False
    to_others: bool = False
    is_notice: bool = False
    is_automatic: bool = False
    part: str = ""

    def precedes(self, act: Act) -> bool:
        return self.position < act.position if self.position else self.at <= act.at


@dataclass(frozen=True)
class Rules:
    """The rules for one seat and one item. `is_agent(name)` says whether an author is an agent."""

    item: Eligibility
    is_agent: Callable[[str], bool]

    @property
    def acts_of_people(self) -> list[Act]:
        return [act for act in self.item.acts if act.is_by_person(self.is_agent)]

    @property
    def ending(self) -> Act | None:
        """The latest act of another author that ended the seat's work, even if work resumed."""
        acts = (act for act in reversed(self.item.acts) if not self._is_own(act))
        return next(filter(self.ends_work, acts), None)

    @property
    def unseen_ending(self) -> Act | None:
        """The `ending` that the seat does not know of yet, as it has finished no turn since."""
        act = self.ending
        return act if act is not None and act.at >= self.item.worked_at else None

    @property
    def has_worked(self) -> bool:
        return self.item.worked_at.timestamp() > 0

    @property
    def goal_to_ask_about(self) -> str:
        """The key of a dropped item above this one, if a person must confirm the work first.

        Otherwise it is ''. No question is needed once the seat has worked on the item, or a person
        has acted on it after the drop.
        """
        item = self.item
        goal = item.dropped_goal
        is_to_start = item.state in OPEN_STATES and item.assignee in ("", item.seat)
        if goal is None or not is_to_start or self.has_worked:
            return ""
        later = (act for act in self.acts_of_people if act.position > goal.position)
        return "" if any(act.field in _ASKS_FOR_WORK for act in later) else goal.key

    def ends_work(self, act: Act) -> bool:
        """Whether this act stops the seat, takes the item from it, or closes or purges the item."""
        seat = self.item.seat
        if act.field == "assignee":
            return act.old == seat
        if act.field == STOPPED:
            return act.new.partition(" ")[0] == seat
        if not _closes(act):
            return act.field == PURGED
        # If an agent closes the item, that ends only the assignee's work, and not even that if it
        # accepts a review.
        is_accepted = act.old == "review" and act.new == "done"
        return act.is_by_person(self.is_agent) or (self.item.assignee == seat and not is_accepted)

    def overruling(self, cause: Cause) -> Act | None:
        """Return the later act because of which `cause` no longer asks for work, if any."""
        if (act := self.ending) and (act.field == PURGED or cause.precedes(act)):
            return act
        # The pull request of an accepted item must still pass its CI.
        if act and cause.is_automatic and self.item.state != "done":
            return act if self._still_blocks_wake(act, cause) else None
        if cause.reason != UNCLAIMED or self.item.assignee in ("", self.item.seat):
            return None
        # The seat was woken to take a free item, and that has been given to another seat since.
        assigned = [act for act in self.item.acts if act.field == "assignee"]
        return next((act for act in assigned[-1:] if act.by != self.item.seat), None)

    def why_needless(self, cause: Cause) -> str:
        """Say why a change that no later act has overruled still gets no turn, or return ''."""
        item = self.item
        acts = [act for act in item.acts if act.position == cause.position]
        is_addressed = cause.reason not in (FOLLOWED, ROUTE)  # the wake is for this seat itself
        if any(act.field == STOPPED for act in acts):
            return "a stop wakes no seat"
        if cause.is_notice and cause.reason == FOLLOWED:
            return "a comment of the node wakes only the seats that it addresses"
        if any(map(_closes, acts)) and not is_addressed:
            is_awaited = item.has_parent or cause.reason == ROUTE
            return "" if is_awaited else "closing wakes only the seats that waited for the item"
        if self._is_written_to_assignee(cause):
            return ""
        if (act := self.ending) and self._still_blocks_wake(act, cause):
            return describe_ending(act, item.key)
        if cause.part:
            return "" if item.state in OPEN_STATES else f"{item.key} is {item.state}"
        if self._is_report_to_follower(cause):
            return "the result of a closed item wakes only the seats that waited for it"
        is_for_worker = cause.reason in _BEGINS_WORK or (
            cause.reason == FOLLOWED and item.assignee == item.seat
        )
        if item.is_blocked and is_for_worker and not (cause.mentions or item.is_asked):
            return f"{item.key} waits for a blocker"
        return ""

    def needs_recap(self, cause: Cause) -> bool:
        """Whether the turn must be told of earlier changes, which may have started no turn."""
        item = self.item
        if cause.reason in (UNBLOCKED, UNCLAIMED):
            return True
        if cause.reason == "answered" and item.assignee == item.seat and not self.has_worked:
            return True  # the node has asked whether to start
        return bool(self.unseen_ending or item.is_blocked or item.dropped_goal)

    def addresses(self, cause: Cause) -> bool:
        """Whether the seat must act on a change that reaches it only as a follower."""
        if self._is_written_to_assignee(cause):
            return True
        if self.item.assignee != self.item.seat or self.item.state not in OPEN_STATES:
            return False
        is_new_task = not self._fields_by_person(cause).isdisjoint(("body", "state"))
        return (is_new_task and self.item.state != "review") or self.unseen_ending is not None

    def _still_blocks_wake(self, ending: Act, cause: Cause) -> bool:
        """Whether `ending`, which came before `cause`, still keeps `cause` from waking the seat.

        After a person has stopped the seat, nothing wakes it until a person acts on the item again.

        After a reassignment, the seat is not woken merely because it follows the item, or to take a
        free item.

        After a closing, it is not woken as a follower. If a person has closed the item, only a
        person's change or a route wakes it.
        """
        item = self.item
        if ending.field == STOPPED:
            return all(act.position <= ending.position for act in self._acts_but_stops())
        if ending.field == "assignee":
            return item.assignee != item.seat and cause.reason in (FOLLOWED, UNCLAIMED)
        if item.state in OPEN_STATES or cause.reason == ROUTE:
            return False
        is_outranked = ending.is_by_person(self.is_agent) and not self._fields_by_person(cause)
        return cause.reason == FOLLOWED or is_outranked

    def _is_report_to_follower(self, cause: Cause) -> bool:
        """Whether `cause` is only the agent's closing answer, which reaches the seat as a follower.

        That answer is posted after the item was closed, as a change of its own.
        """
        item = self.item
        if item.state in OPEN_STATES or item.has_parent or cause.reason != FOLLOWED:
            return False
        return cause.sender == item.assignee and self.is_agent(cause.sender)

    def _acts_but_stops(self) -> list[Act]:
        return [act for act in self.acts_of_people if act.field != STOPPED]

    def _is_written_to_assignee(self, cause: Cause) -> bool:
        """Whether `cause` is a person's comment on the seat's own item, and not to others."""
        is_assignee = self.item.assignee == self.item.seat
        return is_assignee and not cause.to_others and "comment" in self._fields_by_person(cause)

    def _fields_by_person(self, cause: Cause) -> set[str]:
        """Return the fields that `cause` has changed, if a person made that change."""
        return {act.field for act in self.acts_of_people if act.position == cause.position}

    def _is_own(self, act: Act) -> bool:
        """Whether the act was made in a turn by the seat itself, or by the node on its behalf.

        The node writes under names of its own, for example after a check.
        """
        return bool(act.turn) and (act.by == self.item.seat or not self.is_agent(act.by))


def _closes(act: Act) -> bool:
    return act.field == "state" and act.new not in OPEN_STATES


def describe_ending(ending: Act, key: str) -> str:
    """Say who ended the work, and how."""
    if ending.field == "state":
        return f"{ending.by} closed {key} as {ending.new}"
    if ending.field == "assignee":
        return f"{ending.by} assigned {key} to {ending.new or 'no seat'}"
    if ending.field == STOPPED:
        return f"{ending.by} stopped the work on {key}"
    if ending.field == PLAN:
        return f"{ending.by} made {key} wait for a yes to its plan"
    return f"{ending.by} purged {key}"
