"""JSON paths as written in the company file: `event.type`, `owners[*].name`, `items[0]`.

A key that contains a dot, bracket, quote or space is quoted: `["a.b"].c`.
"""

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Final

from crewlet.sources.fields import MAX_ITEMS

type Step = str | int | None
"""A key, an index, or None for every entry of a list."""

MAX_STEPS: Final = 16

_STEP: Final = re.compile(
    r"""
      (?P<dot>\.)?(?P<key>[^.\[\]"'\s]{1,200})
    | \[(?P<index>[0-9]{1,4})\]
    | \[(?P<every>\*)\]
    | \["(?P<quoted>[^"\\]{1,200})"\]
    """,
    re.VERBOSE,
)


class BadPath(ValueError):
    """The text is not a valid path. The message says how to write one."""


@lru_cache(maxsize=512)
def parse_path(text: str) -> tuple[Step, ...]:
    """Split a path into steps. Raises BadPath."""
    steps: list[Step] = []
    at = 0
    while at < len(text):
        match = _STEP.match(text, at)
        # A plain key has a dot before it, except at the start of the path.
        if match is None or (match["key"] and bool(match["dot"]) != bool(steps)):
            raise BadPath(
                f"the path is invalid at character {at + 1}; write it like `event.type`, "
                '`items[0].id`, `owners[*].name` or `["a.b"].c`'
            )
        steps.append(_step(match))
        at = match.end()
    if not steps:
        raise BadPath("the path is empty; write it like `event.type`")
    if len(steps) > MAX_STEPS:
        raise BadPath(f"the path has {len(steps)} steps, at most {MAX_STEPS} are allowed")
    return tuple(steps)


def _step(match: re.Match[str]) -> Step:
    if match["every"]:
        return None
    return int(match["index"]) if match["index"] else match["key"] or match["quoted"]


def takes_many(path: str) -> bool:
    """Return whether the path contains `[*]` and so may find several values."""
    return None in parse_path(path)


def values(payload: object, path: str, most: int = MAX_ITEMS) -> list[object]:
    """Return up to `most` values at the path, in order. A missing step finds nothing."""
    matches = [payload]
    for step in parse_path(path):
        matches = [inner for value in matches for inner in _down(value, step, most)][:most]
    return matches


def _down(value: object, step: Step, most: int) -> Iterator[object]:
    """Yield what one step finds in `value`: nothing, one value, or the entries of a list."""
    if step is None and isinstance(value, list):
        yield from value[:most]
    elif isinstance(step, int) and isinstance(value, list):
        yield from value[step : step + 1]
    elif isinstance(step, str) and isinstance(value, dict) and step in value:
        yield value[step]
