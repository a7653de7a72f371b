"""Setup for all tests: signals, the import path, and the plugin of tests/certified."""

from __future__ import annotations

import asyncio
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import structlog

# A shell starts background jobs with SIGINT ignored. The nodes that tests start would inherit
# that, and ignore the SIGINT that a test sends them.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)

# `pytest` alone does not put the repository's own folder on the path; `python -m pytest` does.
sys.path.insert(0, str(Path(__file__).parents[1]))

from crewlet import logs
from tests.certified import plugin


def pytest_addoption(parser: pytest.Parser) -> None:
    plugin.add_options(parser)


def pytest_configure(config: pytest.Config) -> None:
    plugin.configure(config)


@pytest.fixture(scope="module")
def runner() -> Iterator[asyncio.Runner]:
    """One loop for a module: an embedded server belongs to the loop that started it."""
    with asyncio.Runner() as runner:
        yield runner


@pytest.fixture(autouse=True)
def _logging_of_an_unconfigured_program() -> Iterator[None]:
    """Undo a test's logging setup, which would send the logs of later tests to their stdout."""
    before = structlog.is_configured()
    yield
    if structlog.is_configured() and not before:
        structlog.reset_defaults()
        logs.use_standard_logging()
