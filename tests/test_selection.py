"""Which tests `make test` takes, and which it refuses."""

import re

import pytest

from tests.certified.test_certified import run_suite
from tests.heavy import heavy_cases

SUITE = """
import asyncio, subprocess, time
import pytest
from actors.system import run_virtual

@pytest.fixture(scope="module")
def server(): subprocess.run(["true"])

@pytest.mark.real
def test_marked(server): time.sleep(0.001)
def test_later_user_of_a_fixture(server): pass
def test_process(): subprocess.run(["true"])
def test_sleep(): time.sleep(0.001)
def test_deadline(): asyncio.run(asyncio.wait_for(asyncio.sleep(0), 5))
def test_virtual(): run_virtual(lambda: asyncio.sleep(3600))
def test_loop_without_a_timer(): asyncio.run(asyncio.sleep(0))
"""


@pytest.mark.quick
@pytest.mark.real
def test_an_unmarked_test_may_use_no_process_and_no_wall_clock(tmp_path):
    run, _ = run_suite(tmp_path, SUITE)
    refused = re.findall(r"^ERROR test_suite.py::test_(\w+)", run.stdout, re.MULTILINE)
    assert refused == ["later_user_of_a_fixture", "process", "sleep", "deadline"]


def test_the_cheapest_case_of_a_contract_line_is_never_heavy():
    cpu_s = {"light": 0.1, "covered": 1.0, "cheapest": 2.0, "dearer": 3.0, "no line": 1.0}
    lines = {"light": [1], "covered": [1], "cheapest": [1, 2], "dearer": [2], "no line": []}
    assert heavy_cases(cpu_s, lines) == ["covered", "dearer", "no line"]
