"""Read the HTML of Plane's editor as text, with its lines, links and images.

It does not use `html.parser`, which takes quadratic time on unclosed tags in some Python releases.
"""

import re
from html import unescape
from itertools import islice
from typing import Final

from crewlet.sources.layout import linked

MAX_TAGS: Final = 50_000
TOO_MANY_TAGS: Final = "[the links, images and layout of the rest are left out: too long]"

_TAG: Final = re.compile(r"""<(/?[a-zA-Z!][\w-]*+)((?:[^<>"]++|"[^<"]*+")*+)>""")
_ATTRIBUTE: Final = re.compile(r"""\s([\w-]++)=(?:"([^"]*)"|'([^']*)'|([^\s"']+))""")
_LONG_NUMBER: Final = re.compile(r"&#\d{10,}")
_INLINE: Final = frozenset(
    {"b", "strong", "i", "em", "u", "ins", "span", "code", "kbd", "mark", "small", "sub", "sup"}
    | {"label", "input", "font", "abbr", "mention-component"}
)
"""Any other tag ends a line, so that an unknown one glues no words together."""


def text(html: str, *, mentions: bool = True) -> str:
    """Return what a person sees. A mention is `@ID`, because the HTML has no name."""
    page = _Page(mentions)
    at = 0
    for tag in islice(_TAG.finditer(html), MAX_TAGS):
        page.write(unescaped(html[at : tag.start()]))
        page.tag(tag[1].lower(), _attributes(tag[2]))
        at = tag.end()
    rest, unread = _TAG.subn(" ", html[at:])
    if unread:  # they may mark a quotation, so the rest must not pass for the sender's words
        return f"{page.text()}\n{TOO_MANY_TAGS}\n> {' '.join(unescaped(rest).split())}"
    page.write(unescaped(rest))
    return page.text()


def unescaped(html: str) -> str:
    """Replace character references. `unescape` alone raises on a very long number."""
    return unescape(_LONG_NUMBER.sub("&#65533", html))


def _attributes(source: str) -> dict[str, str]:
    """Return a tag's attributes, with white space and `{` percent-encoded in the values.

    Otherwise a value that is printed could start a line or end a quotation.
    """
    return {
        name.lower(): "%20".join(unescaped("".join(value)).split()).replace("{", "%7B")
        for name, *value in _ATTRIBUTE.findall(source)
    }


class _Page:
    """Collects the text of a document. Call `write` for text and `tag` for tags, in order."""

    def __init__(self, mentions: bool) -> None:
        self._mentions = mentions
        self._pieces: list[str] = []
        self._gap = ""  # written only if more text follows
        self._bullet = ""
        self._numbers: list[int] = []  # the next number in each open list; 0 for bullets
        self._link = (0, "")  # the first piece and the URL of the open link
        self._code_start = 0  # the first piece of the open code block; 0 outside one
        self._quote_depth = 0
        self._in_row = False

    def text(self) -> str:
        return "".join(self._pieces).strip()

    def write(self, words: str) -> None:
        if words.strip() or not self._gap:
            self._pieces += (self._gap + self._bullet, words)
            self._gap = self._bullet = ""

    def tag(self, name: str, attributes: dict[str, str]) -> None:
        match name:
            case "a":
                # `write` adds the gap as a piece of its own, so the label starts one piece later.
                self._link = (len(self._pieces) + 1, attributes.get("href", ""))
            case "/a":
                self._end_link()
            case "s" | "/s" | "del" | "/del":
                self.write("~~")
            case "mention-component" if self._mentions:
                self.write(f"@{attributes.get('entity_identifier', 'unknown')}")
            case "blockquote" | "/blockquote":
                self._quote(1 if name == "blockquote" else -1)
            case "pre" | "/pre":
                self._fence()
            case "ul" | "ol" | "/ul" | "/ol" | "li" | "/li":
                self._list(name, attributes)
            case "tr" | "/tr":
                self._in_row = name == "tr"
                self._gap = "\n"
                self.write("|" if self._in_row else "")
            case "/td" | "/th":
                self._gap = " "
                self.write("|")
            case _ if source := attributes.get("src"):
                self._line(f"[{'image' if name in ('img', 'image-component') else name}] {source}")
            case _ if name.removeprefix("/") in _INLINE:
                pass
            case _ if name.endswith("-component") and not name.startswith("/"):
                self._line(f"[{name} is left out]")
            case _:
                self._gap = " " if self._in_row and self._gap != "\n" else "\n"

    def _line(self, line: str) -> None:
        self._pieces += ("\n", line)
        self._gap = "\n"

    def _fence(self) -> None:
        """Open or close a code block, with more backticks than its text has in a row."""
        if not self._code_start:
            self._line("```")
            self._code_start = len(self._pieces)
            return
        runs = re.findall("`{3,}", "".join(self._pieces[self._code_start :]))
        fence = max(runs, default="``") + "`"
        self._pieces[self._code_start - 1] = fence
        self._line(fence)
        self._code_start = 0

    def _end_link(self) -> None:
        start, url = self._link
        self._link = (0, "")
        label = "".join(self._pieces[start:]) if url else ""
        if url and not label:
            self.write(url)
        elif url and linked(label, url) != label:
            self.write(f" ({url})")

    def _quote(self, step: int) -> None:
        """Mark only the outermost quotation, because a second mark would end it."""
        before = self._quote_depth
        self._quote_depth = max(0, before + step)
        self._gap = "\n"
        if bool(before) != bool(self._quote_depth):
            self._line(">>>")

    def _list(self, name: str, attributes: dict[str, str]) -> None:
        self._gap = "\n"
        self._bullet = ""
        if name in ("ul", "ol"):
            start = attributes.get("start", "")[:9]
            self._numbers.append(int(start) if start.isdecimal() else int(name == "ol"))
        elif name in ("/ul", "/ol"):
            del self._numbers[-1:]
        elif name == "li":
            indent = "  " if len(self._numbers) > 1 else ""
            checkbox = {"true": "[x] ", "false": "[ ] "}.get(attributes.get("data-checked", ""), "")
            self._bullet = f"{indent}{self._next_mark()} {checkbox}"

    def _next_mark(self) -> str:
        if not self._numbers or not self._numbers[-1]:
            return "-"
        self._numbers[-1] += 1
        return f"{self._numbers[-1] - 1}."
