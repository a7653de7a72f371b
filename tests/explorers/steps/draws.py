"""Draws programs. One takes all its choices from a `Random`, which favours no simple case."""

import itertools
from random import Random

from crewlet import Turn
from tests.explorers.steps import program as p

COLLEAGUES = ("ops", "qa")
DAY_S = 86_400

HAS_WAITS = hasattr(Turn, "wait")
"""False when the explorer proves itself on a release without them."""

KINDS = {"step": 9, "loop": 1, "try": 3, "together": 3, "run": 2}
KINDS |= {"wait": 4, "sleep": 2, "consult": 2, "race": 3, "approval": 2} if HAS_WAITS else {}
CALLS = {"effect": 6, "charge": 3, "ask": 2, "agent": 2}


class Programs:
    """Each program leaves some kinds out, so that the others meet more often."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._names = itertools.count(1)
        self._kinds = self._some(KINDS) | {"step": KINDS["step"]}
        self._calls = self._some(CALLS)
        self._failing = random.choice((0, 0.2, 0.5))
        self._typed = random.choice((0, 0, 0.3))
        self._undoing = random.choice((0, 0.7, 0.7)) if HAS_WAITS else 0
        self._left = random.randint(3, 10)

    def draw(self) -> p.Block:
        block: p.Block = ()
        while self._left > 0:
            block += (self._statement(0),)
        return block

    def _some(self, weights: dict[str, int]) -> dict[str, int]:
        kept = {kind: weight for kind, weight in weights.items() if self._random.random() < 0.6}
        return kept or weights

    def _one_of(self, weights: dict[str, int]) -> str:
        return self._random.choices(list(weights), list(weights.values()))[0]

    def _block(self, depth: int, least: int = 1) -> p.Block:
        return tuple(self._statement(depth + 1) for _ in range(self._random.randint(least, 2)))

    def _statement(self, depth: int) -> p.Statement:
        pick = self._random.choice
        kind = self._one_of(self._kinds)
        is_nested = kind in ("loop", "try", "together")
        # A handler returns `Suspend` only at its top level, and the oracle knows races only there.
        is_top_only = kind in ("run", "approval", "race")
        if (is_nested and (depth > 1 or self._left < 1)) or (is_top_only and depth):
            kind = "step"
        self._left -= 1
        name = f"{kind}{next(self._names)}"
        match kind:
            case "loop":
                return p.Loop(2, self._block(depth))
            case "try":
                catches = pick(("Declined", "Declined", "Exception", ""))
                return p.Try(
                    self._block(depth),
                    catches,
                    self._block(depth, least=0) if catches else (),
                    self._block(depth) if not catches or pick((True, False, False)) else (),
                )
            case "together":
                branches = tuple(self._block(depth) for _ in range(pick((2, 2, 3))))
                return p.Together(pick(("gather", "gather all", "group")), branches)
            case "race":
                racers = tuple(self._racer() for _ in range(pick((2, 2, 3))))
                then = tuple(self._step(f"after_{racer.name}") for racer in racers)
                return p.Race(racers, then, pick((False, True)), pick((0, 0, 1)))
            case "run":
                return p.Run(name)
            case "approval":
                by = pick(("step", "handler", "agent"))
                is_pair = by != "agent" and pick((False, False, True))
                return p.Approval(name, pick((0, 20, 3 * DAY_S)), by, is_pair)
            case "wait":
                branches = () if depth > 1 else (self._block(2, 0), self._block(2, 0))
                return p.Wait(name, pick((None, None, 0.5, 20, 3 * DAY_S)), *branches)
            case "sleep":
                return p.Sleep(name, pick((0, 0.5, 20, 40 * DAY_S)))
            case "consult":
                asked = COLLEAGUES[: pick((1, 2))]
                return p.Consult(name, tuple((one, pick((0, 0, 3, 25, None))) for one in asked))
        return self._step(name)

    def _racer(self) -> p.Step | p.Wait | p.Sleep:
        pick, number = self._random.choice, next(self._names)
        calls = (p.Effect(),) * pick((0, 0, 1, 9)) + (p.Effect(fails=pick((0, 0, 1))),)
        step = p.Step(f"step{number}", calls)
        wait = p.Wait(f"wait{number}", pick((None, 0.5, 20)))
        return pick((step, step, wait, p.Sleep(f"sleep{number}", pick((0, 0.1, 20)))))

    def _step(self, name: str) -> p.Step:
        chance = self._random.random
        calls = tuple(self._call() for _ in range(self._random.choice((1, 1, 1, 2, 3))))
        shape = self._random.choice(list(p.SHAPES)) if chance() < self._typed else ""
        return p.Step(name, calls, shape, undo=chance() < self._undoing)

    def _call(self) -> p.Call:
        pick = self._random.choice
        if self._random.random() < self._failing / 2:
            return p.Effect(fails=pick((1, 1, 1, 2, p.ALWAYS)))
        match self._one_of(self._calls):
            case "charge":
                return p.Charge(pick((10, 10, 20)))
            case "ask":
                return p.Ask(pick((0, 3, 25)))
            case "agent":
                return p.Agent(pick((0, 0, 10)))
        return p.Effect()
