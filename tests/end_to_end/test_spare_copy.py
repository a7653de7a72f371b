"""Three real members say when their cluster lacks one. Each wait for that takes two minutes."""

# ruff: noqa: F811 - an imported fixture

import time
from contextlib import suppress

import pytest

from actors.admin import CallFailed, NoAnswer
from crewlet.features.monitoring.alarms.absences import ALARM_AFTER_S, POLL_S
from tests.end_to_end.example_fleet import ALL, fleet  # noqa: F401

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.timeout(1200)]
pytestmark += [pytest.mark.certifies(1671)]

LACKS = "the fleet can survive fewer failures"


def answers(node, seconds):
    """Yield the alarms once a second. During an election, a node may give no whole answer."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with suppress(CallFailed, NoAnswer):
            yield node.call("alarms")
        time.sleep(1)


def only_alarm(node, about):
    for rows in answers(node, 2 * ALARM_AFTER_S):
        if any(LACKS in one["text"] and one["node"] == about for one in rows):
            break
    (alarm,) = rows
    assert (alarm["code"], alarm["node"]) == ("node_gone", about) and LACKS in alarm["text"]
    return alarm


def check_quiet(node):
    for rows in answers(node, ALARM_AFTER_S + 2 * POLL_S):
        assert LACKS not in str(rows)
    assert node.call("alarms") == []


def test_a_replacement_with_a_new_id_has_an_alarm_until_the_guides_repair(fleet):
    fleet.fill()
    fleet.kill(3)
    fleet.start(4)
    assert "#repairing-a-cluster" in only_alarm(fleet.nodes[4], "node-3")["fix"]
    fleet.stop(1, 2, 4)
    fleet.start(1, 2, 4)
    assert "copies are on node-1, node-2" in only_alarm(fleet.nodes[1], "node-3")["text"]
    fleet.follow_the_guide("Repairing a cluster")
    check_quiet(fleet.nodes["new-1"])
    fleet.kill("new-1")
    fleet.check_whole("new-4")


def test_going_back_to_the_old_id_does_not_end_the_alarm(fleet):
    fleet.start(*ALL)
    fleet.kill(3)
    fleet.start(4)
    fleet.settle(4)
    fleet.stop(4)
    fleet.start(3)
    assert "old id does not help" in only_alarm(fleet.nodes[1], "node-4")["fix"]


def test_a_stopped_member_is_missed_and_a_rolling_restart_is_not(fleet):
    fleet.fill()
    fleet.stop(*ALL)
    fleet.start(1, 2)
    assert "with the id that it had" in only_alarm(fleet.nodes[1], "node-3")["fix"]
    fleet.data(3).rename(fleet.folder / "lost")
    fleet.start(3)
    assert [] in answers(fleet.nodes[1], ALARM_AFTER_S)
    for n, other in ((1, 2), (2, 3), (3, 1)):
        fleet.stop(n)
        assert LACKS not in str(list(answers(fleet.nodes[other], POLL_S)))
        fleet.start(n)
        fleet.settle(n)
    check_quiet(fleet.nodes[1])
    fleet.kill(1)
    fleet.check_whole(3)
