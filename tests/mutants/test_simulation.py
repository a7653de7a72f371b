"""Checks that seeds of the simulation catch the mutants M1 to M24 and those of its promises.

These tests run in this process; the campaign runs the same mutants in subprocesses.
"""

from typing import Any

import pytest

from tests.mutants.catalogue import MUTANTS
from tests.mutants.catalogue.cases import read_seeds
from tests.mutants.mutant import Mutant
from tests.testing.simulation.planned import played
from tests.testing.simulation.test_table import PROMISED

pytestmark = pytest.mark.slow

TIERS = ("simulation", "promises", "invariants", "leased", "handoff")
SEEN = [
    mutant
    for mutant in MUTANTS.values()
    if mutant.tier in TIERS and "test_seeds.py" in mutant.cases[0]
]


def _each() -> list[Any]:
    """Return the mutants as parameters, with the slow ones marked `long`."""
    return [
        pytest.param(
            mutant,
            id=mutant.name,
            marks=[pytest.mark.long] if read_seeds(mutant.cases[0]).rare else [],
        )
        for mutant in SEEN
    ]


def test_the_mutants_m1_to_m24_exist() -> None:
    those = [mutant.name for mutant in SEEN if mutant.tier == "simulation"]
    numbers = {name.partition("-")[0] for name in those}
    assert numbers == {f"m{number}" for number in range(1, 25)}


def test_every_promise_has_a_mutant_that_breaks_it_first() -> None:
    """L5 and L6 break only after S14 or S17; their checkers are tested on written histories."""
    named = {read_seeds(mutant.cases[0]).invariant for mutant in SEEN}
    assert named == set(PROMISED) - {"L5", "L6"}


@pytest.mark.certifies(2181)
@pytest.mark.parametrize("mutant", _each())
@pytest.mark.sampled(every=4)
def test_a_seed_catches_the_mutant(mutant: Mutant) -> None:
    """On at least one of its seeds, the mutant's own promise is the first to break."""
    invariant, plan, numbers, minutes, _ = read_seeds(mutant.cases[0])
    patches = mutant.apply()
    try:
        runs = (played(plan, seed, minutes * 60.0).violations for seed in numbers)
        seen = any(broken and broken[0].invariant == invariant for broken in runs)
    finally:
        patches.undo()
    assert seen
    assert not patches.broken
