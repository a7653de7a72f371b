"""Runs all checks of a release on the current commit, or goes on where the last run stopped."""

import argparse
import os
import subprocess
import sys

from tests.gate.parts import PARTS
from tests.gate.run import Gate
from tests.released.checkout import ROOT


def git(*words: str) -> str:
    return subprocess.check_output(["git", *words], text=True).strip()


def main() -> int:
    known = [part.name for part in PARTS]
    parser = argparse.ArgumentParser(prog="make gate", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="PART", help=", ".join(known))
    names = parser.parse_args().names
    if unknown := [name for name in names if name not in known]:
        parser.error(f"there is no part {unknown[0]}; there are: {', '.join(known)}")
    os.chdir(ROOT)
    if git("status", "--porcelain"):
        parser.error("the results belong to a commit, so commit your changes first")
    commit = git("rev-parse", "HEAD")
    gate = Gate(PARTS, ROOT / ".gate" / commit[:12], seed=int(commit[:6], 16))
    try:
        return 0 if gate.run(names) else 1
    except KeyboardInterrupt:
        print("\ninterrupted; `make gate` goes on from here")
        return 130
    finally:
        print(f"\nThe gate of {commit[:12]}:\n{gate.table()}")


if __name__ == "__main__":
    sys.exit(main())
