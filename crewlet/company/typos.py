"""Names the cause and the fix of common typing mistakes in YAML.

A parser reports where it gave up, which is often a line after the mistake. No message here repeats
a value, because the value may be a secret.
"""

import re
import unicodedata
from collections.abc import Iterator
from typing import Final

from crewlet.company.problems import Location

DASH: Final = "; put a space after the '-' of a list entry"
COLON: Final = "; put a space after the ':' of a key"
CUT: Final = (
    "the value ends at ' #', which starts a comment; quote the whole value, or put a space after "
    "the '#' if it is a comment"
)
_CURLY: Final = "typographic quotes are text to YAML; write straight quotes (\" or ') or none"

_ODD: Final = "\u00a0\u1680\u2000-\u200b\u202f\u205f\u2060\u3000\ufeff"
"""Characters that look like a space, or like nothing, and that YAML takes for text."""

_OPENING: Final = "\u201c\u201d\u201e\u2018\u2019\u201a\u00ab\u00bb"
_QUOTED: Final = re.compile(
    "[\u201c\u201d\u201e][^\u201c\u201d]*[\u201c\u201d]?"
    "|[\u2018\u201a].*[\u2018\u2019]|\u00ab[^\u00bb]*\u00bb"
)
"""A text in typographic quotes."""

_BULLET: Final = "[\u2022\u2013\u2014\u2212*] "
_PLAIN_DASH: Final = "a list entry starts with a plain '-' and a space"
_KEY: Final = r"[A-Za-z_][\w-]{0,62}"
_LEAD: Final = re.compile(r" *(?:- +)*")
"""The indentation of a line and its list dashes."""

_ENTRY: Final = re.compile(rf"{_KEY}: +")
_TIGHT_KEY: Final = re.compile(r"[a-z_]{1,62}:[^\s/]")
"""A key without a space after its colon, as in `name:Ann`. A URL does not match."""

_BLOCK_HEADER: Final = re.compile(r"[:-] +[>|][0-9+-]{0,2} *(?: #.*)?$")
"""The end of a line that begins a block of text, such as `goal: |`."""

_ODD_SPACE: Final = re.compile(rf" *(?:- +)*(?:-|{_KEY}(?:: *)?)?([{_ODD}])")
_HIDDEN_COMMENT: Final = re.compile(rf"[{_ODD}]#")
_BRACKETED: Final = re.compile(r"[]}]|\[[^][,:\n]{1,80}]|\{+[^{},:\n]{1,80}}")
"""Brackets that were probably meant as text, such as `[draft]` or `{topic}`."""

_THOUSANDS: Final = re.compile(r"[1-9][0-9]{0,2}\.[0-9]{3}")
_LINE_BREAK: Final = re.compile("\r\n|[\r\n\x85\u2028\u2029]")

_START_OF_LINE: Final = (
    (r"```|~~~", "this line is a Markdown code fence; remove it"),
    (rf"-{_KEY}:|-[{{\"']", "a space is missing" + DASH),
    (_TIGHT_KEY.pattern, "a space is missing" + COLON),
    (_BULLET, _PLAIN_DASH),
    (rf"{_KEY} *(?:=|\uff1a)", "write a key and its value as `key: value`, with a plain ':'"),
)
"""Mistakes that are recognised after a line's indentation and list dashes."""


def explain(text: str, problem: str, at: Location, context: Location) -> tuple[Location, str]:
    """Return the position and message for a parser's error.

    `at` is where the parser gave up, and `context` is where the unfinished construct began.
    """
    if "'\\t'" in problem:
        return at, "YAML allows only spaces here, not a tab"
    lines = {number: line for number, line in _structure(text) if number <= at.line}
    location, cause = _cause(lines, problem, at, context)
    return location, f"invalid YAML: {cause}"


def _cause(
    lines: dict[int, str], problem: str, at: Location, context: Location
) -> tuple[Location, str]:
    """Return the position and description of the likeliest mistake.

    `lines` has the file's lines by number, up to the one where the parser gave up. `problem` is
    PyYAML's message, whose wording tells the cases apart.
    """
    line = lines.get(at.line, "")
    before = max((number for number in lines if number < at.line), default=0)
    lacks_colon = "could not find expected ':'" in problem
    suspects = (before, at.line) if "mapping values" in problem else (at.line,)
    for number in (context.line,) if lacks_colon else suspects:
        if mistake := _bad_start(number, lines.get(number, "")):
            return mistake
    if lacks_colon:
        return context, (
            "this line has no `key: `; add the ':', or indent the line further if it continues "
            "the text above"
        )
    if "end of stream" in problem or "<stream end>" in problem or "document separator" in problem:
        return context, "the quote or bracket that opens here is not closed"
    if "expected ',' or" in problem:
        return _in_brackets(line, at, context)
    if "escape" in problem:
        return at, "a backslash starts an escape inside double quotes; use single quotes"
    # The parser gave up at the first character of a line, inside a block that began earlier.
    if 0 < context.line < at.line and at.column == _indent(line) + 1 and "<block end>" in problem:
        return at, _misaligned(lines, at)
    if "mapping values are not allowed" in problem and before and ":" not in line[: at.column - 1]:
        return _runs_on(lines[before], before, line, at.line)
    return _open_quote(lines, at) or _bad_value(line, problem, at)


def _bad_start(number: int, line: str) -> tuple[Location, str] | None:
    """Return the mistake with which a line starts (see `_START_OF_LINE`), or None."""
    start = _content_start(line)
    for pattern, message in _START_OF_LINE:
        if re.match(pattern, line[start:]):
            return Location(number, start + 1), message
    return None


def _in_brackets(line: str, at: Location, context: Location) -> tuple[Location, str]:
    """Explain an error inside `{ }` or `[ ]`, whose opening bracket is at `context`."""
    if line[: at.column].endswith("${"):
        return Location(at.line, at.column - 1), (
            'a value with a variable needs quotes inside { } or [ ]: write "${NAME}"'
        )
    if at.line > context.line:
        return context, f"the bracket is not closed, or a comma is missing before line {at.line}"
    return at, (
        "a comma or a closing bracket is needed here; inside { } or [ ], quote a value that "
        "contains one of , : ? [ ] { }"
    )


def _misaligned(lines: dict[int, str], at: Location) -> str:
    """Describe a line whose indentation fits no block, and name the nearest column that does."""
    indent = at.column - 1
    if lines[at.line].lstrip().startswith("- "):
        kind = "list entries"
        levels = {_indent(each) for each in lines.values() if _is_item(each)}
    else:
        kind = "keys"
        levels = {_content_start(each) for each in lines.values()}
    near = sorted(levels - {indent}, key=lambda level: (abs(level - indent), -level))[:1]
    hint = f"; the nearest {kind} above start in column {near[0] + 1}" if near else ""
    return f"the indentation of this line fits no block above it{hint}"


def _runs_on(above: str, before: int, line: str, number: int) -> tuple[Location, str]:
    """Explain a key that the parser read as the continuation of the text above it.

    `above` is that text's line and `before` its number. `line` and `number` are the key's.
    """
    start = _content_start(above)
    if re.fullmatch(_KEY, above[start:].rstrip()):
        return Location(before, len(above.rstrip()) + 1), "a ':' is missing after this key"
    if ":" not in above and _indent(line) <= start:
        return Location(before, start + 1), (
            "this line has no `key: `; add the ':', or start the line with '#' if it is a comment"
        )
    return Location(number, _indent(line) + 1), (
        f"the indentation makes this line a part of the value above it; start a key in column "
        f"{start + 1}, or quote a value that contains ': '"
    )


def _open_quote(lines: dict[int, str], at: Location) -> tuple[Location, str] | None:
    """Find an earlier quote that runs on until a quote on the parser's line."""
    for number in sorted((each for each in lines if each < at.line), reverse=True):
        start = _value_start(lines[number])
        value = lines[number][start:]
        if value.startswith(("'", '"')):
            closed = value[0] in value[1:] or value[0] not in lines.get(at.line, "")[: at.column]
            message = "the quote that opens here is not closed"
            return None if closed else (Location(number, start + 1), message)
    return None


def _bad_value(line: str, problem: str, at: Location) -> tuple[Location, str]:
    """Explain a value that needs quotes or has the wrong ones. Otherwise keep PyYAML's message."""
    start = _value_start(line)
    first = line[start : start + 1]
    location = Location(at.line, start + 1)
    if "alphabetic or numeric" in problem and "*" in line[: at.column]:
        return Location(at.line, line.rindex("*", 0, at.column) + 1), (
            "a value that starts with '*' needs quotes, as in `cron: \"*/5 * * * *\"`"
        )
    if first == "'" and line.count("'") > 2:
        return at, "an apostrophe ends a text in single quotes; use double quotes around it"
    if first in ("'", '"'):
        return at, "the text goes on after its closing quote; put other quotes around all of it"
    if first and first in _OPENING:
        return location, _CURLY
    if advice := bracket(line, start):
        return location, advice
    if first and first in "@`%&>|-?,[" and "mapping values" not in problem:
        return location, f"a value that starts with {first!r} needs quotes"
    if "mapping values are not allowed" in problem:
        return at, f"{problem}; quote a value that contains ': ' or ends with ':'"
    return at, problem


def bracket(text: str, start: int) -> str:
    """Return advice if the brackets at `start` look like a text, such as `{topic}`; or ''."""
    if _BRACKETED.match(text, start) is None:
        return ""
    return f"a value that starts with {text[start]!r} needs quotes"


def odd_spaces(text: str) -> list[tuple[Location, str]]:
    """Find unusual spaces in the indentation, and around the ':' of a key."""
    if text.isascii():
        return []
    mistakes = []
    for number, line in _structure(text):
        match = _ODD_SPACE.match(line)
        # After a bare word the space may be inside a list entry's text, as in "- Dr. Who".
        if match and not (match[0][-2:-1].isalnum() and line[match.end() :][:1] != ":"):
            mistakes.append((Location(number, match.start(1) + 1), _odd_space(match[1])))
    return mistakes


def _odd_space(character: str) -> str:
    name = unicodedata.name(character).lower()
    fix = "replace it with a plain space" if character.isspace() else "remove it"
    return f"YAML takes the {name} (U+{ord(character):04X}) here for text; {fix}"


def bad_dash(text: str) -> str:
    """Return a hint if an unquoted text is meant as a list entry, or ''."""
    if re.match(_BULLET, text):
        return f"; {_PLAIN_DASH}"
    return DASH if re.match(r"-[^\s-]", text) else ""


def missing_space(text: str) -> str:
    """Return a hint if an unquoted text is meant as `key: value`, or ''."""
    return COLON if _TIGHT_KEY.match(text) else ""


def text_doubt(text: str) -> str:
    """Return a warning about an unquoted text that an editor or a chat has changed, or ''."""
    if _QUOTED.fullmatch(text):
        return _CURLY
    if hidden := _HIDDEN_COMMENT.search(text):
        return f"the '#' starts no comment: {_odd_space(hidden[0][0])}"
    return ""


def name_doubt(text: str) -> str:
    """Return a warning if a name differs invisibly from the same name typed by hand, or ''."""
    if odd := re.search(f"(?!\u3000)[{_ODD}]", text):  # U+3000 is the usual space in Japanese
        return _odd_space(odd[0])
    if not unicodedata.is_normalized("NFC", text):
        return (
            "the text has decomposed letters (Unicode NFD), so it does not equal the same text "
            "when typed; type it again, unless it names a company that already has data"
        )
    return ""


def thousands_doubt(number: str) -> str:
    """Return a warning if the dot of a number may separate thousands, as in `1.500`; or ''."""
    if _THOUSANDS.fullmatch(number) is None:
        return ""
    return (
        f"{number} is read as {float(number):g}; write {number.replace('.', '')} if the dot "
        f"separates thousands, or else {number}0"
    )


def secret_doubt(secret: str) -> str:
    """Return a warning if a file or a shell seems to have added characters to a secret, or ''."""
    if secret.startswith("-----BEGIN "):  # a key's file ends with a line break
        return ""
    if secret != secret.strip() or re.search(rf"^[{_ODD}]|[{_ODD}]$", secret):
        what = "ends with a line break" if secret[-1] in "\r\n" else "has white space at one end"
    elif len(secret) > 1 and {secret[0], secret[-1]} <= set(f"\"'{_OPENING}"):
        what = "is enclosed in quotes"
    else:
        return ""
    return f"the secret {what}, and is used that way; correct the variable unless that is meant"


def _structure(text: str) -> Iterator[tuple[int, str]]:
    """Yield the numbered lines, except blank ones, comments and the contents of `>` and `|`."""
    block: int | None = None  # inside a `>` or `|` text: the indentation of its key or dash
    for number, line in enumerate(_LINE_BREAK.split(text), 1):
        if not line.strip(" ") or (block is not None and _indent(line) > block):
            continue
        block = None
        if line.lstrip(" ").startswith("#"):
            continue
        if _BLOCK_HEADER.search(line):
            block = (
                _content_start(line) if _value_start(line) > _content_start(line) else _indent(line)
            )
        yield number, line


def _indent(line: str) -> int:
    return len(line) - len(line.lstrip(" "))


def _is_item(line: str) -> bool:
    return _content_start(line) > _indent(line)


def _content_start(line: str) -> int:
    """Return the index after the indentation and the list dashes."""
    lead = _LEAD.match(line)
    return lead.end() if lead else 0


def _value_start(line: str) -> int:
    """Return the index after the line's `key: `, or after its list dashes if it has no key."""
    entry = _ENTRY.match(line, _content_start(line))
    return entry.end() if entry else _content_start(line)
