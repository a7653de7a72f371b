"""Work that keeps failing is warned of once, unless an election explains it."""

from contextlib import suppress

from structlog.testing import capture_logs

from actors.ports import Unavailable
from actors.system import SystemClock
from crewlet.features.monitoring.alarms.lasting import FailureTracker


def levels_of_failure(lasting, *, is_brief):
    error = Unavailable("no answer")
    error.is_brief = is_brief
    with capture_logs() as logs, suppress(Unavailable), lasting.watching():
        raise error
    return [one["log_level"] for one in logs]


def test_a_failure_that_began_as_an_election_warns_once_when_it_lasts():
    lasting = FailureTracker(
        "usage_failing", "Usage is not counted", "Check the broker.", SystemClock()
    )
    levels = [levels_of_failure(lasting, is_brief=one) for one in (True, False, False)]
    assert levels == [[], ["warning"], []]
