"""Lists the lines of tests/contract.md with and without a passing test, for `make gate`.

Reads the files that `pytest --certified=FILE` wrote. Exits with 1 if a number is not in the
contract, or if a line has a failing test or no passing one.
"""

import json
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.certified import contract

Tests = Mapping[str, Sequence[str]]


def main(arguments: Sequence[str]) -> int:
    result: dict[str, dict[str, list[str]]] = {"passed": {}, "failed": {}, "skipped": {}}
    for path in map(Path, arguments or [".certified.json"]):
        if not path.exists():
            print(f"{path} is missing: run pytest --certified={path} first", file=sys.stderr)
            return 1
        for outcome, lines in json.loads(path.read_text()).items():
            for number, tests in lines.items():
                result[outcome].setdefault(number, []).extend(tests)
    text, code = report(contract.read(), result)
    print(text)
    return code


def report(lines: Mapping[int, str], result: Mapping[str, Tests]) -> tuple[str, int]:
    """Return the text to print and the exit code."""
    passed, failed = result["passed"], result["failed"]
    named = {int(number) for tests in result.values() for number in tests}
    unknown = sorted(named - set(lines))
    covered = [number for number in lines if str(number) in passed]
    broken = [number for number in lines if str(number) in failed]
    uncovered = [number for number in lines if str(number) not in passed]
    parts = [
        _part(f"{len(covered)} lines have a passing test", covered, lines, passed),
        _part(f"{len(uncovered)} lines have none", uncovered, lines, {}),
    ]
    if broken:
        parts.append(_part(f"{len(broken)} lines have a failing test", broken, lines, failed))
    if unknown:
        parts.append(f"tests/contract.md has no such lines: {', '.join(map(str, unknown))}")
    return "\n\n".join(parts), 1 if unknown or broken or uncovered else 0


def _part(title: str, numbers: Sequence[int], lines: Mapping[int, str], tests: Tests) -> str:
    rows = [f"  {number:>3}. {lines[number]}{_count(tests, number)}" for number in numbers]
    return "\n".join([title, *rows])


def _count(tests: Tests, number: int) -> str:
    count = len(tests.get(str(number), ()))
    return f"  [{count} test{'' if count == 1 else 's'}]" if count else ""


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
