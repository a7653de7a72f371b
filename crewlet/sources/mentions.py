"""Find the mentions in Markdown text: `@login`, `@login[bot]` and `@org/team`.

Code spans and blocks, quoted lines, HTML comments, `<pre>`, `<code>`, links, URLs and e-mail
addresses contain no mentions. Every step takes linear time, because a body can be 6 MiB and parsing
runs on the event loop.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from crewlet.sources.quoting import ATTACHED_PART

MAX_MENTIONS: Final = 50
"""Maximum number of mentions per text. GitHub notifies at most 50 users per comment."""

QUESTION_MARKS: Final = "?\uff1f\u061f"

MAX_SCANNED: Final = 256 * 1024
"""Maximum number of characters scanned: four times GitHub's limit for a comment."""

_MENTION: Final = re.compile(
    r"""
    (?<![A-Za-z0-9_@])                     # someone@example.com
    @(?P<login>[A-Za-z0-9](?:[A-Za-z0-9_]|-(?=[A-Za-z0-9]))*+)
    (?:(?P<bot>\[bot\])|/(?P<team>[A-Za-z0-9](?:[A-Za-z0-9_-]|\.(?=[A-Za-z0-9]))*+))?+
    (?!@|\.[A-Za-z0-9])                    # @user@host, @example.com
    """,
    re.VERBOSE | re.ASCII,
)
_MAX_LOGIN: Final = 39
_MAX_TEAM: Final = 255

_FENCE: Final = re.compile(r" {0,3}(?P<mark>`{3,}|~{3,})(?P<rest>.*)")
_QUOTE: Final = re.compile(r" {0,3}>")
_INDENTED: Final = re.compile(r" {4}| {0,3}\t")
_LIST_ITEM: Final = re.compile(r"\s*(?:[-*+]|\d{1,9}[.)])(?:\s|$)")
_BACKTICKS: Final = re.compile(r"`+")
_URL: Final = re.compile(r"\bhttps?://\S*", re.IGNORECASE)
_HIDDEN: Final = (
    (re.compile(r"<!--"), re.compile(r"-->")),
    *(
        (re.compile(rf"<{tag}(?=[\s>])", re.I), re.compile(rf"</{tag}\s{{0,9}}>", re.I))
        for tag in ("pre", "code", "a", "style", "script")
    ),
)
"""The opening and the closing of each HTML construct in which a mention does not count."""

_LINK: Final = re.compile(r"\[(?:[^\[\]]|\[bot\])*+\]\([^)\[\n]*+\)")
_EMPHASIS_START: Final = re.compile(r"(?<![\w@])_{1,3}+(?=[^\s_])")
_EMPHASIS_END: Final = re.compile(r"(?<=[^\s_])_{1,3}+(?!\w)")


type Names = Callable[[str], Iterable[str]]
"""A vendor's mention syntax: finds the names in text that has no code or quotes left."""


def mentions(text: str, names: Names | None = None) -> tuple[str, ...]:
    """Return the distinct mentions in order, ignoring case. Teams are `team:ORG/NAME`.

    Uses GitHub's syntax unless `names` is given.
    """
    if "@" not in text:
        return ()
    by_folded: dict[str, str] = {}
    for name in (names or _names)(visible_text(text[:MAX_SCANNED])):
        by_folded.setdefault(name.casefold(), name)
        if len(by_folded) == MAX_MENTIONS:
            break
    return tuple(by_folded.values())


def added(before: str, after: str, names: Names | None = None) -> tuple[str, ...]:
    """Return the mentions that an edit added."""
    mentioned_before = {name.casefold() for name in mentions(before, names)}
    return tuple(name for name in mentions(after, names) if name.casefold() not in mentioned_before)


def _names(visible: str) -> Iterator[str]:
    """Yield the mentions in GitHub's syntax, except names that are too long to exist."""
    for match in _MENTION.finditer(visible):
        login = match["login"]
        team = match["team"]
        if len(login) > _MAX_LOGIN or len(team or "") > _MAX_TEAM:
            continue
        yield f"team:{login}/{team}" if team else login + (match["bot"] or "")


def visible_text(text: str) -> str:
    """Return the text without code, quotes, HTML comments, links and emphasis marks."""
    paragraphs = "\n".join(_prose(text.splitlines())).split("\n\n")
    visible = "\n\n".join(_without_code_spans(paragraph) for paragraph in paragraphs)
    for opening, closing in _HIDDEN:
        visible = without_between(visible, opening, closing)
    visible = _URL.sub(" ", _LINK.sub(" ", visible))
    return "\n\n".join(_without_emphasis(paragraph) for paragraph in visible.split("\n\n"))


def has_question(said: str) -> bool:
    """Whether the text has a question mark outside code and links.

    A question mark at the end of a URL counts, as in "Have you seen https://example.com/a?".
    """
    typed = ATTACHED_PART.sub("", said)  # attached text could close a `<!--` around the question
    return any(map(_shows_question, {typed, said}))


def _shows_question(said: str) -> bool:
    """Quoted lines count here, and a final `?` is split from its URL before URLs are removed."""
    unquoted = re.sub(r"(?m)^ {0,3}>[> ]*", "", said)
    text = visible_text(re.sub(r"\?(?!\w)", " ?", unquoted))
    return any(mark in text for mark in QUESTION_MARKS)


def _without_emphasis(paragraph: str) -> str:
    """Blank the underscores around `_text_`, which would otherwise be read as part of a name."""
    kept: list[str] = []
    at = 0
    while start := _EMPHASIS_START.search(paragraph, at):
        end = _EMPHASIS_END.search(paragraph, start.end())
        if end is None:
            break
        kept += (paragraph[at : start.start()], paragraph[start.end() : end.start()])
        at = end.end()
    return " ".join([*kept, paragraph[at:]])


def _prose(lines: list[str]) -> Iterator[str]:
    """Yield each line, or '' in place of a line of a fence, quote or indented code."""
    fence = ""
    in_list = False
    after_blank = True
    for line in lines:
        mark = _FENCE.fullmatch(line)
        if fence:
            fence = "" if mark and _closes(fence, mark) else fence
            after_blank = True
            yield ""
        elif mark and _opens(mark):
            fence = mark["mark"]
            after_blank = True
            yield ""
        elif _QUOTE.match(line):
            after_blank = False
            yield ""
        elif after_blank and not in_list and _INDENTED.match(line):
            yield ""  # keep after_blank: the block ends at the first unindented line
        else:
            in_list = _LIST_ITEM.match(line) is not None or (
                in_list and (not after_blank or not line.strip() or line[0].isspace())
            )
            after_blank = not line.strip()
            yield line.rstrip()


def _opens(mark: re.Match[str]) -> bool:
    """A line such as ```code``` is a code span, and does not open a fenced block."""
    return not (mark["mark"][0] == "`" and "`" in mark["rest"])


def _closes(fence: str, mark: re.Match[str]) -> bool:
    return mark["mark"].startswith(fence) and not mark["rest"].strip()


def _without_code_spans(paragraph: str) -> str:
    """Blank each span between two backtick runs of equal length."""
    runs = [match.span() for match in _BACKTICKS.finditer(paragraph)]
    closer = _closers(runs)
    kept: list[str] = []
    at = index = 0
    while index < len(runs):
        start = runs[index][0]
        partner = closer[index]
        if partner is None or (start and paragraph[start - 1] == "\\"):
            index += 1
            continue
        kept += (paragraph[at:start], " ")
        at = runs[partner][1]
        index = partner + 1
    return "".join([*kept, paragraph[at:]])


def _closers(runs: list[tuple[int, int]]) -> list[int | None]:
    """Find each run's next run of equal length, in one backward pass."""
    latest: dict[int, int] = {}
    closer: list[int | None] = [None] * len(runs)
    for index in range(len(runs) - 1, -1, -1):
        length = runs[index][1] - runs[index][0]
        closer[index] = latest.get(length)
        latest[length] = index
    return closer


def without_between(text: str, opening: re.Pattern[str], closing: re.Pattern[str]) -> str:
    """Blank the text from each opening to its closing. An unclosed opening removes nothing."""
    kept: list[str] = []
    at = 0
    while start := opening.search(text, at):
        end = closing.search(text, start.end())
        if end is None:
            break
        kept += (text[at : start.start()], " ")
        at = end.end()
    return "".join([*kept, text[at:]])
