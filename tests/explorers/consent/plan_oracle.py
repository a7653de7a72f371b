"""Which items must certainly wait for a plan's yes. It imports nothing of the product.

It follows docs/reference/plans.md from what people and agents do, and never reads the node's own
record of a plan. Where the page leaves room, an item does not wait here.
"""

from dataclasses import dataclass

from tests.explorers.consent.history import PEOPLE, History, Turn

WRITING_TOOLS = {f"workspace_{one}" for one in ("run", "create", "edit", "push", "finish")}


@dataclass(frozen=True)
class Wait:
    """`since` is just before the step that began it. A new part `is_silent` until a comment."""

    since: int
    by: str
    is_silent: bool = False


class Plans:
    """`goals` has the goal of each item's plan, and when it joined. `asked_on` has, for each
    question to a colleague, the place in which it was asked."""

    def __init__(self, history: History):
        self._history = history
        self.goals: dict[str, tuple[str, int]] = {}
        self.waits: dict[str, Wait] = {}
        self.asked_on: dict[str, str] = {}
        self.accepted_at: dict[str, int] = {}
        self.step_began = 0

    def item_of(self, place: str) -> str:
        while place in self.asked_on:
            place = self.asked_on[place]
        return place

    def _add(self, key: str, goal: str, by: str, *, is_silent: bool = False) -> None:
        self.goals.setdefault(key, (goal, self.step_began))
        self.waits.setdefault(key, Wait(self.step_began, by, is_silent))

    def _goal_of(self, turn: Turn | None) -> str:
        goal, since = self.goals.get(self.item_of(turn.place), ("", 0)) if turn else ("", 0)
        return goal if turn and turn.began > since else ""

    def ask_for(self, by: str, key: str) -> None:
        """The item waits, and so does all below it that has no plan of its own."""
        if self.goals.get(key, ("",))[0] == key and key in self.waits:
            return
        below = [key]
        for one in below:
            parts = self._history.parts_of(one)
            below += (part for part in parts if self.goals.get(part, ("",))[0] != part)
        for one in filter(self._history.is_open, below):
            self.goals.pop(one, None)
            self._add(one, key, by)
        if wait := self.waits.get(key):  # its agent is woken to draft that plan
            self.waits[key] = Wait(wait.since, wait.by)

    def clear(self, key: str) -> None:
        for one, (goal, _) in list(self.goals.items()):
            if key in (one, goal):
                del self.goals[one]
                self.waits.pop(one, None)

    def filed(self, by: str, turn: Turn | None, key: str) -> None:
        if goal := self._goal_of(turn):
            self._add(key, goal, by, is_silent=True)

    def changed(self, by: str, turn: Turn | None, key: str, name: str, new) -> None:
        if name == "comment" and key in self.waits:
            self.waits[key] = Wait(self.waits[key].since, self.waits[key].by)
        if not self._history.is_open(key) or not (turn or by in PEOPLE):
            return
        is_outside = not any(one in self.goals for one in self._history.upwards(key))
        if turn and name in ("title", "body") and key in self.goals:
            self._add(key, self.goals[key][0], by)
        elif name == "assignee" and new and is_outside and (goal := self._goal_of(turn)):
            self._add(key, goal, by)
        elif name == "parent" and new in self.waits and key not in self.goals:
            self._add(key, self.goals[new][0], by)

    def accept(self, by: str, goal: str, shown: set[str] | None) -> None:
        """The yes is for the items `shown`, and for its giver's own. None stands for all."""
        for key, wait in list(self.waits.items()):
            is_here = self.goals[key][0] == goal
            if key in (shown or ()) or (is_here and (shown is None or wait.by == by)):
                del self.waits[key]
                self.accepted_at[key] = self._history.tick() if shown else 0

    def note_turn(self, turn: Turn, tools: set[str]) -> None:
        """`accepted_at` keeps only the items on which no turn could write since their yes."""
        if tools & WRITING_TOOLS:
            self.accepted_at.pop(turn.place, None)

    def why_forbidden(self, turn: Turn, tools: set[str]) -> str:
        """Say why this turn must not run with these tools, or return ''."""
        key = self.item_of(turn.place)
        if (wait := self.waits.get(key)) is None or turn.began <= wait.since:
            return ""
        if writing := tools & WRITING_TOOLS:
            return f"{turn.seat} has {min(writing)} on {key} before its plan's yes"
        return f"{key} has woken {turn.seat} before its plan's yes" if wait.is_silent else ""
