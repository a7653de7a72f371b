"""The profile `statelog` of `crewlet simulate`: the replicas of a state log under faults."""

from collections import deque
from collections.abc import Callable
from pathlib import Path

import msgspec

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.output import Output, encode
from crewlet.cli.simulation.report import NAMED_FROM, Stop, counted
from crewlet.common.commit import commit
from crewlet.testing.statelog.simulation.campaign import EXPECTED, Summary, run_campaign
from crewlet.testing.statelog.simulation.run import Profile, play

LAST_LINES = 20


def run(
    seeds: range,
    profile: Profile,
    *,
    jobs: int,
    trace: Path | None,
    stop: Stop,
    step: Callable[..., None],
) -> Summary:
    """Play the seeds, and write the trace of the first failed one, or else of the last."""
    summary = run_campaign(
        seeds,
        profile,
        jobs=jobs,
        stopped=stop,
        progress=lambda now: step(completed=now.seeds, broken=len(now.violations)),
    )
    if trace is not None and not stop.asked:
        seed = summary.violations[0].seed if summary.violations else seeds[-1]
        with trace.open("w") as file:
            play(seed, profile, lambda line: print(line, file=file))
    return summary


def show(summary: Summary, out: Output) -> None:
    """Print the broken invariants, the events before the first of them, and the totals."""
    if out.format != "table":
        out.one(encode({**msgspec.to_builtins(summary), "commit": commit()}))
        return
    lines = _last_events(summary.violations[0].seed, summary.profile) if summary.violations else []
    for one in summary.violations:
        lines += [
            f"seed {one.seed}, commit {commit()}: {one.invariant} at {one.t:.3f} s: {one.text}",
            f"  again: crewlet simulate --profile {summary.profile} --seed {one.seed}",
        ]
    counts = summary.counts
    broken = len(summary.violations)
    expected = len(EXPECTED)
    coverage = f"{expected - len(summary.unseen)} of {expected} expected events occurred"
    if summary.unseen:
        others = ", ".join(summary.unseen) if summary.seeds >= NAMED_FROM else "the others"
        coverage += f"; this run shows nothing for {others}"
    lines += [
        f"{counted(summary.seeds, 'seed')}, {counts.get('write', 0)} writes, "
        f"{counts.get('read', 0)} reads, "
        f"{counted(broken, 'broken invariant') if broken else 'no broken invariants'}",
        f"{1000 * summary.cpu_s / max(1, summary.seeds):.1f} ms of CPU a seed",
        f"trace hash {summary.trace_hash}",
        coverage,
    ]
    sink.write_text("".join(f"{line}\n" for line in lines))


def _last_events(seed: int, profile: Profile) -> list[str]:
    """Play a failed seed again, and return the events that led to its violation."""
    last: deque[str] = deque(maxlen=LAST_LINES)
    play(seed, profile, last.append)
    return [f"  {line}" for line in list(last)[:-1]]
