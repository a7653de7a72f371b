"""Generates docs/internals/consumer.md by exploring the consumer machine.

`python -m tests.docs.draw_consumer` writes the page, and a test checks that it is current. Every
input is tried in every reachable situation with at most two conversations.
"""

import copy
from collections import deque
from pathlib import Path

from actors.delivery import Ack, BatchOptions, Defer, Delivery, Mailbox, Nak, ReceivedMessage
from actors.machines import signals
from actors.machines.consumer import RESUME, RETRY_PULL, Consumer, IllegalInput

PAGE = Path(__file__).parents[2] / "docs" / "internals" / "consumer.md"
BOX = Mailbox("topic", "group")
LINGER = BatchOptions(max_batch=3, linger_s=1.0)
MOST_STEPS = 9

Transition = tuple[str, str, str]


def received(position: int, key: str) -> ReceivedMessage:
    delivery = Delivery(BOX, b"", 1, position, str(position))
    return ReceivedMessage(delivery, str(position), key, float(position), None)


def inputs(machine: Consumer) -> list[tuple[str, signals.Input]]:
    number = machine._number
    one, two = (received(1, "a"),), (received(1, "a"), received(2, "b"))
    return [
        ("attached", signals.Attached(LINGER)),
        ("pulled nothing", signals.Pulled((), 5.0, LINGER)),
        ("pulled some", signals.Pulled(one, 0.0, LINGER)),
        ("pulled the rest", signals.Pulled(two, 5.0, LINGER)),
        ("pull failed", signals.PullFailed()),
        ("ended: ack", signals.Ended(number, Ack())),
        ("ended: nak", signals.Ended(number, Nak("no"))),
        ("ended: defer", signals.Ended(number, Defer("later"))),
        ("settled", signals.Settled()),
        ("timer: retry the pull", signals.Fired(RETRY_PULL)),
        ("timer: resume", signals.Fired(RESUME)),
        ("quiesce", signals.Quiesce()),
        ("unquiesce", signals.Unquiesce()),
        ("hold", signals.Hold("x")),
        ("lift", signals.Lift("x")),
        ("pause", signals.Pause()),
        ("drain", signals.Drain()),
        ("cut", signals.Cut()),
        ("detach", signals.Detach()),
    ]


def situation(machine: Consumer) -> tuple[object, ...]:
    """Return the part of the machine's state that distinguishes situations for the page."""
    return (
        machine.state,
        machine.attached,
        machine.quiesced,
        machine.deferred,
        machine.paused,
        bool(machine.holds),
        machine._bound,
        machine._draining,
        machine._recalled,
        machine._unsettled,
        machine.running is not None,
        len(machine._waiting),
        min(2, len(machine._batch)),
    )


def walk() -> dict[Transition, list[str]]:
    """Map each (state, input, next state) to the distinct effect sequences that it produced."""
    found: dict[Transition, list[str]] = {}
    begin = Consumer()
    seen = {situation(begin): None}
    todo = deque([(begin, 0)])
    while todo:
        machine, steps = todo.popleft()
        for name, given in inputs(machine):
            after = copy.deepcopy(machine)
            try:
                effects = after.step(given)
            except IllegalInput:
                continue
            _note(found, (machine.state.value, name, after.state.value), effects)
            if situation(after) not in seen and steps < MOST_STEPS:
                seen[situation(after)] = None
                todo.append((after, steps + 1))
    return found


def _note(
    found: dict[Transition, list[str]], transition: Transition, effects: list[signals.Effect]
) -> None:
    kinds = " ".join(_word(effect) for effect in effects) or "-"
    noted = found.setdefault(transition, [])
    if kinds not in noted:
        noted.append(kinds)


def _word(effect: signals.Effect) -> str:
    if isinstance(effect, signals.Settle):
        return "settle!" if effect.confirmed else "settle"
    names = {"StartTimer": "start-timer", "StopTimer": "stop-timer"}
    kind = type(effect).__name__
    return names.get(kind, kind.lower())


def page() -> str:
    found = walk()
    lines = [
        "# Consumer states",
        "",
        "The state machine of one mailbox's consumer (`actors/machines/consumer.py`).",
        "`python -m tests.docs.draw_consumer` generates this page; a test keeps it current.",
        "",
        "Quiesce, deferral, pause, holds and detach are flags that stop fetching in any state.",
        "",
        "```mermaid",
        "stateDiagram-v2",
        "    [*] --> detached",
        *_arrows(found),
        "```",
        "",
    ]
    return "\n".join(lines)


def _arrows(found: dict[Transition, list[str]]) -> list[str]:
    """Return one arrow per pair of states, labelled with up to four inputs."""
    arrows: dict[tuple[str, str], list[str]] = {}
    for state, name, after in sorted(found):
        if state != after:
            arrows.setdefault((state, after), []).append(name)
    return [
        f"    {state} --> {after}: {', '.join(names[:4])}{' ...' if len(names) > 4 else ''}"
        for (state, after), names in arrows.items()
    ]


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
