"""Writes and compares baseline.txt, which lists each mutant with its contract lines and tests.

The file makes a dropped or renamed mutant, or a replaced test, visible in a commit's diff.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from tests.mutants.mutant import Mutant

BASELINE: Final = Path(__file__).parent / "baseline.txt"

_HEAD: Final = """\
# The mutants: name, tier, broken lines of the contract, expected result. Below each are its
# measurements, in brackets, and the tests that must fail. Written by
# `python -m tests.mutants --write`, compared by every run.
"""


def text_of(mutants: Iterable[Mutant]) -> str:
    """Return the file's text for these mutants, each expected to be caught."""
    parts = [_HEAD]
    for mutant in mutants:
        lines = ",".join(map(str, mutant.lines))
        parts.append(f"{mutant.name}  {mutant.tier}  {lines}  caught\n")
        parts += [f"    ({mutant.note})\n"] if mutant.note else []
        parts += [f"    {case}\n" for case in mutant.cases]
    return "".join(parts)


def entries(text: str) -> dict[str, str]:
    """Map each mutant's name to its lines in the file."""
    found: dict[str, str] = {}
    name = ""
    for line in text.splitlines():
        if line.startswith("#") or not line.strip():
            continue
        if not line.startswith(" "):
            name = line.split()[0]
        found[name] = f"{found.get(name, '')}{line}\n"
    return found


def differences(mutants: Iterable[Mutant], path: Path = BASELINE) -> list[str]:
    """Return a message for each mutant that differs between the catalogue and the file."""
    written = entries(path.read_text()) if path.exists() else {}
    planted = entries(text_of(mutants))
    return [
        *(f"{name} is not in {path.name}" for name in planted if name not in written),
        *(f"{name} is in {path.name} only" for name in written if name not in planted),
        *(
            f"{name} differs from {path.name}"
            for name in planted
            if name in written and written[name] != planted[name]
        ),
    ]
