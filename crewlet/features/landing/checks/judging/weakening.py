"""Detects that a change of test files removes or skips tests. No I/O.

Such work passes its check, but later work would meet fewer tests. So a person must approve it.
"""

import re
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from msgspec import Struct

CONTEXT_LINES: Final = 20
"""How far above a skip its condition may stand."""

_LINE_CHARS: Final = 500


def _any_of(*patterns: str) -> re.Pattern[str]:
    return re.compile("|".join(patterns))


_SKIP: Final = _any_of(
    # Python
    r"\b(mark|pytest|unittest)\.skip\b|^@skip\b|\.skipTest\(|\braise (\w+\.)?SkipTest\b",
    r"\.xfail\b(?!\((?!\)|True|\"|reason|strict|raises|run))|^@(\w+\.)?expectedFailure\b",
    r"\bskip[iI]f\((condition=)?([Tt]rue|1)\s*[,)]|\b(skipUnless|runIf)\(([Ff]alse|0)\s*[,)]",
    r"\b__test__ *= *False",
    # JavaScript
    r"\b(it|test|describe|suite|context|specify|tape?|t|this|ctx|QUnit)"
    r"(\.(concurrent|serial|sequential))?\.(skip|only|todo|fixme|failing|fails)\b",
    r"^[xf](it|test|describe|context|specify)(\.each|[( ] *\")|\b(skip|only|todo|focus): *true\b",
    r"^(it|test|describe)\b.*\b(skip|todo): *\"",
    # Go, Rust
    r"\b(t|tb|T\(\))\.Skip(f|Now)?\(|^//go:build ignore|#\[ignore\b",
    # Java, .NET
    r"^@([\w.]+\.)?(Disabled|Ignore)\b|@Test\(.*enabled *= *false|^\[.*\b(Ignore\b|Skip *=)",
    # Ruby, Elixir, PHP, C and C++
    r"^(skip|pending)($|[( ] *\")|^@(module)?tag :skip|\bmarkTest(Skipped|Incomplete)\(",
    r"\b(GTEST_SKIP|TEST_IGNORE\w*)\(|^TEST\w*\(.*\bDISABLED_",
)
"""Code that turns a test off, or turns the others off (`.only`), in common test frameworks."""

_STRING: Final = re.compile(r"""(["'`])(?:\\.|(?!\1)[^\\])*\1""")
_COMMENT: Final = re.compile(r"(#(?!\[)|//(?!go:)).*")
_CONDITION: Final = re.compile(
    r"\b(if|unless)\b(?!\W*([Tt]rue|1)\b)|\b(elif|else|except|catch|rescue)\b|^case | \? "
)
"""A condition, such as `if` or `except`. `if True` is none."""


class Weakening(Struct, frozen=True):
    """What a change takes away from the tests.

    `lost_lines` is how many more lines it removes than it adds, or 0. `skips` has each new line
    that turns tests off on every machine, that is, without a condition.
    """

    lost_lines: int
    skips: list[str]


def weakening_of(patch: str) -> Weakening:
    """Find the lost lines and new skips in a git patch that has CONTEXT_LINES of context."""
    lost = 0
    skips = []
    hunk: list[str] | None = None
    for line, following in pairwise([*patch.split("\n"), ""]):
        if line.startswith("diff "):
            hunk = None
        elif line.startswith("@@"):
            hunk = []
        elif hunk is not None and line.startswith("-"):
            lost += 1
        elif hunk is not None:
            code = _code(line)
            # A formatter may have moved the call's first argument to the next line.
            if code.endswith("("):
                code += _code(following).lstrip()
            if line.startswith("+"):
                lost -= 1
                if _SKIP.search(code.strip()) and not _is_conditional(code, hunk[-CONTEXT_LINES:]):
                    skips.append(line[1:].strip())
            hunk.append(code)
    return Weakening(max(lost, 0), skips)


def _code(line: str) -> str:
    """A line of the patch without its sign, its comment and the contents of its strings."""
    return _COMMENT.sub("", _STRING.sub('""', line[1:_LINE_CHARS])).rstrip()


def _is_conditional(code: str, above: Sequence[str]) -> bool:
    """Whether the line `code` has a condition, or the line that opens its block has one."""
    starts = (line for line in above if line.strip()[:1] not in ("", ")", "{"))
    outer = [line for line in starts if _indent(line) < _indent(code)]
    return any(_CONDITION.search(line.strip()) for line in [code, *outer[-1:]])


def _indent(line: str) -> int:
    return len(line) - len(line.lstrip())
