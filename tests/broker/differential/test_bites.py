"""Each fault planted in the in-memory broker makes its script differ from JetStream."""

from collections.abc import Callable
from typing import Any, Final

import pytest

from actors.delivery import Delivery, Requeue, Retry
from crewlet.broker.memory.mailbox import MemoryMailbox, UnsettledMessage
from tests.broker.differential import port_play
from tests.broker.differential.differ import Bench
from tests.broker.differential.port_steps import Fetch, Script
from tests.broker.differential.test_cases import PORT, TWO, say

pytestmark = pytest.mark.real

_hand_out = MemoryMailbox._hand_out


def _last_first(box: MemoryMailbox, position: int) -> None:
    if box._requeue(position):
        box._redeliveries.rotate(1)
        box.serve()


def _at_once(box: MemoryMailbox, position: int, delay_s: float) -> None:
    box.hand_back(position)


def _uncounted(box: MemoryMailbox, held: UnsettledMessage) -> Delivery:
    held.count = min(held.count, 1)
    return _hand_out(box, held)


def _nothing(box: MemoryMailbox) -> None:
    """Keep all state across a restart."""


IN_ORDER: Final[Script] = (
    *TWO,
    Fetch(0, 2, 0),
    say(0, (1, Requeue())),
    say(0, (0, Requeue())),
    Fetch(0, 2, 0),
)

FAULTS: Final[dict[str, tuple[str, Callable[..., Any], Script]]] = {
    "a requeue overtakes earlier ones": (
        "hand_back",
        _last_first,
        IN_ORDER,
    ),
    "a retry does not wait": (
        "retry",
        _at_once,
        (*TWO, Fetch(0, 1, 0), say(0, (0, Retry(60.0))), Fetch(0, 2, 0)),
    ),
    "deliveries are not counted on": (
        "_hand_out",
        _uncounted,
        PORT["what the broker gave up on stays where it is"],
    ),
    "a restart forgets nothing": (
        "restarted",
        _nothing,
        PORT["a broker that was killed forgets in which order mail was handed back"],
    ),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_a_fault_is_seen(bench: Bench, fault: str, monkeypatch: pytest.MonkeyPatch) -> None:
    name, broken, script = FAULTS[fault]
    monkeypatch.setattr(MemoryMailbox, name, broken)
    assert bench.difference(port_play.Player, script) is not None
