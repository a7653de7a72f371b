"""Runs your company and handler on a simulated fleet with faults.

    from crewlet.testing import simulate

    report = simulate(company, handler, seeds=range(20))

Each run checks the promises of docs/reference/simulation.md and your own invariants.
"""

import importlib
import itertools
import math
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final, cast

from msgspec import Struct
from msgspec.structs import replace

from actors.simulation import fault_plan as faults
from actors.simulation.checkers import Violation
from actors.simulation.fault_plan import PROFILES, Decision, Plan, Profile
from actors.simulation.history import Record, format_record
from actors.simulation.run import Outcome
from actors.simulation.shrink import shrink
from actors.simulation.timeline import Timeline
from crewlet.common.commit import commit
from crewlet.common.user_code import checked
from crewlet.company import Company, load_company, parse_company
from crewlet.errors import ConfigError
from crewlet.testing.simulated import hash_seeds
from crewlet.testing.simulated.campaign import Campaign, Summary
from crewlet.testing.simulated.company import Answer
from crewlet.testing.simulated.failures import added
from crewlet.testing.simulated.invariants import Invariant, check_invariants
from crewlet.testing.simulated.player import HandlerAndInvariants, NeedsNodes, PlayedRun, Player
from crewlet.testing.simulated.workload import RESULTS, TEXTS, Signals, Workload

__all__ = [
    "Answer",
    "Decision",
    "Different",
    "Invariant",
    "Outcome",
    "Plan",
    "Promise",
    "Record",
    "Report",
    "Violation",
    "play",
    "simulate",
]

SHOWN: Final = 20


class Promise(AssertionError):
    """A promise or an invariant was broken.

    The message names the seed, the invariant, the time, the faults, the turns that were cut or
    repeated, and why turns failed. `plan` is the smallest plan found that breaks it, and `outcome`
    is the run of that plan.
    """

    def __init__(
        self,
        outcome: Outcome,
        smallest: Plan,
        about: Sequence[str] = (),
        timeline: Timeline | None = None,
    ) -> None:
        self.outcome = outcome
        self.plan = smallest
        super().__init__(_failure_text(outcome, smallest, about, timeline or Timeline()))


class Different(AssertionError):
    """The same seed gave two different runs, so a failure could not be reproduced."""


class Report(Struct, frozen=True):
    """The result of a simulation that broke no promise.

    `summary.sometimes` counts rare events, and `summary.unseen` lists those that did not occur.
    `failures` counts the reasons why turns failed. `set_order_checked` is true if the first seed
    also ran in processes with other hash seeds. `unchecked` says what the runs do not show.
    """

    summary: Summary
    outcomes: tuple[Outcome, ...]
    failures: Mapping[str, int]
    set_order_checked: bool = False
    unchecked: tuple[str, ...] = ()


def simulate(
    company: Company | Path | str,
    handler: Answer | None = None,
    *,
    seeds: Iterable[int] = range(10),
    invariants: Mapping[str, Invariant] | None = None,
    make: Callable[[], HandlerAndInvariants] | None = None,
    profile: Profile = "swarm",
    minutes: float = 5.0,
    texts: Sequence[str] = TEXTS,
    signals: Signals | None = None,
    results: Sequence[str] = RESULTS,
    compare: bool = True,
    shrinking: bool = True,
) -> Report:
    """Simulate a company, or a company file, once for each seed.

    Each run has `minutes` virtual minutes with faults, then two without.

    `handler` is a sync or async function of a turn and runs on all simulated nodes. Its time is
    virtual: `await asyncio.sleep(60)` takes no real time, and a turn times out after 60 s. It must
    not use threads, sockets, the wall clock or any randomness except the module `random`, which is
    seeded. The first seed runs twice to check that runs are reproducible. If `handler` or
    `make` is a top-level function of an importable module, it also runs in two other processes.

    Each task gets one of `texts`, and one value of each of `signals`: `{"manager": ["yes", None]}`,
    where None sends nothing. A worker ends each run of `Suspend` with one of `results`. Unless
    `compare` is false, a task with steps or waits must end as equal ones do without faults.

    If the handler or an invariant keeps state, pass `make` instead of `handler` and `invariants`.
    It is called before each run and returns both.

    Raise Promise for the first seed that breaks an invariant, Different if the first seed is not
    reproducible, ValueError for invalid arguments and ConfigError for an invalid file. An
    invariant's exception propagates unless it is a failed assertion.
    """
    seed_list = _checked_input(seeds, minutes, profile)
    workload = Workload(texts, {} if signals is None else signals, results)
    maker = _maker(handler, invariants, make)
    player = Player(_checked_company(company), maker, workload, minutes, compares=compare)
    campaign = partial(_campaign, player, seed_list, profile, make or handler, make is not None)
    try:
        return campaign(shrinking=shrinking)
    except NeedsNodes:
        player.on_nodes = True
    return campaign(shrinking=shrinking)


def _campaign(
    player: Player,
    seeds: Sequence[int],
    profile: Profile,
    function: Callable[..., object] | None,
    makes: bool,
    *,
    shrinking: bool,
) -> Report:
    """Play each seed. `function` is the user's `make` if `makes`, else the handler."""
    campaign = Campaign()
    outcomes = []
    failures = dict[str, int]()
    set_order_checked = False
    for seed in seeds:
        full_plan = player.plan(seed, profile)
        is_first = seed == seeds[0]
        run = player.run(full_plan, keep=is_first)
        if run.outcome.violations:
            run = _smallest(run, player) if shrinking else run
            hint = _rerun_hint(full_plan, player.minutes, "make=make" if makes else "handler")
            raise Promise(run.outcome, run.plan, [*run.failures.lines, hint], run.timeline)
        if is_first and run.is_repeatable:
            _compare(seed, run, player.run(full_plan, keep=True))
            set_order_checked = _compare_processes(player, full_plan, function, makes, run.cpu_s)
        campaign.add(run.outcome, run.cpu_s)
        outcomes.append(run.outcome)
        failures = added(failures, run.failures.counts)
    return Report(campaign.end(), tuple(outcomes), failures, set_order_checked, player.unchecked)


def _checked_input(seeds: Iterable[int], minutes: float, profile: str) -> list[int]:
    """Validate the arguments and return the seeds. Raise ValueError if one is invalid."""
    if not isinstance(cast(object, seeds), Iterable) or not (numbers := list(seeds)):
        raise ValueError(f"seeds={seeds!r} contains no seed: pass range(10) or [17], for example")
    if invalid := [one for one in numbers if not isinstance(cast(object, one), int)]:
        raise ValueError(f"seeds={seeds!r}: a seed is a whole number, which {invalid[0]!r} is not")
    if not isinstance(cast(object, minutes), int | float) or not 0.0 < minutes < math.inf:
        raise ValueError(f"minutes={minutes!r} must be a positive, finite number")
    if profile not in PROFILES:
        raise ValueError(f"profile={profile!r} must be one of {', '.join(PROFILES)}")
    return numbers


def _checked_company(company: Company | Path | str) -> Company:
    """Load the company if it is a path. Raise ValueError if it has no agent."""
    if isinstance(company, str | Path):
        company = load_company(Path(company))
    if not isinstance(cast(object, company), Company):
        raise ValueError(f"company={company!r} must be a Company or the path of a company file")
    if not company.agents():
        raise ValueError(f"{company.name} has no agent to simulate")
    return company


def _maker(
    handler: Answer | None,
    invariants: Mapping[str, Invariant] | None,
    make: Callable[[], HandlerAndInvariants] | None,
) -> Callable[[], HandlerAndInvariants]:
    """Return the function that gives each run its handler and invariants."""
    if (handler is None) == (make is None) or (make is not None and invariants is not None):
        raise ValueError("pass either handler or make; with make, omit invariants")
    if make is None:
        pair = _checked_made((handler, {} if invariants is None else invariants))
        return lambda: pair
    if not callable(make):
        raise ValueError(f"make={make!r} must be a function that returns (handler, invariants)")
    return lambda: _checked_made(make())


def _checked_made(made: object) -> HandlerAndInvariants:
    """Validate a (handler, invariants) pair. Raise ValueError if it is invalid."""
    if not isinstance(made, tuple) or len(made) != 2:
        raise ValueError(f"make must return (handler, invariants), not {made!r}; use {{}} for none")
    handler, invariants = made
    try:
        checked(handler, getattr(handler, "__qualname__", repr(handler)), key="handler")
    except ConfigError as refused:
        raise ValueError(str(refused)) from None
    return handler, check_invariants(invariants)


def _compare(seed: int, one: PlayedRun, other: PlayedRun) -> None:
    """Raise Different if two runs of one seed differ, naming the first record that does."""
    if one.outcome.digest == other.outcome.digest:
        return
    pairs = itertools.zip_longest(one.records, other.records)
    here, there = next((pair for pair in pairs if pair[0] != pair[1]), (None, None))
    texts = [format_record(record).strip() if record else "nothing" for record in (here, there)]
    raise Different(
        f"seed {seed} gave two different runs: {texts[0]!r} in one, {texts[1]!r} in the other. "
        "The handler or an invariant depends on the wall clock, its own randomness, "
        "the order of a set, or state kept between runs (create such state with make=)"
    )


def _compare_processes(
    player: Player,
    full_plan: Plan,
    function: Callable[..., object] | None,
    makes: bool,
    cpu_s: float,
) -> bool:
    """Run the plan in child processes with different hash seeds; raise Different if they differ.

    Return False if that cannot be tried. `function` is the user's `make` if `makes`, else the
    handler. The children are compared only with each other, because this process may have patched
    the module.
    """
    location = hash_seeds.importable(function) if function else None
    if location is None or player.on_nodes or not player.company.source_text:
        return False
    replay = hash_seeds.Replay(
        import_path=[str(entry) for entry in sys.path],
        module=location[0],
        function=location[1],
        makes=makes,
        company=player.company.source_text,
        seed=full_plan.seed,
        profile=full_plan.profile,
        minutes=player.minutes,
        texts=list(player.workload.texts),
    )
    digests = hash_seeds.digests(replay, timeout_s=60.0 + 20 * cpu_s)
    if digests is not None and len(set(digests)) > 1:
        raise Different(
            f"seed {full_plan.seed} gave different runs in two processes "
            "with different hash seeds. "
            "The handler depends on the order of a set or on hash(); iterate over sorted(...)"
        )
    return digests is not None


def _replay() -> None:
    """The entry point of the children of `_compare_processes`."""

    def digest(replay: hash_seeds.Replay) -> str:
        function = getattr(importlib.import_module(replay.module), replay.function)
        company = parse_company(replay.company)
        make: Callable[[], Any] = function if replay.makes else lambda: (function, {})
        player = Player(company, make, Workload(replay.texts), replay.minutes, compares=False)
        return player.run(player.plan(replay.seed, cast(Profile, replay.profile))).outcome.digest

    hash_seeds.serve(digest)


def play(
    this: Plan,
    company: Company | Path | str,
    handler: Answer,
    *,
    seconds: float = 60.0,
    invariants: Mapping[str, Invariant] | None = None,
    texts: Sequence[str] = TEXTS,
    signals: Signals | None = None,
    results: Sequence[str] = RESULTS,
    compare: bool = True,
) -> Outcome:
    """Run one plan from `crewlet.testing.strategies.plans` and return its outcome.

    The run has `seconds` virtual seconds with faults, then two minutes without. Violations are in
    the outcome and raise no Promise, so that hypothesis does the shrinking. Invalid arguments and
    the exceptions of invariants are raised.
    """
    maker = _maker(handler, invariants, None)
    workload = Workload(texts, {} if signals is None else signals, results)
    player = Player(_checked_company(company), maker, workload, seconds / 60.0, compares=compare)
    try:
        return player.run(player.fitted(this)).outcome
    except NeedsNodes:
        player.on_nodes = True
    return player.run(this).outcome


def _smallest(failed: PlayedRun, player: Player) -> PlayedRun:
    """The run of the smallest plan that first breaks the same invariant."""
    invariant = failed.outcome.violations[0].invariant

    def fails(smaller: Plan) -> bool:
        nonlocal failed
        played = player.run(smaller)
        violations = played.outcome.violations
        if not violations or violations[0].invariant != invariant:
            return False
        failed = played
        return True

    shrink(failed.plan, fails, most_runs=60)
    if not failed.plan.decisions and failed.timeline.faults.lines:
        fails(replace(failed.plan, drills=False))
    return failed


def _rerun_hint(failed_plan: Plan, minutes: float, handler: str) -> str:
    arguments = f"seeds=[{failed_plan.seed}], profile={failed_plan.profile!r}, minutes={minutes!r}"
    return f"again: simulate(company, {handler}, {arguments})"


def _last_records(outcome: Outcome, named: set[str]) -> list[Record]:
    """Return the last records before the violation, about the messages in `named` if any.

    There are none for a violation at the end of a run, where they would show only the last drill.
    """
    if any(record.kind == "over" for record in outcome.last):
        return []
    return [record for record in outcome.last if not named or record.msg in named][-SHOWN:]


def _cause(smallest: Plan, timeline: Timeline, named: set[str]) -> list[str]:
    """Return the lines that say which faults led to the violation."""
    drilled = bool(timeline.faults.lines)
    if drilled and not smallest.decisions and named and not timeline.has_cut(named):
        return ["no fault cut these turns"]
    return faults.format_decisions(smallest.decisions, drilled=drilled)


def _failure_text(
    outcome: Outcome, smallest: Plan, about: Sequence[str], timeline: Timeline
) -> str:
    first = outcome.violations[0]
    named = timeline.named_in(first.text)
    records = _last_records(outcome, named)
    return "\n".join(
        [
            f"seed {outcome.seed}, profile {outcome.profile}, crewlet {commit()}: "
            f"{first.invariant} at {first.t:.3f} s, step {first.step}: {first.text}",
            *timeline.lines(named),
            *(["the last records:", *map(format_record, records)] if records else []),
            *_cause(smallest, timeline, named),
            *about,
        ]
    )
