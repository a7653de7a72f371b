"""The linearizability checker, on written histories and against a search of all orders."""

from itertools import permutations, product
from random import Random

import pytest

from crewlet.testing.statelog.history import Call
from crewlet.testing.statelog.linearizability import Undecided, check


def call(action, value, began, ended, outcome="done", key="x", **more):
    return Call(
        key=key, action=action, value=value, began=began, ended=ended, outcome=outcome, **more
    )


GOOD = {
    "empty": [],
    "reads during a write see old, then new": [
        call("set", 1, 0, 9),
        call("read", 0, 1, 2),
        call("read", 1, 3, 4),
    ],
    "equal times overlap": [call("set", 1, 0, 1), call("read", 0, 1, 2)],
    "an unknown write lands late": [
        call("set", 1, 0, 1, "unknown"),
        call("read", 0, 2, 3),
        call("read", 1, 4, 5),
    ],
    "a pending write lost its race": [call("set", 1, 0, 1, "pending"), call("read", 0, 2, 3)],
    "the first attempt took effect": [
        call("add", 1, 0, 1, "unknown", op_id="a"),
        call("read", 1, 2, 3),
        call("add", 1, 4, 5, op_id="a"),
        call("read", 1, 6, 7),
    ],
    "a refused repeat leaves the first attempt open": [
        call("add", 1, 0, 1, "unknown", op_id="a"),
        call("add", 1, 2, 3, "refused", op_id="a"),
        call("read", 1, 4, 5),
    ],
    "one of two swaps wins": [
        call("swap", 1, 0, 3, "rejected", expected=0),
        call("swap", 2, 1, 2, expected=0),
    ],
    "objects are independent": [call("set", 1, 0, 1), call("read", 0, 2, 3, key="y")],
}

BAD = {
    "a stale read": [call("set", 1, 0, 1), call("read", 0, 2, 3)],
    "a read of the future": [call("read", 1, 0, 1), call("set", 1, 2, 3, "unknown")],
    "reads go back": [call("set", 1, 0, 9), call("read", 1, 1, 2), call("read", 0, 3, 4)],
    "a lost update": [call("add", 1, 0, 2), call("add", 1, 1, 3), call("read", 1, 4, 5)],
    "a refused write took effect": [call("set", 1, 0, 1, "refused"), call("read", 1, 2, 3)],
    "a pending write lands late": [
        call("set", 1, 0, 1, "pending"),
        call("read", 0, 2, 3),
        call("read", 1, 4, 5),
    ],
    "a repeat took effect again": [
        call("add", 1, 0, 1, "unknown", op_id="a"),
        call("add", 1, 2, 3, op_id="a"),
        call("read", 2, 4, 5),
    ],
    "two swaps win": [call("swap", 1, 0, 3, expected=0), call("swap", 2, 1, 2, expected=0)],
    "a swap is rejected without cause": [call("swap", 1, 0, 1, "rejected", expected=0)],
}


@pytest.mark.parametrize("name", GOOD)
def test_a_linearizable_history_passes(name):
    assert check(GOOD[name], initial=0) == []


@pytest.mark.parametrize("name", BAD)
def test_a_history_that_no_order_explains_fails(name):
    assert [one.key for one in check(BAD[name], initial=0)] == ["x"]


def test_a_finding_names_the_call_that_does_not_fit():
    (found,) = check([call("set", 1, 0, 1), call("read", 0, 2, 3, node="b")], initial=0)
    assert str(found) == (
        "x is 1 in the longest valid order, which excludes: read x 0 on b from 2 to 3: done"
    )


def explains(order):
    value = 0
    for at, one in enumerate(order):
        if any(later.outcome != "unknown" and later.ended < one.began for later in order[at:]):
            return False
        if one.action == "read":
            if one.value != value:
                return False
        elif one.action == "swap" and (one.expected == value) == (one.outcome == "rejected"):
            return False
        elif one.outcome != "rejected":
            value = value + one.value if one.action == "add" else one.value
    return True


def any_order_explains(calls):
    optional = ("unknown", "pending")
    choices = [[[one], []] if one.outcome in optional else [[one]] for one in calls]
    subsets = ([one for part in parts for one in part] for parts in product(*choices))
    return any(explains(order) for subset in subsets for order in permutations(subset))


def random_call(random):
    action = random.choice(["read", "read", "set", "add", "swap"])
    outcomes = ["done"] if action == "read" else ["done", "done", "unknown", "pending"]
    outcome = random.choice(outcomes + ["rejected"] * (action == "swap"))
    began = random.randrange(8)
    ended = began + random.randrange(4)
    return call(action, random.randrange(3), began, ended, outcome, expected=random.randrange(3))


def test_the_checker_agrees_with_a_search_of_all_orders():
    random, verdicts = Random(1), []
    for _ in range(1200):
        calls = [random_call(random) for _ in range(random.randint(1, 5))]
        verdicts.append(any_order_explains(calls))
        assert (check(calls, initial=0) == []) == verdicts[-1], calls
    assert 300 < sum(verdicts) < 900


def test_a_long_history_with_unknown_writes_is_decided():
    calls = []
    for at in range(1, 2001):
        calls.append(call("set", at, at, at + 0.4, "unknown" if at % 50 == 0 else "done"))
        calls.append(call("read", at - (at % 100 == 0), at + 0.5, at + 2))
    assert check(calls, initial=0) == []


def test_a_search_beyond_its_limit_raises_instead_of_passing():
    calls = [call("add", 2**power, 0, 1, "unknown") for power in range(1, 20)]
    with pytest.raises(Undecided, match="19 unknown writes"):
        check([*calls, call("read", 1, 2, 3)], initial=0, max_states=500)
