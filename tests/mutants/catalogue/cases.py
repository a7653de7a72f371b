"""Builds the ids of the tests that must catch a mutant."""

from typing import Final, NamedTuple


def queue(case: str) -> str:
    """Return the id of a queue conformance case on the in-memory broker."""
    return f"tests/testing/conformance/test_queue_memory.py::test_case[{case}]"


def memory(case: str) -> str:
    """Return the id of a broker conformance case on the in-memory broker."""
    return f"tests/testing/conformance/test_memory.py::test_case[{case}]"


def real(case: str) -> str:
    """Return the id of a broker conformance case on JetStream."""
    return f"tests/testing/conformance/test_real.py::test_case[external-{case}]"


def machines(test: str) -> str:
    return f"tests/actors/machines/test_{test}"


def system(test: str) -> str:
    return f"tests/actors/system/test_{test}"


def runtime(test: str) -> str:
    return f"tests/actors/consumer/test_{test}"


def node(test: str) -> str:
    return f"tests/node/test_{test}"


def inbound(test: str) -> str:
    return f"tests/inbound/test_{test}"


def turns(test: str) -> str:
    return f"tests/turns/test_{test}"


def colleagues(test: str) -> str:
    return f"tests/features/delegation/test_{test}"


def runs(test: str) -> str:
    return f"tests/turns/runs/test_{test}"


def schedule(test: str) -> str:
    return f"tests/features/work/schedule/test_{test}"


def publisher(test: str) -> str:
    return f"tests/broker/queue/test_publisher.py::{test}"


def jetstream(test: str) -> str:
    return f"tests/broker/test_jetstream_{test}"


SIMULATED: Final = "tests/testing/simulation"
SEEDS: Final = f"{SIMULATED}/test_seeds.py::test_keeps"

RARE: Final = ("S4-zombies",)
"""Prefixes of cases that only the campaign and `make gate` run. They need many seeds, and another
fault with the same number is caught with few.
"""


def seeds(invariant: str, plan: str, last: int, *, first: int = 1, minutes: int = 1) -> str:
    """Return the test id for seeds of a simulation profile or a plan of `planned.py`.

    Without the fault all seeds keep every invariant. With it, at least one breaks `invariant`.
    """
    return f"{SEEDS}[{invariant}-{plan}-{first}..{last}-{minutes}]"


def default(invariant: str, seed: int = 1) -> str:
    """Return the test id for a seed as `crewlet simulate` plays it without other options."""
    return seeds(invariant, "default", seed, first=seed, minutes=5)


class Seeds(NamedTuple):
    """The parsed form of a test id built by `seeds`."""

    invariant: str
    plan: str
    numbers: range
    minutes: int
    rare: bool


def read_seeds(case: str) -> Seeds:
    """Parse a whole test id, or only the part between its brackets."""
    case = case.removeprefix(f"{SEEDS}[").removesuffix("]")
    invariant, plan, span, minutes = case.split("-")
    first, last = map(int, span.split(".."))
    numbers = range(first, last + 1)
    return Seeds(invariant, plan, numbers, int(minutes), case.startswith(RARE))
