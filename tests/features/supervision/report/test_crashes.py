"""Which starts the report calls restarts after a crash."""

from datetime import UTC, datetime, timedelta

import pytest
from msgspec.structs import replace

from crewlet.events import Event, Trace
from crewlet.events.bodies import OperatorActed, OrgStarted, OrgStopped
from crewlet.features.supervision.report.crashes import crashes_since

BEGIN = datetime(2030, 1, 1, tzinfo=UTC)


def act(verb, outcome="done"):
    return OperatorActed(actor="ada", uid=1, verb=verb, target="", outcome=outcome, summary="")


BODIES = {
    "start": OrgStarted(company="c"),
    "stop": OrgStopped(company="c"),
    "drain": act("node.drain"),
    "refused": act("node.drain", "refused"),
    "undrain": act("node.undrain"),
}


@pytest.mark.parametrize(
    ("story", "count"),
    [
        ("start start", 1),
        ("start stop start", 0),
        ("start drain start", 0),
        ("start drain start start", 1),
        ("start drain undrain start", 1),
        ("start refused start", 1),
        ("start drain@other start", 1),
    ],
)
def test_only_the_start_of_a_serving_node_is_a_crash(story, count):
    events = []
    for minute, word in enumerate(story.split()):
        name, _, node = word.partition("@")
        body, at = BODIES[name], BEGIN + timedelta(minutes=minute)
        event = Event.new(body.TYPE, at=at, trace=Trace.root(), source="test", body=body)
        events.append(replace(event, node=node))
    assert len(crashes_since(BEGIN, reversed(events))) == count
    assert crashes_since(BEGIN + timedelta(days=1), events) == []
