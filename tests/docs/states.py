"""Shared code of the generated state machine pages: exploration and diagram."""

from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Any

type Transition = tuple[str, str, str]
type Found = dict[Transition, list[str]]

MOST_NAMED = 4


class Walk:
    """Tries every input in every reachable situation and records the transitions.

    `moves` yields, for each legal input, its name, the resulting machine and its effects' names.
    `situation` returns the part of a machine's state that matters to the page.
    """

    def __init__(
        self,
        begin: Any,
        moves: Callable[[Any], Iterable[tuple[str, Any, Sequence[str]]]],
        situation: Callable[[Any], Hashable],
        state: Callable[[Any], str],
        most_steps: int,
    ) -> None:
        self.found: Found = {}
        seen = {situation(begin)}
        todo = [begin]
        for _ in range(most_steps):
            reached = []
            for before in todo:
                for name, after, words in moves(before):
                    self._note((state(before), name, state(after)), words)
                    if situation(after) not in seen:
                        seen.add(situation(after))
                        reached.append(after)
            todo = reached
        assert not todo, "most_steps is too small to reach every situation"

    def _note(self, transition: Transition, words: Sequence[str]) -> None:
        noted = self.found.setdefault(transition, [])
        line = " ".join(words) or "-"
        if line not in noted:
            noted.append(line)


def diagram(found: Found, first: str, last: str = "") -> list[str]:
    """Return a Mermaid diagram with one arrow per pair of states, labelled with its inputs."""
    arrows: dict[tuple[str, str], list[str]] = {}
    for state, name, after in sorted(found):
        if state != after:
            arrows.setdefault((state, after), []).append(name)
    lines = ["```mermaid", "stateDiagram-v2", f"    [*] --> {first}"]
    for (state, after), names in arrows.items():
        more = " ..." if len(names) > MOST_NAMED else ""
        lines.append(f"    {state} --> {after}: {', '.join(names[:MOST_NAMED])}{more}")
    return [*lines, *([f"    {last} --> [*]"] if last else []), "```"]
