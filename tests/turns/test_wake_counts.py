"""Counting who wakes a seat, and detecting loops."""

from datetime import UTC, datetime, timedelta

import pytest

from crewlet.company import parse_company
from crewlet.turn import Conversation, SeatView, Turn, TurnEvent
from crewlet.turns.running import LOOP_TURNS, WINDOW, WakeCounts, Waker, waker_of

AT = datetime(2026, 3, 1, 10, tzinfo=UTC)
COMPANY = parse_company(
    "name: T\nroles:\n  - {name: Dev, handle: dev, contact: {github_login: Octo-Dev}}\n"
    "  - {name: QA, handle: qa}"
)


def test_only_wakes_within_the_window_count() -> None:
    wakes = WakeCounts()
    assert wakes.most(AT) is None
    for minute in range(30):
        wakes.woken("qa" if minute % 3 else "ann", AT + timedelta(minutes=minute))
    now = AT + timedelta(minutes=29)
    assert wakes.most(now) == Waker("qa", 8, 11)
    assert wakes.most(now + WINDOW) == Waker("qa", 1, 1)
    assert wakes.most(now + 2 * WINDOW) is None


@pytest.mark.parametrize(
    ("turns", "total", "loops"),
    [(LOOP_TURNS, LOOP_TURNS, True), (LOOP_TURNS - 1, LOOP_TURNS - 1, False),
     (80, 100, True), (79, 100, False)],
)  # fmt: skip
def test_a_loop_needs_many_turns_and_a_high_share(turns: int, total: int, loops: bool) -> None:
    assert Waker("qa", turns, total).loops is loops


@pytest.mark.parametrize(
    ("sender", "source", "who"),
    [
        ("octo-dev", "github", "dev"),
        ("someone", "github", "someone"),
        ("qa", "", "qa"),
        ("boss", "", "boss"),
        ("qa", "github", "qa"),
    ],
)
def test_the_waker_is_the_seat_behind_the_sender(sender: str, source: str, who: str) -> None:
    event = TurnEvent(
        id="e", type="t", timestamp=AT, sender=sender, metadata={"source": source} if source else {}
    )
    turn = Turn(
        turn_id="t",
        seat=SeatView(handle="dev", name="Dev"),
        company="T",
        conversation=Conversation(),
        events=(event,),
    )
    assert waker_of(turn, COMPANY) == who
