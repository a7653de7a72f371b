"""Prints the branches of guards that no quick test takes, and the mutants that none catches."""

from __future__ import annotations

import argparse
import json
import os
import random
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import msgspec

from tests.guards.measure import GUARDS, RESULTS, ROOT
from tests.guards.measure.mutants import Mutant, mutants_of
from tests.guards.measure.reach import Reach
from tests.guards.measure.trial import Plan

CATCHERS = RESULTS / "catchers.jsonl"


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.guards.measure", description=__doc__)
    add = parser.add_argument
    add("paths", nargs="*", metavar="PATH", help="a guard, or a folder with guards (default: all)")
    add("--cover", metavar="TESTS", help="first measure these tests again; arguments for pytest")
    add("--sample", type=int, default=150, help="the most mutants to try (default: 150)")
    add("--seed", type=int, default=1, help="of the sample (default: 1)")
    add("--seconds", type=float, default=30, help="of tests for one mutant (default: 30)")
    add("--again", action="store_true", help="skip the mutants that an earlier run has caught")
    args = parser.parse_args()
    for path in args.paths:
        if not any(Path(file).is_relative_to(path) for file in GUARDS):
            parser.error(f"{path} is not in tests/guards/guards.toml")
    files = [one for one in GUARDS if any(map(Path(one).is_relative_to, args.paths or ["."]))]

    reach = Reach.load()
    if args.cover or not reach.seconds:
        code = reach.measure(shlex.split(args.cover or "-n 3 --dist worksteal"))
        if code in (0, 1):  # all tests have run
            reach.save()
        if code:
            return code
    reach.report(files)
    if not args.sample:
        return 0

    mutants = [mutant for file in files for mutant in mutants_of(file)]
    sample = random.Random(args.seed).sample(mutants, min(args.sample, len(mutants)))
    if args.again and CATCHERS.exists():
        catchers = dict(map(json.loads, CATCHERS.read_text().splitlines()))
        sample = [one for one in sample if not catchers.get(one.name)]
    print(f"Trying {len(sample)} of {len(mutants)} mutants. These survive:", flush=True)
    return run_in_a_copy(plan_for(sample, reach, args.seconds)) if sample else 0


def plan_for(sample: list[Mutant], reach: Reach, limit_s: float) -> Plan:
    by_line = {file: reach.guards[file].tests_by_line() for file in {one.file for one in sample}}
    mutants = [
        (one, sorted({test for line in one.lines for test in by_line[one.file][line] if test}))
        for one in sorted(sample, key=lambda one: (one.file, one.lines))
    ]
    return Plan(mutants, reach.seconds, limit_s, str(CATCHERS))


def run_in_a_copy(plan: Plan) -> int:
    files = {test.split("::")[0] for _, tests in plan.mutants for test in tests}
    files = sorted(file for file in files if (ROOT / file).exists())
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder).resolve()
        for entry in ROOT.iterdir():
            if entry.name in ("actors", "crewlet", "tests"):
                shutil.copytree(entry, copy / entry.name)
            else:
                (copy / entry.name).symlink_to(entry)
        (copy / "plan.json").write_bytes(msgspec.json.encode(plan))
        options = ["-p", f"{__package__}.trial", "-m", "quick", "-q", "--tb=no"]
        command = [sys.executable, "-m", "pytest", *options, f"--basetemp={copy}/t", *files]
        variables = {"PYTHONPATH": str(copy), "PYTHONHASHSEED": "0"}
        return subprocess.call(command, cwd=copy, env=os.environ | variables)


if __name__ == "__main__":
    sys.exit(main())
