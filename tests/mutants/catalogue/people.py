"""Faults of people who leave, of namesakes, and of starts that undo a change."""

from crewlet.framework.domains import calls
from crewlet.inbound import router
from crewlet.inbound.disabled import DisabledSeats
from tests.mutants.mutant import Patches, Tier

TIER = Tier("people")

LEAVING = "tests/features/people/identity/test_leaving.py::test_"


@TIER.fault(f"{LEAVING}a_message_is_judged_on_arrival", lines=(2040,))
def disabled_sender_is_not_marked(patch: Patches) -> None:
    """A disabled person's comment counts as an approver's."""
    patch.set(router, "SENDER_DISABLED", "unread")


@TIER.fault(f"{LEAVING}requests_and_reminders_leave_a_disabled_person_out", lines=(2041,))
def disabled_person_is_notified(patch: Patches) -> None:
    """Requests still go to a person who has left."""
    patch.set(DisabledSeats, "without", lambda self, handles: tuple(handles))


@TIER.fault(
    "tests/features/people/identity/test_namesakes.py::test_a_namesake_wakes_the_agent_and_matches_its_route[person]",
    lines=(2047,),
)
def namesake_is_the_agent(patch: Patches) -> None:
    """A person who is named like an agent cannot wake it."""
    patch.set(calls, "NAMESAKE", "")
