"""Which tests `make test` takes, and which it refuses."""

import re

import pytest

from tests.certified.test_certified import run_suite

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


@pytest.mark.real
def test_an_unmarked_test_may_use_no_process_and_no_wall_clock(tmp_path):
    run, _ = run_suite(tmp_path, SUITE)
    refused = re.findall(r"^ERROR test_suite.py::test_(\w+)", run.stdout, re.MULTILINE)
    assert refused == ["later_user_of_a_fixture", "process", "sleep", "deadline"]


@pytest.mark.real
def test_a_mark_leaves_out_a_test_a_file_or_a_folder_unless_the_test_is_quick(tmp_path):
    slow = "pytestmark = pytest.mark.slow\n"
    two = "def test_plain(): pass\n@pytest.mark.quick\ndef test_story(): pass\n"
    files = {
        "test_file.py": slow + two,
        "test_one.py": "@pytest.mark.slow\ndef test_slow(): pass\ndef test_plain(): pass\n",
        "frozen/__init__.py": slow,
        "frozen/inner/__init__.py": "",
        "frozen/inner/test_folder.py": two,
        "frozen/test_never_imported.py": "raise SystemError",
    }
    (tmp_path / "frozen/inner").mkdir(parents=True)
    for name, text in files.items():
        (tmp_path / name).write_text(f"import pytest\n{text}")
    run, _ = run_suite(tmp_path, "", "-m", "quick", "-rp")
    assert re.findall(r"^PASSED (\S+)", run.stdout, re.MULTILINE) == [
        "frozen/inner/test_folder.py::test_story",
        "test_file.py::test_story",
        "test_one.py::test_plain",
    ]
