"""Faults of long runs: missing holds, unrecorded completions and lost answers."""

from collections.abc import Sequence
from typing import Any

from crewlet.turns import stages as answers
from crewlet.turns.runs.active import ActiveRuns
from crewlet.turns.runs.finish import RunFinisher
from crewlet.turns.runs.runs import Runs
from crewlet.turns.runs.state_machine import Adopted, HandedBack, Run, RunReply
from tests.mutants.catalogue.cases import node, runs
from tests.mutants.mutant import Patches, Tier

TIER = Tier("runs")


@TIER.fault(node("runs.py::test_a_run_moves_with_its_seat_to_another_node"), lines=(137,))
def a_seat_is_taken_without_its_holds(patch: Patches) -> None:
    """A seat's new owner does not restore its holds and handles messages during the long run."""

    def none(runs: Runs, handle: str) -> Sequence[str]:
        return ()

    patch.set(Runs, "holds_of", none)


@TIER.fault(
    runs("runs.py::TestANodeThatLostItsSeat::test_its_run_stays_if_the_new_owner_has_adopted_it"),
    lines=(137,),
)
def taken_over_without_a_write(patch: Patches) -> None:
    """Adopting a run writes nothing, so the seat's former owner can take it from the new one."""
    change = ActiveRuns.change

    async def untouched(
        live: ActiveRuns, handle: str, run_id: str, given: Any, *, touch: bool = False
    ) -> Any:
        if isinstance(given, Adopted):
            kept = await live._store.get(handle, run_id)
            assert kept is not None
            return live.remember(kept)
        return await change(live, handle, run_id, given, touch=touch)

    patch.set(ActiveRuns, "change", untouched)


@TIER.fault(node("runs.py::test_an_untaken_answer_returns_to_the_inbox"), lines=(143,))
def an_answer_ends_with_its_run(patch: Patches) -> None:
    """A person's message that a run has accepted is lost when the run ends."""

    async def dropped(ending: RunFinisher, run: Run, reply: RunReply) -> None:
        await ending._active.change(run.handle, run.run_id, HandedBack())

    patch.set(RunFinisher, "_return_reply", dropped)


@TIER.fault(
    runs("answers.py::test_an_answer_with_five_deliveries_left_becomes_a_turn"), lines=(142,)
)
def answer_check_uses_all_deliveries(patch: Patches) -> None:
    """A message becomes a dead letter if its seat's runs cannot be checked on any delivery."""
    patch.set(answers, "RESERVED_DELIVERIES", -1)


@TIER.fault(
    node("runs.py::test_the_hold_is_lifted_when_the_last_holding_run_ends"),
    lines=(137,),
)
def parked_run_lifts_another_runs_hold(patch: Patches) -> None:
    """One run that waits for an answer lifts the hold of another run that is still working."""

    def careless(live: ActiveRuns, handle: str) -> bool:
        return bool(live.of(handle)) and all(run.holds for run in live.of(handle))

    patch.set(ActiveRuns, "holds", careless)
