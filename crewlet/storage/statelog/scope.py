"""Scopes: the canonical paths, such as `ENG` or `ENG/ID`, that a record or a read is about.

Paths that start with `@` belong to the state log itself.
"""

from collections.abc import Iterable, Sequence
from typing import Final

EVERYTHING: Final = ""
"""The path above all others: the scope of a record whose envelope cannot be read."""


def is_path(path: str) -> bool:
    """Whether a text is one or more non-empty segments, joined by `/`."""
    return bool(path) and path[0] != "/" and path[-1] != "/" and "//" not in path


def above(path: str) -> list[str]:
    """The path and all paths above it, from EVERYTHING down."""
    segments = path.split("/")
    return ["/".join(segments[:depth]) for depth in range(len(segments) + 1)]


def below(path: str) -> tuple[str, str]:
    """The half-open range of texts that holds exactly the paths below `path`."""
    return f"{path}/", f"{path}0"  # "0" follows "/"


def meet(one: Iterable[str], other: Sequence[str]) -> bool:
    """Whether a path of one scope equals a path of the other, or lies above or below it."""
    return any(a in above(b) or b in above(a) for a in one for b in other)


def roots(paths: Iterable[str]) -> tuple[str, ...]:
    """The distinct first segments of the paths, which name projects or spaces. Skips `@` paths."""
    return tuple(sorted({path.partition("/")[0] for path in paths if not path.startswith("@")}))


def operation_path(op_id: str) -> str:
    return f"@op/{op_id}"


def subject_path(subject: str) -> str:
    return f"@subject/{subject}"
