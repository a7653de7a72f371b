"""Tests of the mutant catalogue and its runner. A few mutants run in every test run."""

import json
import os
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.certified import contract
from tests.mutants import __main__ as command
from tests.mutants import baseline
from tests.mutants.campaign import ROOT, Campaign, judged
from tests.mutants.catalogue import MUTANTS, TIERS
from tests.mutants.mutant import VARIABLE, Mutant, Patches, Stale
from tests.mutants.report import Report, Test

PROMISED = """
    free-defer head-replay-after-nak headroom-folded-by-max linger-slides detach-drops-the-pull
    hold-keyed-by-topic-only delivery-limit-off-by-one unconfirmed-nak dead-letter-without-term
    partition-is-sorted-by-arrival ack-before-completion ledger-is-not-checked defer-omitted
    defer-by-republish rest-is-requeued-in-reverse failure-returns-at-the-head backoff-is-flat
    cancelled-fetch-is-not-unsubscribed max-deliver-equals-delivery-limit dead-letter-after-term
    publish-before-ensure one-failure-naks-the-batch newest-conversation-first
    hold-ignored-while-collecting handler-exceptions-escape
"""

EACH_TIME = (
    "free-defer",
    "delivery-limit-off-by-one",
    "headroom-folded-by-max",
    "hold-keyed-by-topic-only",
    "ledger-is-not-checked",
    "newest-conversation-first",
)


# -- the catalogue --------------------------------------------------------------------


def test_the_required_mutants_exist() -> None:
    assert set(PROMISED.split()) <= set(MUTANTS)
    assert len(MUTANTS) == sum(len(tier.TIER.mutants) for tier in TIERS), "a name is used twice"


@pytest.mark.slow
@pytest.mark.parametrize("mutant", MUTANTS.values(), ids=MUTANTS)
def test_a_mutant_is_described_and_finds_its_target(mutant: Mutant) -> None:
    assert mutant.cases and mutant.lines and mutant.imitates.endswith(".")
    assert set(mutant.lines) <= set(contract.read())
    patches = mutant.apply()
    assert patches.number
    patches.undo()


def test_the_baseline_matches_the_catalogue() -> None:
    assert baseline.differences(MUTANTS.values()) == []


def test_a_change_of_the_catalogue_shows_in_the_baseline(tmp_path: Path) -> None:
    one, two = list(MUTANTS.values())[:2]
    path = tmp_path / "baseline.txt"
    path.write_text(baseline.text_of([one, two]).replace(two.cases[0], "another"))
    assert baseline.differences([two], path) == [
        f"{one.name} is in baseline.txt only",
        f"{two.name} differs from baseline.txt",
    ]
    assert baseline.differences([one], tmp_path / "none") == [f"{one.name} is not in none"]


@pytest.mark.real
def test_every_test_that_a_mutant_names_exists() -> None:
    cases = sorted({case for mutant in MUTANTS.values() for case in mutant.cases})
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", *cases]
    found = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert found.returncode == 0, found.stdout[-2000:] + found.stderr[-2000:]


# -- patching -------------------------------------------------------------------------


class Thing:
    number = 3

    def method(self, one: int, *, other: int) -> int:
        return one + other

    async def later(self) -> None:
        pass


def test_undo_removes_a_patch() -> None:
    patches = Patches()
    patches.set(Thing, "method", lambda thing, one, *, other: 0)
    assert Thing().method(1, other=2) == 0
    patches.undo()
    assert Thing().method(1, other=2) == 3


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("gone", 1),
        ("number", 3),
        ("number", "three"),
        ("method", lambda thing, one: 0),
        ("method", lambda thing, one, *, another: 0),
        ("__eq__", lambda thing, one: True),
    ],
    ids=["gone", "the same", "another type", "fewer arguments", "other names", "inherited"],
)
def test_a_patch_that_does_not_fit_is_stale(name: str, value: object) -> None:
    patches = Patches()
    with pytest.raises(Stale):
        patches.set(Thing, name, value)
    assert patches.number == 0
    with pytest.raises(Stale):
        patches.item({}, name, value)


def test_an_empty_mutant_is_stale_and_a_partial_one_is_undone() -> None:
    with pytest.raises(Stale, match="replaces nothing"):
        Mutant("empty", "t", (), (), "", lambda patch: None).apply()

    def half(patch: Patches) -> None:
        patch.set(Thing, "number", 4)
        patch.set(Thing, "gone", 4)

    with pytest.raises(Stale, match=r"Thing\.gone does not exist"):
        Mutant("half", "t", (), (), "", half).apply()
    assert Thing.number == 3


def test_only_errors_of_the_patch_itself_are_recorded() -> None:
    patches = Patches()
    patches.set(Thing, "method", lambda thing, one, *, other: thing.missing)
    with pytest.raises(AttributeError):
        Thing().method(1, other=2)
    assert "AttributeError" in patches.broken[0]
    patches.undo()
    patches = Patches()
    patches.set(Thing, "method", lambda thing, one, *, other: Path("/nowhere").read_text())
    with pytest.raises(FileNotFoundError):
        Thing().method(1, other=2)
    assert not patches.broken
    patches.undo()


# -- judging --------------------------------------------------------------------------

ONE = Mutant("m", "t", (), ("a.py::t", "b.py::u"), "", lambda patch: None)
FAILED = [
    Test("a.py::t[1]", "call", "failed", "AssertionError: x"),
    Test("b.py::u", "call", "failed", "E: y"),
]
PASSED = Test("b.py::u", "call", "passed")


@pytest.mark.parametrize(
    ("report", "result"),
    [
        (Report(FAILED), "caught"),
        (Report([FAILED[0], PASSED]), "elsewhere"),
        (Report([Test("a.py::t", "call", "passed"), PASSED]), "survived"),
        (Report([Test("a.py::t", "setup", "failed", "no server"), FAILED[1]]), "elsewhere"),
        (Report([]), "elsewhere"),
        (Report(FAILED, broken=["oops"]), "broken"),
        (Report([], stale="gone"), "stale"),
        (Report([FAILED[0], Test("b.py::u", "call", "failed", "Failed: Timeout >60s")]), "hung"),
        (Report([FAILED[0], Test("b.py::u", "call", "failed", "RuntimeWarning: x")]), "elsewhere"),
    ],
    ids=lambda given: given if isinstance(given, str) else "",
)
def test_a_mutant_is_caught_only_if_its_tests_fail_in_their_calls(
    report: Report, result: str
) -> None:
    assert judged(ONE, report).result == result


def test_a_test_that_fails_without_the_mutant_catches_nothing() -> None:
    campaign = Campaign(1)
    campaign._run_clean = lambda cases: Report(FAILED)  # type: ignore[method-assign]
    verdict = campaign.judge(ONE).result()
    assert verdict.result == "unclean"
    assert verdict.why.endswith(f": {FAILED[0].error}")
    campaign.end()


@pytest.mark.parametrize(("outcome", "runs"), [("passed", [ONE.name]), ("failed", [""])])
def test_only_a_test_that_passed_in_the_gate_is_spared_its_clean_run(
    outcome, runs, tmp_path, monkeypatch
):
    report = {"passed": {}} | {outcome: {"12": ONE.cases}}
    (tmp_path / "test.certified").write_text(json.dumps(report))
    mutants = []

    def run(cases, mutant):
        mutants.append(mutant)
        return Report(FAILED)

    monkeypatch.setattr("tests.mutants.campaign.run", run)
    campaign = Campaign(1, command.passed_in(tmp_path))
    assert campaign.judge(ONE).result().caught == (outcome == "passed")
    campaign.end()
    assert mutants == runs


def test_an_unknown_name_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    assert command.main(["no-such-fault"]) == 2
    assert "no-such-fault" in capsys.readouterr().err
    assert command.main(["--list", "free-defer"]) == 0
    assert "free-defer (memory-broker; contract 12, 40)" in capsys.readouterr().out


# -- running --------------------------------------------------------------------------


def _shell(*command: str, mutant: str) -> SimpleNamespace:
    run = subprocess.run(
        [sys.executable, "-m", *command],
        cwd=ROOT,
        env={**os.environ, VARIABLE: mutant},
        capture_output=True,
        text=True,
        check=False,
    )
    return SimpleNamespace(code=run.returncode, output=run.stdout + run.stderr)


@pytest.mark.real
def test_a_node_refuses_to_start_with_a_mutant() -> None:
    run = _shell("crewlet", "up", mutant="free-defer")
    assert run.code == 3 and "CREWLET_MUTANT is set" in run.output


@pytest.mark.real
def test_pytest_refuses_an_unknown_mutant() -> None:
    run = _shell("pytest", "-p", "tests.mutants.plugin", "tests/test_topics.py", mutant="nobody")
    assert run.code == 4 and "no such mutant" in run.output


@pytest.mark.real
@pytest.mark.parametrize("name", EACH_TIME)
@pytest.mark.sampled(every=3)
def test_a_sample_mutant_is_caught(name: str) -> None:
    campaign = Campaign(1)
    verdict = campaign.judge(MUTANTS[name]).result()
    campaign.end()
    assert verdict.caught, f"{verdict.result}: {verdict.why}"
