"""Whole runs are deterministic, and catch planted faults."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from actors.simulation.fault_plan import Decision, Plan, plan
from actors.simulation.run import Outcome, run
from actors.simulation.sometimes import NAMES
from crewlet.broker.memory.store import MemoryStore
from crewlet.company import parse_company
from crewlet.testing.simulated.campaign import Campaign, Task, play, rules_of
from crewlet.testing.simulated.environment import MemoryEnvironment
from crewlet.testing.simulated.quiet import quiet
from crewlet.testing.simulation import Promise, simulate
from crewlet.turn import Turn
from crewlet.turns.ledger.store import Ledger
from tests.testing.simulation import planned

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
COMPANY = parse_company("""
name: Company T
roles:
  - {name: Dev, handle: dev}
  - {name: Ops, handle: ops}
""")


def played(this: Plan, faults_s: float = 60.0) -> Outcome:
    with quiet():
        return run(this, MemoryEnvironment, rules=rules_of(this), faults_s=faults_s)


def commanded(*arguments: str, seed: str = "0") -> Any:
    env = {**os.environ, "PYTHONHASHSEED": seed, "PYTHONPATH": str(ROOT)}
    line = [sys.executable, "-m", "crewlet", "simulate", *arguments, "-o", "json"]
    ran = subprocess.run(line, env=env, capture_output=True, text=True, timeout=110)
    assert ran.returncode in (0, 1), ran.stderr
    return json.loads(ran.stdout)


@pytest.mark.quick
@pytest.mark.parametrize("seed", range(1, 5))
def test_every_promise_is_kept(seed: int):
    outcome = play(Task(seed, "swarm", 60.0))
    assert outcome.violations == ()
    assert outcome.handoffs > 5 and outcome.turns > 5


@pytest.mark.parametrize("seed", [1, 3])
def test_no_fault_is_injected_after_the_calm_begins(seed: int):
    """The cuts of a swizzle may be due after the calm has begun."""
    assert planned.played("belated", seed, 10.0).violations == ()


@pytest.mark.parametrize("seed", [1, 3, 9])
def test_the_calm_may_begin_during_a_broker_restart(seed: int):
    assert planned.played("restarting", seed, 10.0).violations == ()


def test_a_node_may_leave_while_its_purges_are_late():
    """A node that leaves does not wait for every late purge, so its successor settles the rest."""
    left = Decision(189.44, "leave", 0, 5.566), Decision(192.287, "slow_acks", 0, 25.766)
    assert played(plan(167, "poison").only(left), 300.0).violations == ()


@pytest.mark.real
def test_the_same_seed_is_the_same_run_in_any_process():
    """Two processes that hash strings differently, one of them over two workers."""
    seeds = ("--seeds", "1..4", "--minutes", "0.5")
    first = commanded(*seeds, seed="0")
    second = commanded(*seeds, "--jobs", "2", seed="1")
    same = ("seeds", "handoffs", "turns", "violations", "trace_hash", "virtual_s", "sometimes")
    assert {name: first[name] for name in same} == {name: second[name] for name in same}
    campaign = Campaign()
    for seed in range(1, 5):
        campaign.add(play(Task(seed, "swarm", 30.0)), 1.0)
    assert campaign.end().trace_hash == first["trace_hash"]


def test_a_run_leaves_nothing_behind_for_the_next():
    """The garbage collector must not run a killed process's cleanup during a later run."""
    alone = play(Task(141, "swarm"))
    play(Task(140, "swarm"))
    assert play(Task(141, "swarm")).digest == alone.digest


@pytest.mark.real
def test_the_json_summary_has_the_documented_fields():
    summary = commanded("--seed", "3", "--minutes", "0.5")
    wanted = {
        "seeds", "handoffs", "violations", "trace_hash", "handoffs_per_minute",
        "virtual_per_real", "sometimes", "commit",
    }  # fmt: skip
    assert wanted <= set(summary) and set(summary["sometimes"]) == set(NAMES)


@pytest.mark.real
def test_a_trace_has_every_record(tmp_path: Path):
    trace = tmp_path / "t.jsonl"
    commanded("--seed", "3", "--minutes", "0.2", "--trace", str(trace))
    lines = [json.loads(line) for line in trace.read_text().splitlines()]
    outcome = play(Task(3, "swarm", 12.0))
    assert len(lines) == outcome.records and lines[0]["kind"] == "ensure"


# -- what is planted is found ------------------------------------------------------------


def test_a_completion_without_a_fence_is_found(monkeypatch: pytest.MonkeyPatch):
    """M1, seen by S4: a row that nothing guarded."""
    recorded = Ledger.record

    async def unfenced(self: Ledger, seat: str, ids: Any, **about: Any) -> None:
        await recorded(self, seat, ids, **{**about, "fence": None})

    monkeypatch.setattr(Ledger, "record", unfenced)
    outcome = play(Task(1, "swarm", 60.0))
    assert {one.invariant for one in outcome.violations} == {"S4"}


def test_a_server_that_does_not_check_the_fence_is_found(monkeypatch: pytest.MonkeyPatch):
    """The leases are deleted while completions are on their way over slow links."""

    async def unchecked(self: MemoryStore, bucket: Any, rows: Any, fence: Any) -> None:
        shelf = await self._reach_bucket(bucket)
        for key, value in rows.items():
            shelf.write(key, value)

    def found() -> set[str]:
        knobs = replace(
            plan(1).knobs, nodes=3, seats=12, publish_rate=3.0, turn_s=0.3, max_batch=3,
            long_turn_chance=0.0, nak_chance=0.0, defer_chance=0.0, poison_chance=0.0,
        )  # fmt: skip
        slow = [Decision(1.0, "slow", node, 12.0, 200.0) for node in range(3)]
        outcome = played(Plan(1, "swarm", knobs, (*slow, Decision(8.0, "wipe"))), 14.0)
        return {one.invariant for one in outcome.violations}

    assert found() == set()
    monkeypatch.setattr(MemoryStore, "record", unchecked)
    assert "S4" in found()


def test_a_ledger_that_forgets_is_found(monkeypatch: pytest.MonkeyPatch):
    """M10: what is recorded already is worked again."""

    async def nothing(self: Ledger, seat: str, ids: Any, fence: Any = None) -> dict[str, Any]:
        return {}

    monkeypatch.setattr(Ledger, "worked", nothing)
    outcomes = (planned.played("mail", seed, 300.0) for seed in range(1, 8))
    found = {one.invariant for outcome in outcomes for one in outcome.violations}
    assert found == {"S10"}


# -- an embedder's own -------------------------------------------------------------------


@pytest.mark.real
def test_the_guide_s_examples_run():
    text = (ROOT / "docs/guide/simulating.md").read_text()
    text += (ROOT / "docs/reference/simulation.md").read_text()
    text += (ROOT / "docs/internals/simulation.md").read_text()
    blocks = re.findall(r"^```python\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    tests = re.findall(r"^def (test_\w+)\(", "\n".join(blocks), re.MULTILINE)
    assert len(tests) == 4
    code = "\n".join([*blocks, *(f"{name}()" for name in tests)])
    # Of hypothesis on a busy machine: an example there has no deadline.
    env = {**os.environ, "PYTHONPATH": str(ROOT), "CI": "true"}
    ran = subprocess.run(
        [sys.executable, "-c", code], env=env, capture_output=True, text=True, timeout=110
    )
    assert (ran.stdout, ran.stderr) == ("3 seeds, 0 broken promises\nfailures: {}\n", "")


def test_a_user_invariant_is_reported_with_the_fewest_decisions():
    def no_seat_is_held(record: Any) -> str | None:
        return f"{record.seat} is held" if record.kind == "hold" else None

    async def handler(turn: Turn) -> None:
        return None

    with pytest.raises(Promise, match=r"mine at .* is held") as caught:
        simulate(
            COMPANY, handler, seeds=range(40), minutes=1, profile="mail",
            invariants={"mine": no_seat_is_held},
        )  # fmt: skip
    kinds = [one.kind for one in caught.value.plan.decisions]
    assert len(kinds) <= 3 and {"hold", "quiesce"} & set(kinds)


def test_a_handler_that_raises_keeps_every_promise():
    def handler(turn: Turn) -> str:
        if turn.attempt < 3:
            raise LookupError("not yet")
        return "done"

    report = simulate(COMPANY, handler, seeds=range(2), minutes=1)
    assert report.summary.turns > 10
