"""Collects the problems of a configuration file, each with its position."""

import difflib
import re
import unicodedata
from collections.abc import Iterable, Sequence
from typing import Final, Literal

from msgspec import Struct, structs

from crewlet.errors import ConfigError

type Severity = Literal["error", "warning"]

SHOWN_CHARACTERS: Final = 60
MAX_PROBLEMS: Final = 100
"""Maximum number of problems listed per file. A longer list usually has one common cause."""


class Location(Struct, frozen=True, order=True):
    """A position in a file, counted from 1. Line 0 means the whole file."""

    line: int = 0
    column: int = 0


class Problem(Struct, frozen=True, kw_only=True):
    """One problem in a file. `path` locates it (`roles[2].handle`); empty for the whole file.

    An error refuses the file. A warning marks something that is valid but probably not meant.
    """

    file: str
    line: int = 0
    column: int = 0
    path: str = ""
    message: str
    severity: Severity = "error"

    def __str__(self) -> str:
        where = f"{self.file}:{self.line}:{self.column}" if self.line else self.file
        label = "warning" if self.severity == "warning" else ""
        return ": ".join(part for part in (where, label, self.path, self.message) if part)


class VariableProblem(Problem, frozen=True, kw_only=True):
    """An error that depends on the environment of the process that has read the file."""


class FileRefused(ConfigError):
    """A file was refused as a whole. The text lists one problem per line."""

    def __init__(self, problems: Sequence[Problem]) -> None:
        super().__init__("\n".join(str(problem) for problem in problems))
        self.problems = tuple(problems)


class Report:
    """Collects the problems of one file, so that the user sees them all at once.

    A report is true if it has errors. With `skip_unset`, an unset variable is no error: its value
    is left out, and `skipped` becomes true.

    `is_stored` says that the text is a revision, which was accepted once and must still open.
    """

    def __init__(self, file: str, *, skip_unset: bool = False, is_stored: bool = False) -> None:
        self.file = file
        self.is_stored = is_stored
        self.skip_unset = skip_unset
        self.skipped = False
        self._errors: dict[Problem, None] = {}
        self._warnings: dict[Problem, None] = {}

    def add(self, location: Location, path: str, message: str) -> None:
        """Record an error."""
        self._errors[self._problem(location, path, message, "error")] = None

    def add_variable(self, location: Location, path: str, message: str) -> None:
        """Record that an environment variable has no usable value."""
        problem = self._problem(location, path, message, "error")
        self._errors[VariableProblem(**structs.asdict(problem))] = None

    def add_unless_stored(self, location: Location, path: str, message: str) -> None:
        """Record an error that an earlier release accepted, unless the text is a stored revision.

        Such a revision must still open. It fails only where the mistake matters.
        """
        if not self.is_stored:
            self.add(location, path, message)

    def warn(self, location: Location, path: str, message: str) -> None:
        """Record a warning."""
        self._warnings[self._problem(location, path, message, "warning")] = None

    def clear(self) -> None:
        """Drop all findings, because their common cause was found."""
        self._errors.clear()
        self._warnings.clear()

    @property
    def problems(self) -> list[Problem]:
        """The first MAX_PROBLEMS errors, in file order.

        A warning about a refused value is included, because it usually names the cause.
        """
        refused = self._refused()
        causes = [each for each in self._warnings if (each.line, each.column) in refused]
        return self._first([*self._errors, *causes])

    @property
    def warnings(self) -> list[Problem]:
        """The first MAX_PROBLEMS warnings that are not in `problems`, in file order."""
        refused = self._refused()
        return self._first(
            [each for each in self._warnings if (each.line, each.column) not in refused]
        )

    def error_paths(self) -> set[str]:
        """Return the paths of all errors, without list indexes at their ends."""
        return {re.sub(r"\[\d+\]$", "", each.path) for each in self._errors}

    def _refused(self) -> set[tuple[int, int]]:
        """Return the line and column of each error."""
        return {(each.line, each.column) for each in self._errors}

    def _problem(self, location: Location, path: str, message: str, severity: Severity) -> Problem:
        return Problem(
            file=self.file,
            line=location.line,
            column=location.column,
            path=path,
            message=message,
            severity=severity,
        )

    def _first(self, problems: list[Problem]) -> list[Problem]:
        problems.sort(key=lambda problem: (problem.line, problem.column))
        more = len(problems) - MAX_PROBLEMS
        if more <= 0:
            return problems
        rest = self._problem(
            Location(), "", f"and {more} more; fix these first", problems[0].severity
        )
        return [*problems[:MAX_PROBLEMS], rest]

    def __bool__(self) -> bool:
        return bool(self._errors)


def shown(text: str) -> str:
    """Quote, escape and shorten a user's text for an error message."""
    if len(text) > SHOWN_CHARACTERS:
        text = text[:SHOWN_CHARACTERS] + "..."
    return repr(text)


def nearest(word: str, known: Iterable[str]) -> str:
    """Return `; did you mean 'x'?` if a known word is similar, ignoring case, or else ''."""
    folded: dict[str, str] = {}
    for each in known:
        folded.setdefault(each.casefold(), each)
    word = unicodedata.normalize("NFKC", word[:SHOWN_CHARACTERS]).casefold()
    close = difflib.get_close_matches(word, folded, n=1, cutoff=0.6)
    return f"; did you mean {folded[close[0]]!r}?" if close else ""
