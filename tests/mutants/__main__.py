"""`python -m tests.mutants [NAME...]`: checks that the tests catch each mutant.

Exits with 1 if a mutant is not caught or differs from baseline.txt, and with 2 for an unknown name.
"""

import argparse
import json
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from tests.mutants import baseline
from tests.mutants.campaign import Campaign
from tests.mutants.catalogue import MUTANTS


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="tests.mutants", description="Run the mutants.")
    parser.add_argument("names", nargs="*", metavar="NAME", help="only these mutants")
    parser.add_argument("--jobs", type=int, default=2, help="mutants run at once (default 2)")
    parser.add_argument("--results", type=Path, help="the gate's folder for this commit")
    parser.add_argument("--list", action="store_true", help="list the mutants, run nothing")
    parser.add_argument("--write", action="store_true", help="write baseline.txt, run nothing")
    given = parser.parse_args(arguments)
    if unknown := [name for name in given.names if name not in MUTANTS]:
        print(f"no such mutant: {', '.join(unknown)}; --list shows all", file=sys.stderr)
        return 2
    if given.list:
        return _list(given.names)
    if given.write:
        baseline.BASELINE.write_text(baseline.text_of(MUTANTS.values()))
        return 0
    passed = passed_in(given.results) if given.results else set()
    return _run(given.names or list(MUTANTS), Campaign(given.jobs, passed))


def passed_in(folder: Path) -> set[str]:
    """Return the tests that the finished parts of the gate report as passed."""
    reports = [json.loads(file.read_text()) for file in folder.glob("*.certified")]
    return {test for one in reports for tests in one["passed"].values() for test in tests}


def _list(names: Sequence[str]) -> int:
    for mutant in MUTANTS.values():
        if not names or mutant.name in names:
            lines = ", ".join(map(str, mutant.lines))
            print(f"{mutant.name} ({mutant.tier}; contract {lines})\n  {mutant.imitates}")
            if mutant.note:
                print(f"  {mutant.note}")
    return 0


def _run(names: Sequence[str], campaign: Campaign) -> int:
    began = time.monotonic()
    try:
        verdicts = [campaign.judge(MUTANTS[name]) for name in names]
        caught = 0
        for verdict in (future.result() for future in verdicts):
            caught += verdict.caught
            why = verdict.why[:120] if verdict.caught else verdict.why
            print(f"{verdict.result:<9} {verdict.mutant.name:<36} {why}", flush=True)
    finally:
        campaign.end()
    differences = baseline.differences(MUTANTS.values())
    for difference in differences:
        print(f"baseline  {difference}")
    print(f"caught {caught}/{len(names)} in {time.monotonic() - began:.0f} s")
    return 0 if caught == len(names) and not differences else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
