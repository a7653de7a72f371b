"""Searches a checkout with `git grep`, and says what it could not search."""

import asyncio
import os
import re
from collections.abc import Sequence
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import Final

from crewlet.features.coding.tools import files
from crewlet.features.coding.tools.files import MAX_CHARS, Refusal, WideText
from crewlet.features.coding.tools.shell import Shell, output_of
from crewlet.turns.contract.branch import listed

SEARCH_TIMEOUT_S: Final = 30.0
MATCH_CHARS: Final = 300
MAX_GLOBS: Final = 100

MORE_NOTICE: Final = "[there is more; narrow the search]"

_GAP: Final = "--"
"""The line that git prints between two groups of matches."""

_GIT_FAILED: Final = 2

_GREP: Final = "git -c core.quotePath=false grep --no-color"
_UNLESS_FAILED: Final = f"[ $? -le 1 ] || exit {_GIT_FAILED}"
"""Turns any failure of git into exit code 2, and "no match" into 0.

Git itself exits with 1 if nothing matches, but so does a sandbox that cannot start.
"""

_NOT_IGNORED: Final = f'{_GREP} --no-index --exclude-standard "$@"; {_UNLESS_FAILED}; {_GREP} "$@"'
"""Two searches that together cover all files that git does not ignore.

The first also finds new files and those of submodules. The second finds the tracked files that
`.gitignore` matches.
"""
_ALL: Final = f'{_GREP} --no-index "$@"'

_EVERY_FILE: Final = ("-L", "-E", "-e", "a^")
"""Options that list every file: those without a match for a pattern that never matches."""

_WIDE: Final = r"^(\xff\xfe|\xfe\xff)"
"""The byte order mark of a UTF-16 file."""

_NOT_UTF_8: Final = r"[\xc0-\xff](?![\x80-\xbf])|(?<![\x80-\xff])[\x80-\xbf]"
"""Bytes that cannot occur in UTF-8."""


class FileSearch:
    """One search of the files that `path` names, with `context` lines around each match.

    Methods raise Refusal."""

    def __init__(self, shell: Shell, root: Path, path: str, context: int = 0) -> None:
        self._shell = shell
        self._root = root
        self._path = path
        self._numbered = ("-n", f"-C{context}") if context else ("-n",)
        self._pathspecs = [spec for glob in expanded(path) for spec in _pathspecs(root, glob)]

    async def find(self, pattern: str) -> str:
        """Return the lines that match, or without a pattern the names of the files.

        Files that git ignores are searched only if `path` names no others.
        """
        for script in (_NOT_IGNORED, _ALL):
            if pattern and (hits := await self._matches(script, pattern)):
                return _page(hits)
            if names := await self._grep(script, *_EVERY_FILE):
                return await self._without_match(script, pattern) if pattern else _page(names)
        raise Refusal(
            f"No file matches {self._path}, so nothing was searched. "
            "Leave out `path` to search all files."
        )

    async def _matches(self, script: str, pattern: str) -> list[str]:
        """Return the matching lines.

        The pattern is read as Perl's if git can, and else as POSIX.
        """
        crlf = "(*ANYCRLF)" if "$" in pattern else ""
        try:
            return await self._grep(script, *self._numbered, "-P", "-e", crlf + pattern)
        except Refusal as refusal:
            if "USE_LIBPCRE" not in str(refusal):  # git may be built without it
                raise
        return await self._grep(script, *self._numbered, "-E", "-e", pattern)

    async def _without_match(self, script: str, pattern: str) -> str:
        """Try looser readings of a pattern without a match, or say what was not searched."""
        # Models often mean a pattern such as `add(a, b)` as plain text.
        as_text = (*self._numbered, "-F", "-e", pattern)
        if re.escape(pattern) != pattern and (hits := await self._grep(script, *as_text)):
            return _page(hits)
        if hits := await self._grep(script, "-i", *as_text):
            return f"It was found only in other upper or lower case:\n{_page(hits)}"
        notes = ["Nothing was found."]
        if script == _NOT_IGNORED:
            notes.append("Files that git ignores are searched only if `path` names no others.")
        if r"\n" in pattern:
            notes.append("A pattern cannot span lines.")
        with suppress(Refusal):
            # Name the files whose encoding could have hidden a match.
            odd = _WIDE if pattern.isascii() else _NOT_UTF_8
            names = await self._grep(f"export LC_ALL=C; {script}", "-l", "-P", "-e", odd)
            if names := await asyncio.to_thread(list, filter(self._has_other_encoding, names)):
                notes[0] = f"No UTF-8 file has it. Read these others to know: {listed(names)}."
        return " ".join(notes)

    def _has_other_encoding(self, name: str) -> bool:
        try:
            return not files.source_of(self._root, name).is_utf_8
        except (Refusal, OSError) as error:
            return isinstance(error, WideText)

    async def _grep(self, script: str, *options: str) -> list[str]:
        """Run one of the scripts above with these options, and return its lines without repeats."""
        script = f"{script}; {_UNLESS_FAILED}"
        result = await self._shell.run(
            script, *options, "--", *self._pathspecs, timeout_s=SEARCH_TIMEOUT_S, by="node"
        )
        if result.code is None:
            raise Refusal(f"The search did not end within {SEARCH_TIMEOUT_S:.0f} s; narrow `path`.")
        if result.code == _GIT_FAILED:
            raise Refusal(f"{output_of(result)}\nIn `pattern`, write \\( for a plain ( and so on.")
        if result.code != 0:
            raise Refusal(f"The search could not run: {output_of(result)}")
        lines = result.stdout.decode(errors="replace").split("\n")[:-1]
        found = _without_repeats([line.removesuffix("\r") for line in lines])
        if result.tail:
            return [*(found or [result.stdout.decode(errors="replace")]), MORE_NOTICE]
        return found


def _without_repeats(lines: Sequence[str]) -> list[str]:
    """Remove the lines that both searches have found, and keep git's `--` between the rest."""
    found: list[str] = []
    seen = {_GAP}
    for before, line in pairwise(["", *lines]):
        if line not in seen:
            seen.add(line)
            found += [_GAP, line] if before == _GAP else [line]
    return found


def expanded(glob: str) -> list[str]:
    """Return the glob and its expansions of `{a,b}`, which git does not know. Raises Refusal."""
    globs = [glob]
    for one in globs:  # the list grows while the loop runs
        if group := re.search(r"\{([^{}]*)\}", one):
            choices = (choice.strip() for choice in group[1].split(","))
            globs += (one[: group.start()] + choice + one[group.end() :] for choice in choices)
        if len(globs) > MAX_GLOBS:
            raise Refusal(f"`path` stands for more than {MAX_GLOBS} patterns; name a folder.")
    return globs


def _pathspecs(root: Path, glob: str) -> list[str]:
    """Return git's pathspecs for a path or glob.

    Tools differ in what a glob such as `*.py` means, so these match the files of each usual
    meaning.
    """
    path = files.inside(root, glob)
    name = str(path.relative_to(root))
    if os.path.lexists(path):
        return [f":(literal){name}"]
    anywhere = "" if "/" in name else "**/"
    # Brackets may also be part of a name, as in pages/[id]/*.tsx.
    forms = dict.fromkeys([name, name.replace("[", r"\[")])
    return [
        spec
        for form in forms
        for spec in (f"./{form}", f":(glob){anywhere}{form}", f":(glob){anywhere}{form}/**")
    ]


def _page(lines: Sequence[str]) -> str:
    """Join the lines for the model: without secrets, and cut to the size of one result."""
    hidden, note = files.masked("\n".join(lines))
    text = "\n".join(line[:MATCH_CHARS] for line in hidden.split("\n"))
    if len(text) > MAX_CHARS:
        text = text[: text.rindex("\n", 0, MAX_CHARS) + 1] + MORE_NOTICE
    return text + note
