"""Each promise of tasks and reflection has a history that breaks it, and one that does not."""

from collections import Counter

import pytest

from actors.simulation.checkers import Audit, TimedTasks
from actors.simulation.fault_plan import plan
from crewlet.testing.simulated.campaign import play_plan
from tests.testing.simulation.histories import HELD, at, judge, n1

TASK = {"seat": "dev", "msg": "t"}
SENT = [*HELD, at(1.0, "task_sent", **n1(sent=11.0, pos=5, **TASK))]
"""The task is due at 11 s, and expires at 16 s."""

ASKED = at(2.0, "task_cancel", **TASK)
CONFIRMED = at(3.0, "task_cancel", code="confirmed", **TASK)


def ran(t, fence=7, code=""):
    start = n1(sent=t, fence=fence, code=code, **TASK)
    return [at(t, "task_offered", **n1(sent=t, **TASK)), at(t, "task_start", **start)]


def ended(t, key, kind="task_result"):
    return at(t, kind, code="ack" if key.startswith("turn") else "stopped", key=key, sent=t, **TASK)


@pytest.mark.certifies(2182)
@pytest.mark.parametrize(
    ("lines", "wanted"),
    [
        ([*ran(11.0), ended(12.0, "turn 1"), ended(13.0, "turn 1", "task_status")], []),
        ([*ran(11.0), ended(12.0, "turn 1"), ended(13.0, "turn 2", "task_status")], ["S30"]),
        ([ASKED, *ran(11.0), ended(12.0, "turn 1"), ended(13.0, "cancelled")], ["S30"]),
        ([ended(12.0, "cancelled")], ["S30"]),
        ([ended(12.0, "turn 1")], ["S30"]),
        ([*ran(11.0), ended(12.0, "turn 1", "task_status")], ["S30"]),
        ([ended(15.0, "expired")], ["S30"]),
        ([*ran(11.0), ended(16.0, "expired")], ["S30"]),
        ([ended(16.0, "expired")], []),
        ([ASKED, *ran(11.0)], []),
        ([ASKED, CONFIRMED, *ran(11.0)], ["S31"]),
        ([ASKED, CONFIRMED, *ran(11.0, fence=6)], []),
        ([ASKED, ended(3.0, "cancelled"), *ran(11.0)], ["S31"]),
        ([*ran(16.0)], ["S31"]),
        ([*ran(15.0), *ran(30.0)], []),
        ([*ran(10.9)], ["S32"]),
        ([*ran(11.0), ended(12.0, "turn 1"), *ran(13.0)], ["S32"]),
        ([*ran(11.0), ended(12.0, "turn 1"), *ran(13.0, code="unread")], []),
    ],
)
def test_a_task_starts_only_in_its_time_and_has_one_result(lines, wanted):
    assert judge([*SENT, *lines]) == wanted


def test_a_task_that_is_due_or_cancelled_gets_its_result():
    assert judge(SENT, audit=Audit(clock=20.0)) == []
    assert judge(SENT, audit=Audit(clock=60.0)) == ["L11"]
    assert judge([*SENT, ASKED, CONFIRMED], audit=Audit(clock=5.0)) == ["L11"]


@pytest.mark.parametrize(
    ("lines", "until", "behind_s", "wanted"),
    [
        ([], 70, 0, []),
        ([], 71, 0, ["L12"]),
        ([], 80, 59, []),
        ([], 81, 59, ["L12"]),
        (ran(15.0), 71, 0, []),
        ([ended(21.0, "expired")], 71, 0, []),
        ([at(21.0, "drill", code="leader_loss")], 71, 0, []),
    ],
)
@pytest.mark.certifies(2182)
def test_a_task_is_at_most_ten_seconds_late_once_the_faults_have_worn_off(
    lines, until, behind_s, wanted
):
    def ticks(checkers):
        (checker,) = [one for one in checkers if isinstance(one, TimedTasks)]
        for now in range(until + 1):
            checker.tick(now, clock=now - behind_s)

    assert judge([*SENT, at(20.0, "calm"), *lines], then=ticks) == wanted


@pytest.mark.certifies(2183)
def test_each_finished_turn_is_reflected_and_no_other():
    finished, reflected = at(1.0, "finished", key="turn 1"), at(2.0, "reflected", key="turn 1")
    assert judge([finished, reflected, reflected], audit=Audit()) == []
    assert judge([finished], audit=Audit()) == ["S33"]
    assert judge([reflected], audit=Audit()) == ["S33"]


@pytest.mark.slow
@pytest.mark.certifies(2182, 2183)
def test_a_seed_has_tasks_with_each_end():
    records = []
    outcome = play_plan(plan(1), 300.0, listen=lambda history: history.hear_all(records.append))
    assert outcome.violations == ()
    ends = Counter(one.key.split()[0] for one in records if one.kind == "task_result")
    assert min(ends["turn"], ends["cancelled"], ends["expired"]) >= 2, ends
    assert any(one.kind == "reflected" for one in records)
