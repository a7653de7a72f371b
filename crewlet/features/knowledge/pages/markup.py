"""Finds the links and `@mentions` in the Markdown of a page."""

import re
from collections.abc import Collection, Iterator
from typing import Final
from urllib.parse import unquote

from crewlet import topics
from crewlet.features.knowledge.pages import names
from crewlet.features.knowledge.pages.records import Link
from crewlet.sources import mentions

MAX_LINKS: Final = 1000

_LINK: Final = re.compile(r"\[\[([^\[\]\n|]{1,300}+)(?:\|[^\[\]\n]{0,300}+)?\]\]")
"""A wiki link, `[[Title]]` or `[[Title|label]]`."""

_FILE_LINK: Final = re.compile(
    r"(?<![!\\])\[[^\[\]\n]{0,500}+\]"
    r'\(([^\s()#?:]{1,500}+)(?:#[^\s()]{0,300}+)?(?: "[^"]{0,200}+")?\)'
)
"""A Markdown link to a path, `[label](folder/Title.md)`. Images and URLs do not match."""

_SECTION: Final = re.compile(r"(?<!\s)#\S.*")
"""The `#Section` at the end of a link. A `#` after a space is part of a title: `Issue #12`."""
_FENCE: Final = re.compile(r"\s*+(`{3,}+(?!.*`)|~{3,}+)(.*)")
_CODE_SPAN: Final = re.compile(r"``[^`]++``|`[^`]++`")
_HANDLE: Final = re.compile(r"(?<![\w@/])@([a-z0-9][a-z0-9_-]*+)(?![\w@/]|\.\w)", re.I | re.ASCII)


def links(body: str, spaces: Collection[str]) -> tuple[Link, ...]:
    """Return the distinct links outside code.

    They are `[[Title]]`, `[[space/Title#Section|label]]` and `[label](folder/Title.md)`."""
    found: dict[tuple[str, str], Link] = {}
    for line, is_code in lines(body) if "[[" in body or "](" in body else ():
        for link in () if is_code else _links_in(_CODE_SPAN.sub(" ", line), spaces):
            if link.canonical:
                found.setdefault((link.space, link.canonical), link)
            if len(found) == MAX_LINKS:
                return tuple(found.values())
    return tuple(found.values())


def _links_in(line: str, spaces: Collection[str]) -> Iterator[Link]:
    for written in _LINK.findall(line):
        # A table cell escapes the bar before the label.
        text = _SECTION.sub("", written.removesuffix("\\")).strip()
        first, slash, rest = text.partition("/")
        space = names.space_key(first) if slash and names.space_key(first) in spaces else ""
        yield Link(text, space, names.canonical(rest if space else text))
    for title in map(_title_of_file, _FILE_LINK.findall(line)):
        yield Link(title, "", names.canonical(title))


def _title_of_file(path: str) -> str:
    """Return the title that an import gives the Markdown file at a relative path, or "".

    An index file gets the name of its folder: `api/index.md` gives `api`, and `index.md` gives "".
    """
    *folders, name = unquote(path).split("/")
    stem, dot, suffix = name.rpartition(".")
    if path.startswith("/") or f"{dot}{suffix}".lower() not in names.SUFFIXES:
        return ""
    if stem.lower() in names.INDEX_STEMS:
        stem = folders[-1] if folders and folders[-1] not in (".", "..") else ""
    return stem if stem.isprintable() else ""


def lines(body: str) -> Iterator[tuple[str, bool]]:
    """Yield each line, and whether it belongs to a fenced block of code."""
    fence = ""
    for line in body.split("\n"):
        fence_line = _FENCE.match(line)
        yield line, bool(fence or fence_line)
        if fence_line is not None and not fence:
            fence = fence_line[1]
        elif (
            fence_line is not None and fence_line[1].startswith(fence) and not fence_line[2].strip()
        ):
            fence = ""


def new_mentions(before: str, after: str) -> tuple[str, ...]:
    """Return the handles that `after` mentions and `before` does not."""
    return mentions.added(before, after, _handles)


def _handles(visible: str) -> Iterator[str]:
    return (name.lower() for name in _HANDLE.findall(visible) if topics.is_handle(name.lower()))
