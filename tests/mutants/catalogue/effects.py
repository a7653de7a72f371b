"""Faults in the reuse of effect tasks: state that leaks from one effect to the next."""

from __future__ import annotations

from collections.abc import Callable

from actors.system.effect import Effect, Worker
from tests.mutants.catalogue.cases import system
from tests.mutants.mutant import Patches, Tier

TIER = Tier("effects")


@TIER.fault(
    system("lent_tasks.py::test_context_variables_do_not_leak_to_the_next_effect"), lines=(202,)
)
def reused_task_keeps_its_context(patch: Patches) -> None:
    """A reused task keeps its context variables, so a turn runs under another turn's trace."""
    begin = Worker._begin

    def keep(worker: Worker, heir: Effect) -> tuple[Callable[..., object], object]:
        context = worker._context
        begun = begin(worker, heir)
        worker._context = context
        return begun

    patch.set(Worker, "_begin", keep)


@TIER.fault(
    system("lent_tasks.py::test_a_task_is_not_reused_after_its_effect_suspended"), lines=(80,)
)
def suspended_task_is_reused(patch: Patches) -> None:
    """A task is reused after its effect has waited, so an old reference cancels another effect."""
    end = Worker._end

    def lend(worker: Worker, effect: Effect) -> Effect | None:
        worker._waited = False
        return end(worker, effect)

    patch.set(Worker, "_end", lend)


@TIER.fault(
    system("lent_tasks.py::test_a_task_yields_to_the_loop_after_its_limit_of_effects"), lines=(80,)
)
def effects_starve_the_loop(patch: Patches) -> None:
    """An actor that runs quick effects back to back starves the event loop's I/O and timers."""
    end = Worker._end

    def keep(worker: Worker, effect: Effect) -> Effect | None:
        worker._left = 2
        return end(worker, effect)

    patch.set(Worker, "_end", keep)
