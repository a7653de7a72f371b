"""When and how often undelivered answers are checked."""

import msgspec
import pytest
from msgspec.structs import replace

from crewlet.broker.coordination.store import Entry
from crewlet.features.delegation.a2a.maintenance import UndeliveredReplies
from crewlet.features.delegation.a2a.maintenance_rules import LATE_ANSWER_S, MAX_LATE_CHECKS
from tests.features.delegation.test_channel import OPEN

pytestmark = pytest.mark.certifies(214, 219)


def entry(state: str, *, gone: bool = False) -> Entry:
    channel = replace(OPEN, state=state)  # type: ignore[arg-type]
    return Entry(OPEN.id, msgspec.json.encode(channel), 1, gone)


def test_an_undelivered_answer_is_checked_a_limited_number_of_times() -> None:
    late = UndeliveredReplies()
    late.heard(entry("answered"), 0.0)
    late.heard(entry("answered"), 15.0)
    assert late.due(LATE_ANSWER_S - 0.1) == []
    looked = [at for at in range(400) if late.due(float(at))]
    assert looked == [round(LATE_ANSWER_S) * n for n in range(1, MAX_LATE_CHECKS + 1)]


@pytest.mark.parametrize(
    "then", [entry("closed"), entry("answered", gone=True), Entry(OPEN.id, b"of a later build", 2)]
)
def test_a_closed_deleted_or_unreadable_channel_is_not_checked(then: Entry) -> None:
    late = UndeliveredReplies()
    late.heard(entry("open"), 0.0)
    late.heard(entry("answered"), 1.0)
    late.heard(then, 2.0)
    assert late.due(100.0) == []
