"""Splits a shell line into words as `sh` does, but without substitutions and file patterns.

`shlex` does not tell which characters were quoted, on which `#`, `~` and `>` depend.
"""

import os.path
import re
from collections.abc import Iterator
from itertools import groupby
from typing import Final

_PART: Final = re.compile(
    r"""
      (?P<blank> [ \t\r]+ )
    | (?P<newline> \n )
    | (?P<continued> \\\n )
    | \\ (?P<escaped> . )
    | ' (?P<single> [^']* ) '
    | " (?P<double> [^"\\]* (?: \\. [^"\\]* )* ) "
    | (?P<plain>
        \d (?= [<>] )  # `2>` is a redirection
        # Users' scripts have `score>=3` and `?a=1&b=2`, so one operator inside a word is text.
        | (?: [^ \t\r\n\\'"|&;<>]+ (?: [|&;<>] (?= [^ \t\r\n\\|&;<>] ) )? )+
      )
    """,
    re.VERBOSE | re.DOTALL,
)
"""One piece of a line: a gap, or a quoted or plain piece of a word. An operator does not match."""
_COMMENT: Final = re.compile(r"#.*")
_ESCAPE_IN_QUOTES: Final = re.compile(r'\\(?:\n|([$`"\\]))')


def split_words(line: str) -> list[str]:
    """Return the words of one command. Raises ValueError, with the remedy, for any other line."""
    words: list[str] = []
    has_ended = False
    for is_gap, group in groupby(_parts(line.rstrip("\r\n")), _is_gap):
        parts = list(group)
        if is_gap:
            has_ended = bool(words) and any(part["newline"] for part in parts)
        elif has_ended:
            raise ValueError("several lines at once: enter one command at a time")
        else:
            words.append(_word(parts))
    return words


def _parts(line: str) -> Iterator[re.Match[str]]:
    """Yield the gaps and the pieces of words, without comments and escaped line breaks."""
    at = 0
    is_in_word = False
    while at < len(line):
        if not is_in_word and (comment := _COMMENT.match(line, at)):
            at = comment.end()
            continue
        part = _PART.match(line, at)
        if part is None:
            raise ValueError(_refusal(line[at]))
        at = part.end()
        if not part["continued"]:
            is_in_word = not _is_gap(part)
            yield part


def _is_gap(part: re.Match[str]) -> bool:
    return part.lastgroup in ("blank", "newline")


def _word(parts: list[re.Match[str]]) -> str:
    """Join the pieces of one word without their quotes, and expand a leading `~`."""
    word = "".join(map(_unquoted, parts))
    if _begins_unquoted(parts):
        return os.path.expanduser(word)  # noqa: PTH111 - a Path would also tidy the slashes
    return word


def _begins_unquoted(parts: list[re.Match[str]]) -> bool:
    """A `~` names a home folder only if nothing is quoted up to the first slash."""
    for part in parts:
        if not part["plain"]:
            return False
        if "/" in part["plain"]:
            break
    return True


def _unquoted(part: re.Match[str]) -> str:
    if part["double"] is not None:
        return _ESCAPE_IN_QUOTES.sub(r"\1", part["double"])
    return part["plain"] or part["escaped"] or part["single"]


def _refusal(character: str) -> str:
    """Return the message for a character at which `_PART` does not match."""
    if character == "\\":
        return "incomplete line: trailing backslash"
    if character in "'\"":
        return "incomplete line: unclosed quote"
    return (
        f"unquoted `{character}`: this shell runs one command a line, without pipes or "
        "redirections; quote it if it is text, or run `crewlet ...` in your system's shell"
    )
