"""Runs all checks of a release on the current commit, or goes on where the last run stopped."""

import argparse
import os
import subprocess
import sys

from tests.gate.parts import PARTS
from tests.gate.run import Gate, results_in
from tests.released.checkout import ROOT


def git(*words: str) -> str:
    return subprocess.check_output(["git", *words], text=True).strip()


def main() -> int:
    known = [part.name for part in PARTS]
    parser = argparse.ArgumentParser(prog="make gate", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="PART", help=", ".join(known))
    parser.add_argument("--after", metavar="COMMIT", help="keep its passes, but for the PARTs")
    given = parser.parse_args()
    names = given.names
    if unknown := [name for name in names if name not in known]:
        parser.error(f"there is no part {unknown[0]}; there are: {', '.join(known)}")
    os.chdir(ROOT)
    if git("status", "--porcelain"):
        parser.error("the results belong to a commit, so commit your changes first")
    commit = git("rev-parse", "HEAD")
    gate = Gate(PARTS, ROOT / ".gate" / commit[:12], seed=int(commit[:6], 16))
    if given.after:
        earlier = ROOT / ".gate" / git("rev-parse", "--revs-only", given.after)[:12]
        if not results_in(earlier):
            parser.error(f"the gate has no results of {given.after}; see the folders in .gate")
        if not names:
            changed = git("diff", "--name-only", given.after, commit)
            parser.error(f"name the parts that cover these files, at least PART=test:\n{changed}")
        gate.keep_passes(earlier, names)
        names += [name for name in known if not gate.results[name].commit]
    try:
        return 0 if gate.run(names) else 1
    except KeyboardInterrupt:
        print("\ninterrupted; `make gate` goes on from here")
        return 130
    finally:
        print(f"\nThe gate of {commit[:12]}:\n{gate.table()}")


if __name__ == "__main__":
    sys.exit(main())
