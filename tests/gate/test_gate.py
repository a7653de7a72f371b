"""The gate reports only what happened."""

import subprocess

import pytest

from tests.gate.parts import ON_DEFAULT_PORT, Part
from tests.gate.run import FAILED, NOT_RUN, PASSED, Gate
from tests.real.__main__ import PYTEST
from tests.real.parts import ROOT

pytestmark = pytest.mark.real

IS_MENDED = 'test -e "$RESULTS/mended"'


def counting(name, needs=()):
    return Part(name, 1, (f'echo {name} $SEED >> "$RESULTS/ran"',), needs)


def play(parts, folder, *names):
    gate = Gate(parts, folder, seed=7)
    return gate.run(names), [result.outcome for result in gate.results.values()]


def test_one_part_runs_alone_and_the_next_run_does_the_rest(tmp_path):
    parts = [counting("a"), counting("b")]
    assert play(parts, tmp_path, "b") == (True, [NOT_RUN, PASSED])
    assert play(parts, tmp_path) == (True, [PASSED, PASSED])
    assert (tmp_path / "ran").read_text() == "b 7\na 7\n"


def test_a_failure_stops_no_other_part_and_is_not_retried(tmp_path):
    parts = [Part("a", 1, (IS_MENDED, "true")), counting("b")]
    assert play(parts, tmp_path) == (False, [FAILED, PASSED])
    (tmp_path / "mended").touch()
    assert play(parts, tmp_path) == (False, [FAILED, PASSED])
    assert play(parts, tmp_path, "a") == (False, [FAILED, PASSED])


def test_a_part_that_cannot_run_has_not_passed_and_runs_once_it_can(tmp_path):
    parts = [counting("a", needs=(IS_MENDED,))]
    assert play(parts, tmp_path) == (False, [NOT_RUN])
    assert IS_MENDED in Gate(parts, tmp_path, 7).table()
    assert not (tmp_path / "ran").exists()
    (tmp_path / "mended").touch()
    assert play(parts, tmp_path) == (True, [PASSED])


def test_two_lanes_run_at_once_and_before_the_parts_without_one(tmp_path):
    meet = 'touch "$RESULTS/{}"; until test -e "$RESULTS/{}"; do sleep 0.05; done'
    parts = [
        Part("last", 1, (IS_MENDED,)),
        Part("a", 1, (meet.format("a", "b"),), lane=1),
        Part("b", 1, (meet.format("b", "a"), 'touch "$RESULTS/mended"', "false"), lane=2),
    ]
    assert play(parts, tmp_path) == (False, [PASSED, PASSED, FAILED])


def test_a_part_that_hangs_fails(tmp_path):
    assert play([Part("a", 0.001, ("exec sleep 600",))], tmp_path) == (False, [FAILED])


def test_after_a_fix_the_tests_the_failed_part_and_the_named_parts_run_again(tmp_path):
    parts = [counting("test"), counting("kept"), counting("named"), Part("bad", 1, (IS_MENDED,))]
    play(parts, tmp_path / "old")
    gate = Gate(parts, tmp_path / "new", seed=8)
    (tmp_path / "new/mended").touch()
    gate.keep_passes(tmp_path / "old", ["named"])
    assert gate.run()
    assert (tmp_path / "new/ran").read_text() == "test 8\nnamed 8\n"
    assert [row.split()[2] for row in gate.table().splitlines()] == ["new", "old", "new", "new"]


def test_an_earlier_pass_does_not_replace_a_failure_of_this_commit(tmp_path):
    play([counting("a")], tmp_path / "old")
    gate = Gate([Part("a", 1, ("false",))], tmp_path / "new", seed=8)
    gate.run()
    gate.keep_passes(tmp_path / "old", [])
    assert not gate.run()


def test_the_two_runs_of_outside_share_the_files_of_tests_real():
    def files(*arguments):
        command = [*PYTEST, "--collect-only", "--verbosity=-1", *arguments]
        lines = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
        return {line.partition("::")[0] for line in lines if "::" in line}

    all_files = {str(one.relative_to(ROOT)) for one in ROOT.glob("tests/real/test_*.py")}
    assert files(ON_DEFAULT_PORT) == {ON_DEFAULT_PORT}
    assert files("--deselect", ON_DEFAULT_PORT) == all_files - {ON_DEFAULT_PORT}
