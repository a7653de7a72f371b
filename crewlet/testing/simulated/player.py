"""Plays one plan of faults against a user's handler, for `simulate` and `play`.

A handler normally runs on the fleet of `actors.simulation`, which has the most faults and checks.
That fleet cannot suspend a turn. So a handler that waits, as for a timer or a colleague, runs on
complete nodes instead (`on_nodes`).
"""

import asyncio
import random
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial

from msgspec import Struct, field
from msgspec.structs import replace

from actors.simulation.checkers import Rules, Violation
from actors.simulation.fault_plan import Plan, Profile, plan
from actors.simulation.fleet import Fleet
from actors.simulation.history import History, Record
from actors.simulation.run import Outcome, run
from actors.simulation.timeline import Timeline
from actors.system import run_virtual
from crewlet.common.user_code import is_async
from crewlet.company import Company
from crewlet.testing.simulated.company import NEEDS_NODES, Answer, CompanySite
from crewlet.testing.simulated.comparison import SAME_RESULT, Reference, TaskEnd
from crewlet.testing.simulated.environment import FAST_BACKOFF
from crewlet.testing.simulated.failures import Failures
from crewlet.testing.simulated.invariants import Invariant, Invariants
from crewlet.testing.simulated.quiet import quiet
from crewlet.testing.simulated.workload import Workload, faults_of

type HandlerAndInvariants = tuple[Answer, Mapping[str, Invariant]]
"""What a run is given: the handler, and the user's invariants by name."""


class NeedsNodes(Exception):
    """The handler has begun to wait. Set `Player.on_nodes`, and play again."""


class PlayedRun(Struct):
    """One run. It is not repeatable if the handler has run in threads."""

    plan: Plan
    outcome: Outcome = Outcome(0, "", (), "", 0, 0, 0, 0.0)
    failures: Failures = field(default_factory=Failures)
    timeline: Timeline = field(default_factory=Timeline)
    records: list[Record] = field(default_factory=list)
    endings: Sequence[TaskEnd] = ()
    cpu_s: float = 0.0
    is_repeatable: bool = True


class Player:
    """The inputs that all runs share. With `compares`, each is compared with one without faults."""

    def __init__(
        self,
        company: Company,
        make: Callable[[], HandlerAndInvariants],
        workload: Workload,
        minutes: float,
        *,
        compares: bool,
    ) -> None:
        self.company = company
        self.workload = workload
        self.minutes = minutes
        self.on_nodes = bool(workload.signals)
        self._make = make
        self._compares = compares
        self._references: dict[bool, Reference] = {}  # by `on_nodes`
        self._unchecked: dict[str, None] = {}

    def plan(self, seed: int, profile: Profile) -> Plan:
        seconds = self.minutes * 60.0
        full_plan = self.fitted(plan(seed, profile, faults_s=seconds))
        return full_plan.only(list(faults_of(seed, seconds))) if self.on_nodes else full_plan

    def fitted(self, fault_plan: Plan) -> Plan:
        """Give the plan the company's seats, one task a turn, and no poison or corrupt messages."""
        knobs = replace(
            fault_plan.knobs,
            seats=len(self.company.agents()),
            max_batch=1,
            linger_s=self.company.batch_options.window_s,
            poison_chance=0.0,
            corrupt_chance=0.0,
        )
        return replace(fault_plan, knobs=knobs)

    def run(self, fault_plan: Plan, *, keep: bool = False) -> PlayedRun:
        """Run one plan. With `keep`, also return all its records. Raises NeedsNodes."""
        played = self._play(fault_plan, keep=keep)
        outcome = played.outcome
        if self._compares and played.endings and not outcome.violations:
            if self.on_nodes not in self._references:
                plan_without_faults = replace(fault_plan.only(()), drills=False)
                self._references[self.on_nodes] = Reference(
                    self._play(plan_without_faults, is_reference=True).endings
                )
            if text := next(self._references[self.on_nodes].differences(played.endings), ""):
                violation = Violation(SAME_RESULT, outcome.virtual_s, outcome.records, text)
                played.outcome = replace(outcome, violations=(violation,))
        return played

    @property
    def unchecked(self) -> tuple[str, ...]:
        """What the runs so far say nothing about."""
        reference = self._references.get(self.on_nodes)
        results = reference.unchecked if reference else ["whether faults change the answers"]
        return (*self._unchecked, *results, "cancels, and so each `undo`")

    def _play(
        self, fault_plan: Plan, *, keep: bool = False, is_reference: bool = False
    ) -> PlayedRun:
        """Run a plan once. The reference run has no faults, and the others are compared with it."""
        handler, user_invariants = self._make()
        if not user_invariants:
            effects = "whether an outside effect was made twice"
            self._unchecked[f"{effects}: only an invariant of yours can see that"] = None
        played = PlayedRun(fault_plan)
        invariants = Invariants({} if is_reference else user_invariants)

        def listen(history: History) -> None:
            if keep:
                history.hear_all(played.records.append)
            played.timeline.listen(history)

        begun = time.process_time()
        with quiet(), _seeded_random(fault_plan.seed):
            if self.on_nodes:
                play = partial(
                    self._on_nodes, played, handler, invariants, listen, is_reference=is_reference
                )
                run_virtual(play, seed=fault_plan.seed)
            else:
                self._on_fleet(played, handler, invariants, listen)
        if invariants.error is not None:
            raise invariants.error
        played.cpu_s = time.process_time() - begun
        return played

    def _on_fleet(
        self,
        played: PlayedRun,
        handler: Answer,
        invariants: Invariants,
        listen: Callable[[History], None],
    ) -> None:
        fault_plan = played.plan
        late_s = 1.0 + fault_plan.knobs.linger_s
        rules = Rules(backoff=FAST_BACKOFF, max_batch=1, lift_s=late_s, graceful_s=late_s)

        def site(fleet: Fleet) -> CompanySite:
            listen(fleet.history)
            invariants.listen(
                fleet.history, f"seed {fault_plan.seed}", fleet.fail, fleet.world.stop
            )
            environment = CompanySite(
                fleet, self.company, handler, self.workload.texts, played.failures
            )
            played.endings = environment.endings
            return environment

        played.outcome = run(fault_plan, site, rules=rules, faults_s=self.minutes * 60.0)
        if any(one.invariant == NEEDS_NODES for one in played.outcome.violations):
            raise NeedsNodes

    async def _on_nodes(
        self,
        played: PlayedRun,
        handler: Answer,
        invariants: Invariants,
        listen: Callable[[History], None],
        *,
        is_reference: bool,
    ) -> None:
        # These load the whole node, which the other fleet does not need.
        from crewlet.testing.offline import without_handlers
        from crewlet.testing.simulated.whole_nodes import NodeRun, Setup

        fault_plan = played.plan
        played.is_repeatable = is_async(handler)
        threaded = [seat.handle for seat in self.company.agents() if not played.is_repeatable]
        setup = Setup(
            company=without_handlers(self.company),
            workload=self.workload,
            seconds=self.minutes * 60.0,
            threaded=threaded,
        )
        nodes = NodeRun(setup, None if is_reference else fault_plan.seed, handler)
        history = nodes.history
        now = asyncio.get_running_loop().time
        violations: list[Violation] = []

        def fail(name: str, text: str) -> None:
            violations.append(Violation(name, now(), history.count, text))

        listen(history)
        invariants.listen(history, f"seed {fault_plan.seed}", fail)
        await nodes.play(None if is_reference else fault_plan.decisions)
        for seat, count in (+nodes.lost).items():
            # S6 is the invariant that no stored message is lost.
            fail("S6", f"{seat} lost {count} tasks")
        for reason in (one for turns in nodes.turns.values() for one in turns.reasons.elements()):
            played.failures.failed(reason)
        turns = sum(one.succeeded + one.reasons.total() for one in nodes.turns.values())
        played.endings = nodes.endings
        played.outcome = Outcome(
            fault_plan.seed, fault_plan.profile, tuple(violations[:1]), history.digest,
            history.count, handoffs=0, turns=turns, virtual_s=now(),
        )  # fmt: skip
        faults_left_out = (
            "pauses, cut links, wrong clocks and the order of sets, as the handler waits"
        )
        self._unchecked |= dict.fromkeys([*nodes.unchecked(), faults_left_out])


@contextmanager
def _seeded_random(seed: int) -> Iterator[None]:
    """Seed the module `random` inside the block, and restore its state afterwards."""
    before = random.getstate()
    random.seed(f"handler {seed}")
    try:
        yield
    finally:
        random.setstate(before)
