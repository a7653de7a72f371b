"""Generates docs/internals/session.md by exploring the session machine.

`python -m tests.docs.draw_session` writes the page, and a test checks that it is current. Timers
fire on time. Replies arrive at once, after `confirm_s` or after `valid_s`.
"""

import copy
from collections.abc import Hashable, Iterator
from pathlib import Path

from msgspec.structs import replace

from actors.fleet.lease import Lease
from actors.machines import lease_renewal as m
from actors.machines.lease_renewal import SessionMachine, State
from actors.machines.timing import Timing
from tests.docs.states import Found, Walk, diagram

PAGE = Path(__file__).parents[2] / "docs" / "internals" / "session.md"
TIMING = Timing()
OTHER = Lease(resource="node:n", owner="n:other", node="n", epoch=50, session=50, revision=500)
LATER = {"": 0.0, " late": TIMING.confirm_s + 0.1, " too late": TIMING.valid_s + 0.1}


class Node:
    """A machine, its clock and its outstanding request."""

    def __init__(self) -> None:
        self.machine = SessionMachine("n", "n:me", TIMING)
        self.now = 0.0
        self.wake = float("inf")
        self.asked: m.Effect | None = None
        self.sent = 0.0
        self.begun = False

    def step(self, given: m.Input, now: float) -> list[m.Effect]:
        self.now = now
        effects = self.machine.step(given, now)
        self.wake = float("inf")
        if isinstance(given, m.Looked | m.Written | m.Refused | m.Unanswered):
            self.asked = None
        for effect in effects:
            match effect:
                case m.Wake(at=at):
                    self.wake = at
                case m.Look() | m.Write():
                    assert self.asked is None
                    self.asked, self.sent = effect, now
        return effects


def inputs(node: Node) -> Iterator[tuple[str, m.Input, float]]:
    """Yield the name, value and time of each input that is possible now."""
    now = node.now
    if not node.begun:
        yield "begin", m.Begin({}), now
    yield "about", m.About({"word": "new"}), now
    yield "leave", m.Leave(), now
    if node.machine.state is State.LEFT:
        yield "woken", m.Woken(), now
    elif node.wake < float("inf"):
        yield "woken", m.Woken(), max(now, node.wake)
    match node.asked:
        case m.Look():
            yield from looks(node)
        case m.Write(lease=lease):
            row = replace(lease, revision=lease.revision + 1)
            for word, after in LATER.items():
                yield f"written{word}", m.Written(row, node.sent), max(now, node.sent + after)
            yield "refused", m.Refused(), now
    if node.asked is not None:
        yield "unanswered", m.Unanswered(), now


def looks(node: Node) -> Iterator[tuple[str, m.Input, float]]:
    now, machine = node.now, node.machine
    own = replace(OTHER, owner="n:me", epoch=max(1, machine.epoch))
    yield "looked: no row", m.Looked(None), now
    yield "looked: ours", m.Looked(own), now
    yield "looked: released", m.Looked(replace(OTHER, released=True)), now
    yield "looked: another's", m.Looked(OTHER), now
    if machine._seen is not None:
        yield "looked: another's, renewed", m.Looked(replace(OTHER, revision=501)), now
        silent = now + TIMING.ttl_s
        yield "looked: another's, silent for a TTL", m.Looked(OTHER), silent


def moves(node: Node) -> Iterator[tuple[str, Node, list[str]]]:
    for name, given, now in inputs(node):
        after = copy.deepcopy(node)
        after.begun |= isinstance(given, m.Begin)
        effects = after.step(given, now)
        yield name, after, [word(effect) for effect in effects if not isinstance(effect, m.Wake)]


def situation(node: Node) -> Hashable:
    machine, now = node.machine, node.now
    return (
        machine.state,
        type(node.asked),
        node.begun,
        machine.doubted,
        machine._stale_about,
        machine._leaving,
        machine._seen is not None,
        machine.state is State.HELD and now >= machine._next,
        node.wake < float("inf"),
    )


def word(effect: m.Effect) -> str:
    match effect:
        case m.Write(lease=lease):
            return "write(released)" if lease.released else "write"
        case m.Renewed(again=True):
            return "renewed(again)"
        case m.Ended(reason=reason):
            return f"ended({reason})"
    return type(effect).__name__.lower()


def walk() -> Found:
    return Walk(Node(), moves, situation, lambda node: str(node.machine.state.value), 60).found


def page() -> str:
    found = walk()
    return "\n".join(
        [
            "# Session states",
            "",
            "The state machine of a node's session (`actors/machines/lease_renewal.py`,",
            "[ADR 9](adr/0009-sessions-and-leases.md)).",
            "`python -m tests.docs.draw_session` generates this page; a test keeps it current.",
            "",
            "- Only one `look` (a read of the row) or `write` is outstanding at a time.",
            "- A reply is `late` 6 s after its write was sent, and `too late` after 17 s.",
            "- Every state but `left` also sets the machine's next timer.",
            "- An unconfirmed (`doubted`) session is `held`: it keeps seats but starts no turn.",
            "",
            *diagram(found, State.OUT.value, State.LEFT.value),
            "",
        ]
    )


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
