"""Faults of people who leave, of namesakes, and of starts that undo a change."""

from crewlet.features.landing.forge.people import People
from crewlet.features.people.identity.disabled_watch import DisabledWatch
from crewlet.framework.domains import calls
from crewlet.inbound import router
from crewlet.inbound.disabled import DisabledSeats
from crewlet.node.revisions import undoing
from tests.mutants.mutant import Patches, Tier

TIER = Tier("people")

LEAVING = "tests/features/people/identity/test_leaving.py::test_"


@TIER.fault(f"{LEAVING}a_message_is_judged_on_arrival", lines=(2040,))
def disabled_sender_is_not_marked(patch: Patches) -> None:
    """A disabled person's comment counts as an approver's."""
    patch.set(router, "SENDER_DISABLED", "unread")


@TIER.fault(f"{LEAVING}on_a_forge_their_question_passes_to_the_other_approver", lines=(2040,))
def disabled_login_keeps_its_role(patch: Patches) -> None:
    """A disabled person still directs agents from a forge."""
    patch.set(People, "is_disabled", lambda self, login: False)


@TIER.fault(f"{LEAVING}requests_and_reminders_leave_a_disabled_person_out", lines=(2041,))
def disabled_person_is_notified(patch: Patches) -> None:
    """Requests still go to a person who has left."""
    patch.set(DisabledSeats, "without", lambda self, handles: tuple(handles))


@TIER.fault(
    f"{LEAVING}a_node_that_cannot_read_the_people_goes_by_those_it_last_knew", lines=(2043,)
)
def disabling_is_not_followed(patch: Patches) -> None:
    """A node knows only the people of its last delivery."""
    patch.set(DisabledWatch, "_listen", lambda self, replica: None)


@TIER.fault(
    "tests/features/people/team/test_undoing.py::"
    "test_a_start_undoes_what_its_file_lacks[one of two changes]",
    lines=(2046,),
)
def edited_file_undoes_in_silence(patch: Patches) -> None:
    """Any edit of a read-only file hides that it lacks a change."""
    patch.set(undoing, "_lacks", lambda file, before, after, active: False)


@TIER.fault(
    "tests/features/people/identity/test_namesakes.py::test_a_namesake_wakes_the_agent_and_matches_its_route[person]",
    lines=(2047,),
)
def namesake_is_the_agent(patch: Patches) -> None:
    """A person who is named like an agent cannot wake it."""
    patch.set(calls, "NAMESAKE", "")
