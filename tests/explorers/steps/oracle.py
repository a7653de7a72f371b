"""Runs a program as plain Python, in each way that its world allows, until one run fits.

A plain run has no attempts. Each step is made once, and each wait has one value. The world leaves
it some choices: a call that has failed and later worked may do either, a cancel may come before
any step, and the error of one branch may end the others anywhere.
"""

import itertools
import json
import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace

from tests.explorers.steps import program as p
from tests.explorers.steps.world import World

STOPPED = "TurnStopped"
HALTED = "halted"
"""The run ends here, and the handler cannot catch that."""
UNFIT = "unfit"
"""A value cannot be stored. The task fails, whatever the handler does."""


@dataclass(frozen=True)
class Result:
    """`end` is `done`, `failed` or `cancelled`."""

    end: str
    answer: str = ""


@dataclass(frozen=True)
class Path:
    """A plain run so far.

    - `error` is what it has raised, or empty. `is_lasting` says that no retry would mend that.
    - `stop` is STOPPED, HALTED or UNFIT once no further step may begin in this branch.
    - `effects` must have been made, and `optional` ones may have been.
    - `undoable` are the finished steps with an `undo`.
    """

    lines: tuple[str, ...] = ()
    error: str = ""
    is_lasting: bool = False
    stop: str = ""
    effects: tuple[str, ...] = ()
    optional: tuple[str, ...] = ()
    undoable: tuple[str, ...] = ()
    steps: int = 0


def judge(world: World, result: Result) -> list[str]:
    """Return what is wrong with the task's result and effects."""
    wrong = [*world.wrong, *_wrong_signals(world), *_wrong_order(world)]
    if world.ended_by_cancel and result.end != "cancelled":
        wrong.append(f"`cancel` said that the task has ended, but it is {result.end}")
    if _names_an_unknown_outcome(world, result):
        result = Result("cancelled")  # each other step must have been undone
    runs = PlainRuns(world, result)
    if not any(map(runs.fits, runs.block(world.program, "", Path(), may_be_cut=False))):
        wrong.append(f"no plain run has {result} and the effects {dict(world.effects)}")
    return wrong


def _names_an_unknown_outcome(world: World, result: Result) -> bool:
    """Whether the task has failed for an interrupted step whose repeats were declined."""
    return result.end == "failed" and any(
        f"cannot undo the step {name!r}" in result.answer for name in _declined_repeats(world)
    )


def _declined_repeats(world: World) -> set[str]:
    return world.interrupted & {call.partition("#")[0] for call in +world.declined}


def _wrong_signals(world: World) -> Iterator[str]:
    for name, sent in world.sent.items():
        if name.startswith("wait") and len({one.value for one in sent if one.counts}) > 1:
            yield f"two signals {name} were accepted, and neither sender was told: {sent}"


def _wrong_order(world: World) -> Iterator[str]:
    """Each undo is that of the latest finished step, and interrupted steps keep their order.

    A step finishes with the last call of its function, which may be a repeat in the undo.
    Steps that may run at the same time have no order that the world could see.
    """
    concurrent = {name.split(".")[0] for name in _concurrent(world.program)}

    def in_turn(names: list[str]) -> list[str]:
        return [name for name in dict.fromkeys(names) if name.split(".")[0] not in concurrent]

    repeats = in_turn(world.repeats)
    if repeats != sorted(repeats, key=world.begins.index):
        yield f"the interrupted steps ran again in the order {repeats}"
    last = {name: at for at, name in enumerate(world.begins)}
    for name, waiting in itertools.combinations(in_turn(world.undone), 2):
        if last[name] < last[waiting] < world.begins.index(f"undo {name}"):
            yield f"{name} was undone before the later step {waiting}: {world.begins}"


def _concurrent(block: p.Block) -> Iterator[str]:
    for one in block:
        match one:
            case p.Together():
                yield from (name for name, _ in p.statements((one,)))
            case p.Loop():
                yield from _concurrent(one.body)
            case p.Try():
                yield from _concurrent(one.body + one.fallback + one.final)


class PlainRuns:
    """Each method yields the paths that go on from `path`.

    With `may_be_cut`, another branch may fail meanwhile, and this one may then end anywhere.
    """

    def __init__(self, world: World, result: Result) -> None:
        self._world = world
        self._result = result
        self._seen = world.effects

    def fits(self, path: Path) -> bool:
        world, result = self._world, self._result
        effects = Counter(path.effects)
        match result.end:
            case "cancelled" if world.cancel_sent:
                effects.update(f"undo {name}" for name in path.undoable)
            case "failed" if path.stop == UNFIT or path.is_lasting:
                pass
            case "done" if not path.error and path.stop in ("", STOPPED):
                has_run = any(isinstance(one, p.Run) for one in world.program)
                lines = [*path.lines, *([] if has_run else [world.text])]
                if _numbered(json.dumps(lines)) != _numbered(result.answer):
                    return False
            case _:
                return False
        return effects <= self._seen <= effects + Counter(path.optional)

    def block(self, block: p.Block, suffix: str, path: Path, may_be_cut: bool) -> Iterator[Path]:
        if not block or path.error:
            yield path
            return
        for after in self._statement(block[0], suffix, path, may_be_cut):
            if Counter(after.effects) <= self._seen:
                yield from self.block(block[1:], suffix, after, may_be_cut)

    def _statement(
        self, one: p.Statement, suffix: str, path: Path, may_be_cut: bool
    ) -> Iterator[Path]:
        match one:
            case p.Loop():
                paths = [path]
                for index in range(one.times):
                    at = f"{suffix}.{index}"
                    paths = _each(self.block(one.body, at, it, may_be_cut) for it in paths)
                yield from paths
            case p.Try():
                yield from _each([self._try(one, suffix, path, may_be_cut)])
            case p.Together():
                yield from _each([self._together(one, suffix, path, may_be_cut)])
            case p.Race():
                yield from _each([self._race(one, suffix, path, may_be_cut)])
            case _ if path.stop:
                yield replace(path, error=path.stop)
            case _:
                if isinstance(one, p.Step):
                    yield from self._step(one, one.name + suffix, path, may_be_cut)
                elif isinstance(one, p.Approval):
                    yield from self._approval(one, path)
                else:
                    yield from self._wait(one, suffix, path, may_be_cut)
                if self._world.cancel_sent:
                    yield replace(path, error=STOPPED, stop=STOPPED)
                if may_be_cut:
                    yield replace(path, error=HALTED)

    def _approval(self, one: p.Approval, path: Path) -> Iterator[Path]:
        """A person's first answer is final."""
        for answers in itertools.product(*(self._values(one, name) for name in one.calls)):
            pairs = list(zip(one.calls, answers, strict=True))
            made = (f"charge {name}" for name, answer in pairs if answer == "yes")
            lines = (*path.lines, *(f"{name}: {answer!r}" for name, answer in pairs))
            yield replace(path, effects=(*path.effects, *made), lines=lines, steps=path.steps + 1)
        if self._world.cancel_sent:  # it may come between the two calls of a pair
            said = {name: {it.value for it in self._world.sent[name]} for name in one.calls}
            optional = (*path.optional, *(f"charge {it}" for it in said if "yes" in said[it]))
            yield replace(path, optional=optional, error=STOPPED, stop=STOPPED)

    def _step(self, step: p.Step, name: str, path: Path, may_be_cut: bool) -> Iterator[Path]:
        world = self._world
        results = []
        errors = []
        # A crash or a cancel can cut a step that has no `undo`. One with it is ended, and undone.
        may_break_off = world.cancel_sent and name in world.running
        has_agent = any(isinstance(call, p.Agent | p.Charge | p.Ask) for call in step.calls)
        is_undone = step.undo and self._result.end == "cancelled"
        for place, call in enumerate(step.calls):
            label = f"{name}#{place}"
            if isinstance(call, p.Effect) and world.declined[label]:
                is_lasting = call.fails == p.ALWAYS
                errors.append(f"{label} was declined with 402")
                yield replace(path, error=errors[-1], is_lasting=is_lasting)
                if may_be_cut and is_undone:
                    yield replace(path, error=HALTED)
            if isinstance(call, p.Effect) and world.declined[label] < call.fails:
                return
            path, result = self._call(call, label, path)
            results.append(result)
            if may_be_cut and not is_undone:
                yield replace(path, error=HALTED)
            if may_break_off and (has_agent or not step.undo):
                yield replace(path, error=STOPPED, stop=STOPPED)
        if may_be_cut and is_undone:  # another branch has cut it, and the undo has ended it
            yield replace(path, error=HALTED, undoable=(*path.undoable, name))
        if is_undone and name in world.interrupted:  # the handler got the error of its repeat
            yield from (replace(path, error=it, undoable=(*path.undoable, name)) for it in errors)
        if step.shape in p.LOSSY:
            yield replace(path, error=UNFIT, stop=UNFIT)
        value = p.SHAPES[step.shape][1] if step.shape else results
        yield replace(
            path,
            lines=(*path.lines, f"{name}: {value!r}"),
            undoable=(*path.undoable, name) if step.undo else path.undoable,
            steps=path.steps + 1,
        )

    def _call(self, call: p.Call, label: str, path: Path) -> tuple[Path, str]:
        def made(*effects: str) -> Path:
            return replace(path, effects=path.effects + effects)

        match call:
            case p.Effect():
                return made(label), "ok"
            case p.Charge():
                return made(f"charge {call.amount}"), f"receipt {call.amount}/{label}"
            case p.Agent():
                return made(f"charge {call.amount}") if call.amount else path, f"words of {label}"
            case p.Ask() if self._world.cancel_sent:
                optional = (*path.optional, f"filed {label}")
                return replace(made(f"question {label}"), optional=optional), "ok"
            case p.Ask():
                return made(f"question {label}", f"filed {label}"), "ok"

    def _wait(
        self, one: p.Run | p.Wait | p.Sleep | p.Consult, suffix: str, path: Path, may_be_cut: bool
    ) -> Iterator[Path]:
        name = one.name + suffix
        if isinstance(one, p.Consult):
            questions = tuple(f"question {name} {handle}" for handle, _ in one.colleagues)
            partly_asked = replace(path, optional=path.optional + questions)
            if self._world.cancel_sent:  # a cancel also reaches the colleagues
                yield replace(partly_asked, error=STOPPED, stop=STOPPED)
            if may_be_cut:
                yield replace(partly_asked, error=HALTED)
            path = replace(path, effects=path.effects + questions)
        for value in self._values(one, name):
            after = replace(path, lines=(*path.lines, f"{name}: {value!r}"), steps=path.steps + 1)
            if isinstance(one, p.Wait):
                branch = one.then if value == "yes" else one.otherwise
                yield from self.block(branch, suffix, after, may_be_cut)
            else:
                yield after

    def _values(self, one: p.Run | p.Wait | p.Sleep | p.Consult, name: str) -> Iterator[object]:
        match one:
            case p.Sleep():
                yield None
            case p.Consult():
                yield {
                    handle: None if takes_s is None else f"answer to {name} {handle}"
                    for handle, takes_s in one.colleagues
                }
            case _:
                for sent in self._world.sent[name]:
                    if sent.counts is not False:
                        yield sent.value
                    if sent.counts:
                        return
                if isinstance(one, p.Wait) and one.timeout_s is not None:
                    yield None

    def _try(self, one: p.Try, suffix: str, path: Path, may_be_cut: bool) -> Iterator[Path]:
        for tried in self.block(one.body, suffix, path, may_be_cut):
            caught = [tried]
            is_declined = tried.error not in ("", STOPPED, HALTED, UNFIT)
            if (is_declined and one.catches) or (tried.error, one.catches) == (
                STOPPED,
                "Exception",
            ):
                on = replace(tried, lines=(*path.lines, tried.error), error="", is_lasting=False)
                caught = self.block(one.fallback, suffix, on, may_be_cut)
            for before in caught:
                on = replace(before, error="", is_lasting=False)
                for after in self.block(one.final, suffix, on, may_be_cut):
                    if after.error or not before.error:
                        yield after
                        continue
                    # A step that finishes after an error may depend on it, so no retry follows.
                    is_declined = before.error not in (STOPPED, HALTED, UNFIT)
                    is_lasting = before.is_lasting or (is_declined and after.steps > before.steps)
                    yield replace(after, error=before.error, is_lasting=is_lasting)

    def _race(self, one: p.Race, suffix: str, path: Path, may_be_cut: bool) -> Iterator[Path]:
        """Any racer may win, and each loser may have come any distance."""
        for winner, then in zip(one.racers, one.then, strict=True):
            losers = (it for it in one.racers if it is not winner and isinstance(it, p.Step))
            calls = (f"{it.name}{suffix}#{at}" for it in losers for at in range(len(it.calls)))
            start = replace(path, optional=(*path.optional, *calls))
            caught = p.Try((winner,), "Declined")
            yield from self.block((caught, then), suffix, start, may_be_cut)

    def _together(
        self, one: p.Together, suffix: str, path: Path, may_be_cut: bool
    ) -> Iterator[Path]:
        start = Path(stop=path.stop)
        takes_errors = one.how == "gather all"
        is_cut = may_be_cut or not takes_errors or self._result.end == "failed"
        branches = [_each([self.block(it, suffix, start, is_cut)]) for it in one.branches]
        for ends in itertools.product(*branches):
            effects = sum((end.effects for end in ends), path.effects)
            if not Counter(effects) <= self._seen:
                continue
            stops = {end.stop for end in ends}
            joined = replace(
                path,
                effects=effects,
                optional=sum((end.optional for end in ends), path.optional),
                undoable=sum((end.undoable for end in ends), path.undoable),
                steps=sum((end.steps for end in ends), path.steps),
                stop=UNFIT if UNFIT in stops else STOPPED if STOPPED in stops else "",
            )
            failed = [end for end in ends if end.error not in ("", HALTED)]
            is_halted = any(end.error == HALTED for end in ends)
            if is_halted and (may_be_cut or joined.stop == UNFIT):
                yield replace(joined, error=HALTED)
            if not is_halted and (takes_errors or not failed):
                lines = (((end.error,) if end.error else end.lines) for end in ends)
                yield replace(joined, lines=sum(lines, path.lines))
            for end in () if takes_errors else failed:
                is_lasting = end.is_lasting or joined.steps > path.steps + end.steps
                yield replace(joined, error=end.error, is_lasting=is_lasting)


def _each(groups) -> list[Path]:
    """The different paths of all groups, in their order."""
    return list(dict.fromkeys(itertools.chain.from_iterable(groups)))


def _numbered(answer: str) -> str:
    """Number the receipts by their first place, because only their being different matters."""
    numbers: dict[str, int] = {}
    return re.sub(
        r"receipt (\d+)/[\w.#]+",
        lambda found: f"receipt {found[1]}/{numbers.setdefault(found[0], len(numbers))}",
        answer,
    )
