"""A pytest plugin that runs Thespian's own tests on the asyncio base.

It replaces the `asys` fixture before the test modules import it, and installs the asyncio base
under its own name and as `simpleSystemBase`. Tests that match a pattern in not_applicable.txt are
deselected. A pattern that matches nothing is an error.
"""

import fnmatch
import json
import os
import sys
import types
from collections.abc import Iterator
from pathlib import Path

import pytest
import thespian.system
import thespian.test
from thespian.actors import ActorSystem

from actors.system import AsyncioSystemBase

NAME = "asyncioBase"
RULES = Path(__file__).with_name("not_applicable.txt")


def create_base(system: ActorSystem, logDefs: object = None) -> AsyncioSystemBase:
    """The factory that Thespian calls to create a base by name."""
    base = AsyncioSystemBase()
    base.bind(system)
    return base


def install(name: str) -> None:
    module = types.ModuleType(f"thespian.system.{name}")
    module.ActorSystemBase = create_base
    sys.modules[module.__name__] = module
    setattr(thespian.system, name, module)


@pytest.fixture(params=[NAME])
def asys(request: pytest.FixtureRequest) -> Iterator[ActorSystem]:
    base = AsyncioSystemBase()
    allowed = {"Foo Allowed": True, "Cows Allowed": True, "Dogs Allowed": True, "dog": "food"}
    system = ActorSystem(systemBase=base, capabilities=allowed, transientUnique=True)
    base.bind(system)
    system.base_name = NAME
    system.port_num = None
    system.txonly = False
    yield system
    system.shutdown()


install(NAME)
install("simpleSystemBase")
thespian.test.asys = asys


def rules() -> list[tuple[str, str]]:
    """Return the patterns with their reasons. A pattern without a reason is an error."""
    found = []
    for line in RULES.read_text().splitlines():
        if line.strip() and not line.startswith("#"):
            pattern, _, reason = line.partition(" ")
            if not reason.strip():
                raise pytest.UsageError(f"{RULES.name}: no reason for {pattern}")
            found.append((pattern, reason.strip()))
    return found


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    counts = dict.fromkeys(rules(), 0)
    kept, dropped = [], []
    for item in items:
        name = item.nodeid.rpartition("test/")[2].replace("[", "(").replace("]", ")")
        rule = next((rule for rule in counts if fnmatch.fnmatchcase(name, rule[0])), None)
        if rule is None:
            kept.append(item)
        else:
            counts[rule] += 1
            dropped.append(item)
    idle = [pattern for (pattern, _), count in counts.items() if not count]
    if idle:
        raise pytest.UsageError(f"{RULES.name}: patterns that match no test: {', '.join(idle)}")
    config.hook.pytest_deselected(items=dropped)
    items[:] = kept
    on_base = sum("asys" in getattr(item, "fixturenames", ()) for item in kept)
    write_counts("collected", {"not_applicable": len(dropped), "on_our_base": on_base})


def write_counts(name: str, counts: dict[str, int]) -> None:
    """Write counts for the runner. All workers collect the same tests, so any file will do."""
    path = Path(os.environ["THESPIAN_COUNTS"], f"{name}.{os.getpid()}")
    path.write_text(json.dumps(counts))
    path.rename(path.with_suffix(".json"))


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    stats = terminalreporter.stats
    keys = ("passed", "failed", "error", "skipped")
    write_counts("ended", {key: len(stats.get(key, ())) for key in keys})


@pytest.fixture(autouse=True)
def threads_have_time_to_end(request: pytest.FixtureRequest) -> None:
    """Ten actors that sleep share one loop and need 7 s. A wait of 5 s for each thread would miss
    the first one whenever it ends last."""
    if hasattr(request.module, "THREAD_WAIT_TIME"):
        request.module.THREAD_WAIT_TIME = 30
