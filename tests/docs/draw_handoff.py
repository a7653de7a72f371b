"""Generates docs/internals/handoff.md by exploring the hand-off machine.

`python -m tests.docs.draw_handoff` writes the page, and a test checks that it is current.
"""

import copy
import re
from collections.abc import Hashable, Iterator
from pathlib import Path

from actors.fleet.lease import Lease
from actors.machines import handoff as h
from actors.machines.handoff import ALARM_BEATS, Handoff, State
from actors.machines.signals import IllegalInput
from tests.docs.states import Found, Walk, diagram

PAGE = Path(__file__).parents[2] / "docs" / "internals" / "handoff.md"
ROW = Lease(resource="seat:s", owner="a:1", node="a", epoch=2, session=1, revision=7)

INPUTS: list[tuple[str, h.Input]] = [
    ("take", h.Take(None)),
    ("claimed", h.Claimed(ROW)),
    ("not claimed", h.NotClaimed()),
    ("established", h.Established()),
    ("not established", h.NotEstablished()),
    ("give up", h.GiveUp("why", "b")),
    ("empty", h.Empty()),
    ("not empty", h.NotEmpty()),
    ("renewal", h.Beat()),
    ("fence", h.Fence("why")),
    ("forsaken", h.Forsaken()),
    ("released", h.Released()),
    ("not released", h.NotReleased()),
]


def moves(machine: Handoff) -> Iterator[tuple[str, Handoff, list[str]]]:
    for name, given in INPUTS:
        after = copy.deepcopy(machine)
        try:
            effects = after.step(given)
        except IllegalInput:
            continue
        yield name, after, [word(effect) for effect in effects]


def situation(machine: Handoff) -> Hashable:
    return (
        machine.state,
        machine._given_up is not None,
        machine._writing,
        machine.was_held,
        machine.beats % ALARM_BEATS,
    )


def word(effect: h.Effect) -> str:
    name = re.sub(r"(?<=.)([A-Z])", r"-\1", type(effect).__name__).lower()
    if isinstance(effect, h.Gone):
        return f"{name}({'released' if effect.voluntary else 'lost'})"
    return name


def walk() -> Found:
    return Walk(Handoff(), moves, situation, lambda machine: str(machine.state.value), 60).found


def page() -> str:
    found = walk()
    return "\n".join(
        [
            "# Seat hand-off states",
            "",
            "A node runs one of these machines for each seat that it acquires, holds or releases",
            "(`actors/machines/handoff.py`, [ADR 9](adr/0009-sessions-and-leases.md)).",
            "`python -m tests.docs.draw_handoff` generates this page; a test keeps it current.",
            "",
            "- `undead` is a stuck seat: its teardown failed and is retried at each renewal.",
            "- A takeover has the same steps as a planned hand-off: the messages of a dead owner",
            "  are still in the mailbox ([ADR 21](adr/0021-the-stream-is-the-mailbox.md)).",
            "",
            *diagram(found, State.FREE.value),
            "",
        ]
    )


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
