"""The simulation of state logs: its seeds pass, repeat, and notice what they are meant to."""

import json

import pytest
from msgspec.structs import replace

from crewlet.cli.app import run
from crewlet.storage.statelog import verdicts
from crewlet.testing.statelog.simulation import campaign
from crewlet.testing.statelog.simulation.audit import INVARIANTS
from crewlet.testing.statelog.simulation.run import play
from tests.storage.statelog.targets import TARGETS, violations
from tests.test_tidy import ROOT

pytestmark = pytest.mark.slow


def traced(seed, profile):
    lines = []
    assert play(seed, profile, lines.append).violations == []
    return lines


@pytest.mark.quick
@pytest.mark.certifies(221, 223, 257)
def test_the_first_seeds_keep_every_invariant():
    seeds = 12
    summary = campaign.run_campaign(range(seeds), "statelog")
    assert summary.violations == []
    assert summary.counts["calm"] == summary.seeds == seeds
    assert summary.counts["write.applied"] > 10 * seeds


def test_a_seed_repeats_its_trace_under_both_names_of_the_profile():
    assert traced(3, "statelog") == traced(3, "statelog-core")


def test_the_command_reports_a_violation_with_its_seed_and_trace(monkeypatch, capsys, tmp_path):
    judge = verdicts.judge
    monkeypatch.setattr(verdicts, "judge", lambda one, facts: judge(replace(one, bases={}), facts))
    trace = tmp_path / "trace.txt"
    line = ["simulate", "--profile", "statelog"]
    assert run([*line, "--seeds", "1..20", "--trace", str(trace), "-o", "json"]) == 1
    found = json.loads(capsys.readouterr().out)["violations"][0]
    assert found["invariant"] == "lost_update"
    assert trace.read_text().endswith(f"violation lost_update {found['text']}\n")
    assert run([*line, "--seed", str(found["seed"])]) == 1
    assert f"again: crewlet {' '.join(line)} --seed {found['seed']}\n" in capsys.readouterr().out


def test_a_campaign_in_which_a_fault_never_occurs_fails(monkeypatch, capsys):
    line = ["simulate", "--profile", "statelog", "--seeds", "1..10"]
    monkeypatch.setattr(campaign, "EXPECTED", ("write", "fault.meteor"))
    assert run(line) == 0
    monkeypatch.setattr(campaign, "MUST_MEET", 10)
    assert run(line) == 1
    assert "shows nothing for fault.meteor" in capsys.readouterr().out


def test_the_length_of_a_seed_cannot_be_chosen(capsys):
    assert run(["simulate", "--profile", "statelog", "--seed", "1", "--minutes", "2"]) == 2
    assert "leave out --minutes" in capsys.readouterr().err


def test_the_docs_describe_every_invariant():
    page = (ROOT / "tests/README.md").read_text()
    assert [name for name in INVARIANTS if f"| `{name}` |" not in page] == []


@pytest.mark.long
@pytest.mark.parametrize("name", TARGETS)
def test_a_targeted_invariant_holds(name):
    """Only the target's own invariant fails this test, so only that one can catch its mutant."""
    own = (one for one in violations(TARGETS[name]) if one.invariant == TARGETS[name].invariant)
    assert next(own, None) is None
