"""One run: start the fleet and its clients, inject the faults, and judge what was observed."""

import asyncio
import time
from collections import Counter
from collections.abc import Callable
from contextlib import AsyncExitStack
from pathlib import Path

import msgspec
from msgspec import Struct

from tests.chaos.namespaces import Namespaces
from tests.chaos.processes import until
from tests.chaos.state_logs import copies
from tests.chaos.state_logs.checks import judge
from tests.chaos.state_logs.clients import LEVELS, Clients
from tests.chaos.state_logs.derived import Derived, embeddings
from tests.chaos.state_logs.faults import Faults
from tests.chaos.state_logs.fleet import STALLED, LogFleet
from tests.chaos.state_logs.seen import Seen

RESTORE_S = 45.0
"""The restore begins this long before the end."""

WRITES = ("create", "assign", "take", "release", "set", "if_match", "comment", "append")
NO_BROKER = 1


class Outcome(Struct):
    """`violations` is empty in a good run."""

    seconds: int
    counts: dict[str, dict[str, int]]
    violations: dict[str, list[str]]


async def play(
    folder: Path,
    *,
    minutes: float,
    seed: int,
    plant: str = "",
    release: str = "",
    say: Callable[[str], None] = lambda _: None,
) -> Outcome:
    """Run in this folder, which keeps the nodes' logs and `seen.json`."""
    seen = Seen()
    fleet = LogFleet(folder, networks=Namespaces.possible(), plant=plant)
    fleet.release = release
    derived = Derived(fleet)
    async with AsyncExitStack() as stack:
        stack.enter_context(embeddings(fleet))
        await stack.enter_async_context(fleet)
        await fleet.boot()
        clients = Clients(fleet, seen, seed)
        faults = Faults(fleet, clients, seed, say)
        await clients.start()
        began = time.monotonic()
        sampling = asyncio.create_task(copies.sample_forever(fleet, seen))
        stack.callback(asyncio.create_task(derived.read_forever()).cancel)
        try:
            if release:
                await fleet.upgrade()
                say(f"upgraded from {release} after {len(seen.writes)} writes")
            await faults.play(began + 60 * minutes - RESTORE_S)
            await asyncio.sleep(began + 60 * minutes - time.monotonic())
            await clients.finish()
            seconds = time.monotonic() - began
            say("the clients have ended; reading the history")
            await faults.await_wakes()
            await until(lambda: copies.sample(fleet, seen), 60, "all copies are at one position")
            await copies.read_history(fleet, seen, list(clients.paths))
            copies.read_turns(fleet, seen)
        finally:
            sampling.cancel()
            clients.cancel()
            (folder / "seen.json").write_bytes(msgspec.json.encode(seen, enc_hook=dict))
        found = {"usage and vectors": await derived.violations()}
        counts = _counts(seen) | {"usage and vectors": dict(derived.counts)}
        found |= judge(seen) | {
            "unexpected": seen.surprises + _crashes(fleet),
            "too few": _too_few(counts, faults.kinds, minutes),
        }
    return Outcome(round(seconds), counts, {kind: some for kind, some in found.items() if some})


def _counts(seen: Seen) -> dict[str, dict[str, int]]:
    applied = [write for write in seen.writes if write.offsets]
    repeated = [write for write in seen.writes if len(write.attempts) > 1]
    counts = {
        "faults": seen.faults,
        "reads served": Counter(read.level for read in seen.reads),
        "writes applied": Counter(write.kind for write in applied),
        "answers": seen.answers,
        "other": {
            "reads with min_position": sum(read.at_least is not None for read in seen.reads),
            "reads that another node served": sum(r.node != r.through for r in seen.reads),
            "writes without effect": sum(w.outcome == "no_effect" for w in seen.writes),
            "writes repeated after applied": sum(len(write.offsets) > 1 for write in repeated),
            "writes repeated while unsettled": sum(
                not write.attempts[0].startswith("applied") for write in repeated
            ),
            "completed turns": len(seen.completed & {woken.turn for woken in seen.woken}),
            "digest comparisons": len(seen.digests),
        },
    }
    return {group: dict(sorted(numbers.items())) for group, numbers in counts.items()}


def _too_few(
    counts: dict[str, dict[str, int]], faults: tuple[str, ...], minutes: float
) -> list[str]:
    """A run in which little happened shows nothing."""
    least = [("faults", kind, 1.0) for kind in faults]
    least += [("reads served", level, 20 * minutes) for level in set(LEVELS)]
    least += [("writes applied", kind, minutes) for kind in WRITES]
    least += [("answers", "write log_truncated", 1)]
    least += [
        ("other", name, minutes)
        for name in ("writes repeated while unsettled", "completed turns", "digest comparisons")
    ]
    return [
        f"{group}, {name}: {counts[group].get(name, 0)} instead of {number:g}"
        for group, name, number in least
        if counts[group].get(name, 0) < number
    ]


def _crashes(fleet: LogFleet) -> list[str]:
    """A node may end by its watchdog after a SIGSTOP, or because it starts without a broker.

    A handler may raise, because its read can be refused."""
    found = [f"a node exited with {code}" for code in fleet.exits.keys() - {STALLED, NO_BROKER}]
    for node in fleet.nodes:
        lines = node.log.read_text(errors="replace").splitlines()
        crashes = [line for line in lines if "Traceback" in line and "handler_raised" not in line]
        found += [f"{node.name} logged {line}" for line in crashes]
    return found
