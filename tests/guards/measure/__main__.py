"""Prints the mutants of changed lines that no quick test catches."""

import argparse
import json
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import msgspec

from tests.guards.measure import RESULTS, ROOT
from tests.guards.measure.changes import changed_lines
from tests.guards.measure.mutants import Mutant, draw
from tests.guards.measure.reach import Reach
from tests.guards.measure.trial import Plan
from tests.released.checkout import LAST_RELEASE

CATCHERS = RESULTS / "catchers.jsonl"


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.guards.measure", description=__doc__)
    add = parser.add_argument
    add("paths", nargs="*", default=["."], metavar="PATH", help="a file or folder (default: all)")
    add("--since", default=LAST_RELEASE, metavar="COMMIT", help="(default: the last release)")
    add("--cover", metavar="TESTS", help="first measure these tests again; arguments for pytest")
    add("--sample", type=int, default=150, help="the most mutants to try (default: 150)")
    add("--seed", type=int, default=1, help="of the sample (default: 1)")
    add("--seconds", type=float, default=30, help="of tests for one mutant (default: 30)")
    add("--again", action="store_true", help="skip the mutants that an earlier run has caught")
    args = parser.parse_args()
    try:
        lines = changed_lines(args.since, args.paths)
    except subprocess.CalledProcessError:
        parser.error(f"git cannot compare with {args.since}; name a commit of this clone")
    sample = draw(lines, args.sample, args.seed)
    if not sample:
        parser.error(f"no function there has changed since {args.since}; name an earlier commit")

    reach = Reach.load()
    files = {one.file for one in sample}
    has_new_files = reach.add(files)
    if args.cover or has_new_files:
        code = reach.measure(shlex.split(args.cover or "-n 3 --dist worksteal"))
        if code in (0, 1):  # all tests have run
            reach.save()
        if code:
            return code

    if args.again and CATCHERS.exists():
        catchers = dict(map(json.loads, CATCHERS.read_text().splitlines()))
        sample = [one for one in sample if not catchers.get(one.name)]
    print(f"Trying {len(sample)} mutants of {len(lines)} changed lines. These survive:", flush=True)
    return run_in_a_copy(plan_for(sample, reach, args.seconds)) if sample else 0


def plan_for(sample: list[Mutant], reach: Reach, limit_s: float) -> Plan:
    by_line = {file: reach.files[file].tests_by_line() for file in {one.file for one in sample}}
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
