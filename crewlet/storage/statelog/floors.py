"""Tracks the lowest position of each log that a read by this node's seats must include.

That position covers the node's own writes, and the changes that woke its seats. Otherwise a turn
could be woken for a comment and then not find it.
"""

from crewlet.storage.statelog.position import Position


class Floors:
    """One floor for each log. A floor only rises, and never affects a read of another log."""

    def __init__(self) -> None:
        self._floors: dict[str, Position] = {}

    def of(self, stream: str) -> Position | None:
        return self._floors.get(stream)

    def raise_to(self, position: Position) -> None:
        floor = self._floors.get(position.stream)
        if floor is None or floor < position:
            self._floors[position.stream] = position
