"""Each promise of a hand-off has a history that breaks it, and one close by that does not."""

import asyncio

import pytest

from actors.simulation.checkers import Handoffs, Rules
from actors.simulation.fault_plan import Decision, Knobs, Plan
from actors.simulation.history import History
from crewlet.company import parse_company
from crewlet.testing.simulation import play
from tests.testing.simulation.histories import at, n1, n2

STARTED = [
    at(0.1, "confirmed", **n1(sent=0.1)),
    at(0.2, "grant", **n1(seat="dev", fence=7)),
    at(1.0, "turn_start", **n1(seat="dev", fence=7)),
]
RELEASED = at(5.0, "release", **n1(seat="dev"))
TAKEN = at(21.0, "grant", **n2(seat="dev"))
DUE = at(30.0, "drill", code="due")


def ended(t, code="cut"):
    return at(t, "turn_end", **n1(seat="dev", fence=7, code=code))


def fault(t, code):
    return at(t, "fault", **n1(code=code))


def broken(lines, *, scripted=True):
    found = []
    history = History(lambda: now)
    Handoffs(Rules(scripted=scripted), lambda number, _: found.append(number)).listen(history)
    for now, kind, fields in lines:  # noqa: B007
        history.add(kind, **fields)
    return found


@pytest.mark.parametrize(
    ("lines", "wanted"),
    [
        ([ended(4.0, "ack"), RELEASED], []),
        ([RELEASED], ["S28"]),
        ([ended(4.0), RELEASED], ["S28"]),
        ([ended(17.1)], []),
        ([at(5.1, "confirmed", **n1(sent=5.1)), ended(17.1)], ["S28"]),
        ([at(3.0, "wiped"), ended(5.0)], []),
        ([fault(2.0, "leave"), ended(11.0)], ["S28"]),
        ([fault(2.0, "leave"), ended(12.0)], []),
        ([fault(2.0, "leave"), at(12.0, "release", **n1(seat="dev"))], []),
        ([TAKEN], ["S29"]),
        ([at(3.0, "wiped"), TAKEN], []),
        ([at(2.0, "calm"), at(3.0, "wiped"), TAKEN], ["S29"]),
        ([fault(2.0, "crash"), TAKEN], []),
        ([fault(2.0, "pause"), TAKEN, fault(25.0, "resume"), ended(25.0)], []),
        ([fault(2.0, "pause"), TAKEN, fault(25.0, "resume"), ended(26.0, "fenced")], ["S29"]),
    ],
)
@pytest.mark.certifies(2180)
def test_a_turn_ends_before_its_seat_leaves_and_is_cut_only_for_a_reason(lines, wanted):
    assert broken([*STARTED, *lines]) == wanted


@pytest.mark.slow
@pytest.mark.parametrize("cleanup_s", [2.0, 30.0])
def test_a_handler_that_is_slow_to_stop_passes_drains_and_cuts(cleanup_s):
    async def handler(turn):
        try:
            await asyncio.sleep(15.0)
        except asyncio.CancelledError:
            await asyncio.sleep(cleanup_s)
            raise

    faults = [Decision(10.0, "leave", 0, 2.0), Decision(30.0, "cut", 1, 25.0, text="both")]
    this = Plan(1, "swarm", Knobs(nodes=2), tuple(faults), drills=False)
    company = parse_company("{name: T, roles: [{name: a}, {name: b}]}")
    assert play(this, company, handler).violations == ()


def test_a_users_handler_may_cancel_itself_or_be_slow_to_stop():
    assert broken([*STARTED, ended(4.0)], scripted=False) == []
    assert broken([*STARTED, TAKEN, ended(40.0)], scripted=False) == []
    assert broken([*STARTED, RELEASED], scripted=False) == ["S28"]


@pytest.mark.certifies(2180)
def test_a_moved_seat_goes_to_the_node_that_was_named_last():
    def move(node):
        return at(1.0, "drill", seat="dev", node=node, code="move")

    assert broken([move("n3"), move("n2"), TAKEN, DUE]) == []
    assert broken([move("n2"), move("n3"), TAKEN]) == ["L9"]
    assert broken([move("n2"), DUE]) == ["L9"]
    back = at(31.0, "grant", **n1(seat="dev"))
    assert broken([move("n2"), TAKEN, DUE, back]) == ["L9"]
    assert broken([move("n2"), TAKEN, DUE, at(30.0, "drill", code="balanced"), back]) == []


def test_a_node_that_leaves_ends_its_session():
    stop = at(1.0, "drill", node="n1", code="stop")
    assert broken([stop, at(2.0, "session_over", node="n1", code="self"), DUE]) == []
    assert broken([stop, at(22.0, "session_over", node="n1", code="peer"), DUE]) == ["L10"]
