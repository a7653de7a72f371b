"""A fault in the tasks of effects: state that leaks from one effect to the next."""

from actors.system.effect import Effect
from tests.mutants.catalogue.cases import system
from tests.mutants.mutant import Patches, Tier

TIER = Tier("effects")


@TIER.fault(
    system("effect_tasks.py::test_context_variables_do_not_leak_to_the_next_effect"), lines=(202,)
)
def effects_share_a_context(patch: Patches) -> None:
    """Effects share their context variables, so a turn runs under another turn's trace."""

    def begin(effect: Effect) -> None:
        base = effect.cell.base
        effect._task = base.loop.create_task(effect.coroutine, context=base.context)
        effect._task.add_done_callback(effect._report, context=base.context)

    patch.set(Effect, "begin", begin)
