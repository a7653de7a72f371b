"""Which stored timers still have a task."""

from datetime import UTC, datetime, timedelta

import pytest

from crewlet.node.tasks.rows import TaskRow
from crewlet.node.tasks.upgrade.returned import Evidence, Verdict, verdict_of
from crewlet.node.tasks.upgrade.scheduler import LeasePeriod, awake_until, ran_until

AT = datetime(2027, 3, 1, tzinfo=UTC)
WAITS, ENDED, LOST = Verdict.WAITS, Verdict.ENDED, Verdict.LOST_SEND

SENT = TaskRow("desk", id="a", due_at=AT)
RELEASED = TaskRow("desk", position=7, id="a")


def after(**length):
    return AT + timedelta(**length)


def ran(**length):
    return {"scheduler_ran_until": after(**length)}


def renewed(**length):
    return {"row": TaskRow("desk", due_at=AT), "renewed_at": after(**length)}


DUE = {
    "before its time": ({"row": SENT, "now": after(days=-1), **ran(days=-1)}, WAITS),
    "its sender has yet to write the row": ({"now": after(seconds=-1), **ran(days=-1)}, WAITS),
    "due, and not yet released": ({"row": SENT, "now": after(hours=1), **ran(hours=1)}, WAITS),
    "the node's clock is weeks behind": (
        {"row": SENT, "now": after(hours=-1), **ran(days=30)},
        WAITS,
    ),
    "below its tombstone": ({"row": SENT, "is_deleted": True}, ENDED),
    "cancelled, and its first row is back": ({"row": SENT, "is_cancelled": True}, ENDED),
    "cancelled, and no scheduler has run": ({"is_cancelled": True}, ENDED),
    "released": ({"row": RELEASED}, ENDED),
    "no row, and a scheduler ran past it": (ran(seconds=61), ENDED),
    "no row, and a scheduler ran for its first minute": (ran(seconds=60), WAITS),
    "no row, and the scheduler stopped before": (ran(days=-1), WAITS),
    "no row, and no scheduler is known": ({}, WAITS),
    "a restore has given its row more time": ({"row": SENT, **ran(days=-1)}, WAITS),
    "renewed, and a scheduler works off its backlog": (renewed(days=19) | ran(days=20), WAITS),
    "renewed, and a short run followed": (renewed(days=9) | ran(days=9, hours=1), WAITS),
    "renewed, released, and that row is back": (renewed(days=9) | ran(days=9, hours=2), ENDED),
    "sent again with a delay": ({"row": SENT, **ran(days=7, seconds=61)}, LOST),
    "the send's row has outlasted that of the release": (
        {"row": SENT, "now": after(days=7), **ran(days=2)},
        ENDED,
    ),
    "its row has a minute left": (
        {"row": SENT, "now": after(days=7, seconds=-60), **ran(days=2)},
        WAITS,
    ),
    "a send's row a week after its time, to the minute": (
        {"row": SENT, **ran(days=7, seconds=60)},
        ENDED,
    ),
    "cancelled, then sent again": ({"row": SENT, "is_cancelled": True, **ran(days=8)}, LOST),
    "the row is of a newer timer": ({"row": TaskRow("desk", id="a", due_at=after(days=25))}, WAITS),
    "sent again without a delay": ({"row": RELEASED, **ran(days=8)}, ENDED),
}

EXPIRY = {
    "its task waits": ({"is_in_inbox": True}, WAITS),
    "its task waits, and the seat has no node": ({"is_in_inbox": True, **ran(days=1)}, WAITS),
    "its task has begun": ({"is_in_inbox": True, "has_begun": True}, ENDED),
    "its task has left the inbox": ({"is_in_inbox": False, "row": RELEASED}, ENDED),
    "its task is cancelled": ({"is_in_inbox": True, "is_cancelled": True}, ENDED),
    "below its tombstone": ({"is_deleted": True}, ENDED),
    "a long inbox, before its time": (ran(days=-1), WAITS),
    "a long inbox, and a scheduler ran past it": (ran(seconds=61), ENDED),
    "it has ended a later task": ({"is_deleted": True, "expired_before_sent": True}, LOST),
}


@pytest.mark.certifies(2401)
@pytest.mark.parametrize(
    ("kind", "facts", "verdict"),
    [
        pytest.param(kind, *row, id=f"{kind}: {name}")
        for kind, table in {"due": DUE, "expiry": EXPIRY}.items()
        for name, row in table.items()
    ],
)
def test_the_verdict_on_a_timer(kind, facts, verdict):
    assert verdict_of(Evidence(kind=kind, at=AT, **{"now": after(days=20)} | facts)) is verdict


@pytest.mark.certifies(2401)
@pytest.mark.parametrize(
    ("tenures", "until"),
    [
        ([], None),
        ([(0, 0.01)], 0.01),
        ([(0, 5), (5.5, 5.51)], 5.51),
        ([(0, 5), (15, 15.01)], 5),
        ([(0, 5), (15, 15.01), (15.02, 15.03)], 5),
        ([(0, 5), (15, 15.1)], 15.1),
    ],
)
def test_a_brief_owner_after_a_long_absence_has_not_worked_off_the_backlog(tenures, until):
    found = ran_until([LeasePeriod(after(days=since), after(days=end)) for since, end in tenures])
    assert found == (until and after(days=until))


@pytest.mark.certifies(2401)
def test_a_node_that_stops_as_its_machine_wakes_ran_only_until_the_sleep():
    renewals = [after(seconds=5 * number) for number in range(3)]
    assert awake_until([*renewals, after(seconds=12)]) == after(seconds=12)
    assert awake_until([*renewals, after(days=9), after(days=9, seconds=1)]) == renewals[-1]
