"""The in-memory broker passes both suites in virtual time, in several scheduling orders."""

import pytest

from crewlet.testing.conformance import Case, broker_cases, leased_cases, store_cases
from tests.testing.conformance import memory_run

SEEDS = (0, 1, 2)


CASES = [
    pytest.param(case, id=case.name, marks=pytest.mark.certifies(2, 3, *case.lines))
    for case in (*broker_cases, *leased_cases, *store_cases)
    if case.needs != "restart"
]


@pytest.mark.parametrize("case", CASES)
def test_case(case: Case) -> None:
    for seed in SEEDS:
        memory_run.run(case, seed=seed)
