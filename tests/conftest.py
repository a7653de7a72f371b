"""Setup for all tests: signals, the import path, seeds, and our plugins."""

import asyncio
import fcntl
import gc
import os
import random
import signal
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
import structlog
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

# A shell starts background jobs with SIGINT ignored. The nodes that tests start would inherit
# that, and ignore the SIGINT that a test sends them.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)

# `pytest` alone does not put the repository's own folder on the path; `python -m pytest` does.
sys.path.insert(0, str(Path(__file__).parents[1]))

from crewlet import logs
from crewlet.common import redaction
from crewlet.common.commit import commit
from crewlet.node.garbage import YOUNG
from tests import clocks, selection
from tests.certified import plugin
from tests.doubles import UNEXPECTED
from tests.wall_clock import WallClock

# The settings of each test inherit from this profile. A worker can stall for seconds, so no
# example has a time limit.
settings.register_profile(
    "repeatable",
    derandomize=True,
    database=None,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("repeatable")

# Hypothesis also draws the literals of all imported modules, even when derandomized. The examples
# of a test would depend on the tests that its worker ran before. There is no setting for this.
providers._get_local_constants = lambda: providers._local_constants


def pytest_addoption(parser: pytest.Parser) -> None:
    plugin.add_options(parser)


def pytest_configure(config: pytest.Config) -> None:
    plugin.configure(config)
    commit()  # it asks git once in a process, which would count against the first test to need it
    config.pluginmanager.register(WallClock())
    clocks.is_benchmark = config.getoption("markexpr") == "timed"
    logs.use_standard_logging()
    gc.set_threshold(YOUNG[0])  # as in a node; the default collects 30 times as often
    if not config.getoption("markexpr").startswith("long"):
        os.environ.setdefault("PYTHONHASHSEED", "0")  # for the workers and other child processes


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if config.getoption("markexpr") == "quick" and collection_path.match("test_*.py"):
        return selection.has_no_quick_test(collection_path) or None
    return None


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector):
    """Let one worker at a time import a file, so that the others find it compiled."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


@pytest.hookimpl(tryfirst=True)  # before `-m` selects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark as `long` each campaign, and a `sampled` test's cases but the first and every n-th."""
    seen: Counter[str] = Counter()
    for item in items:
        if item.get_closest_marker("campaign"):
            item.add_marker(pytest.mark.long)
        if (sampled := item.get_closest_marker("sampled")) and not item.get_closest_marker("long"):
            test = item.nodeid.partition("[")[0]
            if seen[test] % sampled.kwargs["every"]:
                item.add_marker(pytest.mark.long)
            seen[test] += 1
    selection.mark_quick(items)
    items.sort(key=selection.place_in_order)


def pytest_itemcollected(item: pytest.Item) -> None:
    """A mark may lengthen the run's time limit, and not shorten it: the gate allows for load."""
    of_run = item.config.getoption("timeout")
    if of_run and (mark := item.get_closest_marker("timeout")) and mark.args[0] < of_run:
        item.add_marker(pytest.mark.timeout(of_run), append=False)


@pytest.fixture(scope="module")
def runner() -> Iterator[asyncio.Runner]:
    """One loop for a module: an embedded server belongs to the loop that started it."""
    with asyncio.Runner() as runner:
        yield runner


@pytest.fixture(scope="module", autouse=True)
def _short_garbage_collections() -> None:
    """Keep older objects out of collections, which would stall a test that runs in real time."""
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True)
def _seeded_random(request: pytest.FixtureRequest) -> None:
    """The product takes the jitter of its retries from the global generator."""
    random.seed(request.node.nodeid)


@pytest.fixture(scope="session", autouse=True)
def _no_cached_loggers() -> Iterator[None]:
    """A cached logger keeps one test's setup for good, and later tests cannot capture its logs."""
    configure = structlog.configure

    def uncached(*args, **options):
        configure(*args, **{**options, "cache_logger_on_first_use": False})

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(structlog, "configure", uncached)
        yield


@pytest.fixture(autouse=True)
def _logging_of_an_unconfigured_program() -> Iterator[None]:
    """Undo a test's logging setup, which would send the logs of later tests to their stdout."""
    before = structlog.is_configured()
    yield
    if not before:
        structlog.reset_defaults()
        logs.use_standard_logging()


@pytest.fixture(autouse=True)
def _no_secrets_of_other_tests() -> Iterator[None]:
    """A process hides each secret for life, also where a later test uses it as an ordinary word."""
    before = set(redaction._registered)
    yield
    redaction._registered.intersection_update(before)
    redaction._used_names.clear()
    logs._printed.clear()


@pytest.fixture(autouse=True)
def _no_request_that_a_vendor_refuses() -> Iterator[None]:
    """A retry or a fallback would otherwise hide a refusal."""
    yield
    refused, UNEXPECTED[:] = UNEXPECTED[:], []
    assert not refused
