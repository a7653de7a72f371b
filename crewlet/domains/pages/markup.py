"""Finds the `[[links]]` and `@mentions` in the Markdown of a page."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from typing import Final

from crewlet import topics
from crewlet.domains.pages import names
from crewlet.domains.pages.records import Link
from crewlet.sources import mentions

MAX_LINKS: Final = 1000

_LINK: Final = re.compile(r"\[\[([^\[\]\n|]{1,300}+)(?:\|[^\[\]\n]{0,300}+)?\]\]")
_SECTION: Final = re.compile(r"#\S.*")
_FENCE: Final = re.compile(r"\s*+(`{3,}+(?!.*`)|~{3,}+)(.*)")
_CODE_SPAN: Final = re.compile(r"``[^`]++``|`[^`]++`")
_HANDLE: Final = re.compile(r"(?<![\w@/])@([a-z0-9][a-z0-9_-]*+)(?![\w@/]|\.\w)", re.I | re.ASCII)


def links(body: str, spaces: Collection[str]) -> tuple[Link, ...]:
    """Return the distinct links outside code: `[[Title]]`, `[[space/Title#Section|label]]`."""
    found: dict[tuple[str, str], Link] = {}
    for line in _outside_fences(body) if "[[" in body else ():
        for written in _LINK.findall(_CODE_SPAN.sub(" ", line)):
            # A table cell escapes the bar before the label.
            text = _SECTION.sub("", written.removesuffix("\\")).strip()
            first, slash, rest = text.partition("/")
            space = names.space_key(first) if slash and names.space_key(first) in spaces else ""
            if title := names.canonical(rest if space else text):
                found.setdefault((space, title), Link(text, space, title))
            if len(found) == MAX_LINKS:
                return tuple(found.values())
    return tuple(found.values())


def _outside_fences(body: str) -> Iterator[str]:
    fence = ""
    for line in body.split("\n"):
        mark = _FENCE.match(line)
        if not fence and mark is None:
            yield line
        elif mark is not None and not fence:
            fence = mark[1]
        elif mark is not None and mark[1].startswith(fence) and not mark[2].strip():
            fence = ""


def new_mentions(before: str, after: str) -> tuple[str, ...]:
    """Return the handles that `after` mentions and `before` does not."""
    return mentions.added(before, after, _handles)


def _handles(visible: str) -> Iterator[str]:
    return (name.lower() for name in _HANDLE.findall(visible) if topics.is_handle(name.lower()))
