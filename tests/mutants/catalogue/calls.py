"""Faults in the calls of a host: a repeated id, and the answer that it gets."""

from crewlet.node.tasks import send
from crewlet.turns.ledger import store as ledger
from tests.mutants.catalogue.cases import node
from tests.mutants.mutant import Patches, Tier

TIER = Tier("calls")

SIMULATED = (
    "tests/testing/simulation/test_named_tasks.py::"
    "test_each_id_is_one_task_with_one_answer_under_faults"
)


@TIER.fault(
    SIMULATED, node("calls.py::test_a_late_repeat_of_a_waiting_task_adds_no_message"), lines=(1430,)
)
def only_the_broker_drops_repeats(patch: Patches) -> None:
    """A send does not read the row of its id, so a repeat after two minutes is stored again."""

    class Unread(send.TaskIds):
        async def take(self, event_id: str, now: object) -> None:
            return None

    patch.set(send, "TaskIds", Unread)


@TIER.fault(SIMULATED, lines=(1430,))
def answers_are_only_events(patch: Patches) -> None:
    """The completion lacks the answer, so a kill or later turns leave a repeat without it."""
    patch.set(ledger, "_add_result", lambda rows, result, instead: None)
