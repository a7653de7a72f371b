"""The tables of both pages simulation.md match the checkers, faults and records of the code."""

import ast
import inspect
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from actors.simulation import fault_plan as faults
from actors.simulation.checkers import FAMILIES
from actors.simulation.drills import Drills
from actors.simulation.handoff_drills import HandoffDrills
from actors.simulation.history import KINDS

GUIDE = Path(__file__).parents[3] / "docs" / "reference" / "simulation.md"
INTERNALS = GUIDE.parents[1] / "internals" / "simulation.md"
ROW = re.compile(r"\| ([SL]\d+) \| (.+) \| (`.+`) \|")
RECORD = re.compile(r"\| `(\w+)` \| (.+) \|")
NUMBER = re.compile(r"[SL]\d+")

PROMISED = [*(f"S{n}" for n in (*range(1, 22), *range(25, 36))), *(f"L{n}" for n in range(1, 14))]


def told() -> dict[str, set[str]]:
    """The guide's checker names for each promise."""
    rows = [ROW.fullmatch(line) for line in INTERNALS.read_text().splitlines()]
    return {row[1]: set(re.findall(r"`(\w+)`", row[3])) for row in rows if row is not None}


def numbers(of: type) -> Iterator[str]:
    """The promises that a class reports."""
    for node in ast.walk(ast.parse(inspect.getsource(of))):
        text = node.value if isinstance(node, ast.Constant) else None
        if isinstance(text, str) and NUMBER.fullmatch(text):
            yield text


def held() -> dict[str, set[str]]:
    found: dict[str, set[str]] = {}
    for holder in (*FAMILIES, Drills, HandoffDrills):
        for number in numbers(holder):
            found.setdefault(number, set()).add(holder.__name__)
    return found


def test_the_table_names_every_promise_once_and_in_order():
    assert list(told()) == PROMISED


def test_the_table_is_what_the_code_does():
    assert told() == held()


@pytest.mark.parametrize("number", PROMISED)
def test_each_promise_has_a_history_that_violates_it(number: str):
    """The drills' own checks of S20 and L4 need a fleet, and are in test_drills.py."""
    names = ("checkers", "liveness", "handoffs", "timed_tasks", "backlogs")
    files = [Path(__file__).parent / f"test_{name}.py" for name in names]
    assert any(f'"{number}"' in file.read_text() for file in files)


def section(title: str, page: Path = GUIDE) -> str:
    text = page.read_text()
    found = text[text.index(f"## {title}") :]
    return found[: found.index("\n## ")]


def test_the_guide_has_every_kind_of_fault():
    rows = [line.split("|")[1] for line in section("What goes wrong").splitlines() if "|" in line]
    assert set(re.findall(r"`(\w+)`", "".join(rows))) == set(faults.KINDS)


def test_the_guide_has_every_kind_of_record():
    text = "".join(section("What is written down", page) for page in (GUIDE, INTERNALS))
    rows = [RECORD.fullmatch(line) for line in text.splitlines()]
    assert {row[1]: row[2] for row in rows if row is not None} == KINDS


def test_every_kind_of_record_is_written_somewhere():
    root = GUIDE.parents[2]
    places = (*root.glob("actors/simulation/*.py"), *root.glob("crewlet/testing/simulated/*.py"))
    code = "\n".join(place.read_text() for place in places if place.name != "history.py")
    assert [kind for kind in KINDS if f'"{kind}"' not in code] == []
