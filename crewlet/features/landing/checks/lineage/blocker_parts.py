"""Decides what a move of waiting work into its blocker means. No I/O.

Such a move must neither free the work from the blocker, nor make the work wait for itself.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from datetime import datetime

from crewlet.features.landing.checks.lineage.ancestors import AncestorItem
from crewlet.features.landing.checks.machine.landing import NEVER
from crewlet.features.work.tracker.reads.ancestry import Blocking, Part, TracedItem


def has_own_work(blocker: Blocking, ancestors: Sequence[AncestorItem]) -> bool:
    """Whether the work is a part of the blocker, at any depth.

    It must be one now, and also without agents' moves since a person has linked the blocker.
    """
    raised = blocker.raised
    linked_at = raised.at if raised.field == "blocked_by" and not raised.turn else NEVER
    history = [(one.item.id, goal) for one in ancestors for goal in one.item.goals]
    now = [(id, goal.goal) for id, goal in history if goal.until is None]
    when_linked = [
        (id, goal.goal)
        for id, goal in history
        if goal.since is None or goal.since < linked_at
        if goal.until is None or goal.until > linked_at
    ]
    own = [one.item.id for one in ancestors if one.relation == "own"]
    goals = _reached(own, now) & _reached(own, when_linked)
    return any(one.item.key == blocker.key and one.item.id in goals for one in ancestors)


def awaited(blocker: Blocking, waiting: set[str], traced: Collection[TracedItem]) -> list[Part]:
    """Return the parts of a closed blocker that the items with the ids `waiting` have waited for.

    That leaves out what came with one of them when it joined the closed blocker. A part that has
    joined in any other way still counts, wherever an agent moves it or the waiting items later.
    """
    top = [one.id for one in traced if one.key == blocker.key]
    if not top or blocker.closing is None:
        return list(blocker.parts)
    history = sorted(link for one in traced for link in _links_to(one))
    kept = [link for at, link in history if at <= blocker.closing.at]
    outside = waiting - _reached(top, kept)
    for link in (link for at, link in history if at > blocker.closing.at):
        if outside.isdisjoint(_reached(top, [*kept, link])):
            kept.append(link)
    came_along = _reached(top, [link for _, link in history]) - _reached(top, kept)
    return [one for one in blocker.parts if one.id not in came_along]


def _links_to(item: TracedItem) -> Iterator[tuple[datetime, tuple[str, str]]]:
    """Yield when the item has joined each of its goals, with the goal's id and its own."""
    moves_by_people = (one.act.at for one in item.changes if one.act.field == "parent")
    placed_at = max(moves_by_people, default=item.filing.at)
    return ((one.since or placed_at, (one.goal, item.id)) for one in item.goals)


def _reached(starts: Iterable[str], links: Sequence[tuple[str, str]]) -> set[str]:
    """Return `starts` and all that the links lead to from them. The links may form a circle."""
    found = set(starts)
    while more := {to for origin, to in links if origin in found} - found:
        found |= more
    return found
