"""A pytest plugin that tells coverage.py which test runs, and notes what each test takes."""

import json
import os
import time
from pathlib import Path

import coverage
import pytest


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item):
    measurement = coverage.Coverage.current()
    measurement.switch_context(item.nodeid)
    os.environ["GUARDS_TEST"] = item.nodeid  # the context of the processes that it starts
    began = time.monotonic()
    try:
        return (yield)
    finally:
        with Path(os.environ["GUARDS_SECONDS"]).open("a") as file:
            file.write(json.dumps([item.nodeid, time.monotonic() - began]) + "\n")
