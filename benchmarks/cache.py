"""The share of a request that a provider's prompt cache can serve, in the company of `init`.

It counts bytes in the strict doubles of the four APIs, so the machine's load does not matter.
"""

import importlib
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from benchmarks.report import Report

CASES: Final = ("second round", "second turn", "second item", "second seat")


def run(*, quick: bool = False) -> Report:
    # By name, because the tests have no types.
    cache = importlib.import_module("tests.doubles.cache")
    company = importlib.import_module("tests.agents.workspaces.first_requests")
    report = Report("cache")
    for protocol in ["chat"] if quick else company.MODELS:
        with TemporaryDirectory() as folder:
            requests = company.record(Path(folder), protocol)
        for case in CASES:
            served = cache.served_bytes(requests[case], list(requests.values()))
            report.add(protocol, case, "%", 100 * served / cache.all_bytes(requests[case]))
    return report
