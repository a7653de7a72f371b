"""Runs the queue suite on the in-memory broker, in virtual time and in several actor orders."""

import pytest

from crewlet.testing.conformance import QueueCase, queue_cases
from tests.testing.conformance import queue_memory

pytestmark = pytest.mark.slow

SEEDS = (0, 1, 2)

KNOWN: dict[str, str] = {}
"""Cases known to fail in memory, with reasons. A listed case that passes fails the test."""


def _mark(case: QueueCase) -> pytest.MarkDecorator:
    if case.name in KNOWN:
        return pytest.mark.xfail(reason=KNOWN[case.name], strict=True)
    return pytest.mark.certifies(2, 3, *case.lines)


CASES = [pytest.param(case, id=case.name, marks=_mark(case)) for case in queue_cases]


@pytest.mark.parametrize("case", CASES)
def test_case(case: QueueCase) -> None:
    for seed in SEEDS:
        queue_memory.run(case, seed=seed)
