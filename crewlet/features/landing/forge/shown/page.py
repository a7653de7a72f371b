"""Takes the text that a browser shows from HTML.

`html.parser` is not used: where it ends a comment or an open tag, and whether it does so in linear
time, depends on the patch release of Python.
"""

import re
from html import unescape
from typing import Final

BLOCK: Final = "<block\0>"
"""Stands for the tags that a forge puts around a block. Markdown cannot contain a NUL."""

LEFT_OUT: Final = "[left out: text that the page folds or may hide]"

_PART: Final = re.compile(
    r"""(?P<text>[^<]+|<(?![a-z/!?]))
    |<!--(?:-?>|.*?--!?>)
    |<(?P<end>/?)(?P<name>[a-z][^\t\n\f />]*+)(?P<attributes>(?:
        [\t\n\f /]++
        |[^>][^\t\n\f />=]*+
         (?:[\t\n\f ]*+=[\t\n\f ]*+(?:"[^"\0]*+"|'[^'\0]*+'|(?!["'])[^\t\n\f >]*+)
           |(?![\t\n\f ]*+=))
        )*+)>
    |<(?:!(?!--)|\?|/(?![a-z]))[^>]*+>
    |(?P<unclosed>.+)""",
    re.ASCII | re.DOTALL | re.IGNORECASE | re.VERBOSE,
)
"""The next part of HTML: text, a comment, a tag, a declaration, or an unclosed rest."""

_ESCAPED_BY_GITHUB: Final = re.compile(
    r"(?ai)<(?=/?(?:title|textarea|style|xmp|iframe|noembed|noframes|script|plaintext)(?:\s|/?>))"
)
"""The `<` of a tag that GitHub shows as text."""

_OPEN: Final = re.compile(r"""(?ai) open(?:=(?:"(?:open|true)?"|open|true))? *""")
"""The attribute that makes a `<details>` element start unfolded."""

_HUGE_ENTITY: Final = re.compile(r"&(?=#[0-9]{100})")
"""A numeric entity with so many digits that `unescape` could fail on it."""

_TYPE: Final = re.compile(r"(?<=\w)<[A-Za-z][A-Za-z0-9]{0,19}>")
MAX_TYPES: Final = 2
"""How many different unknown tags are kept as text, such as the `<int>` of `List<int>`.

A browser does not show them, so more of them could spell a hidden sentence.
"""

_HIDING: Final = frozenset(
    {"details", "video", "audio", "rp", "template", "svg", "math", "noscript"}
)
"""Elements whose content a browser folds or does not show."""

_HIDING_ON_GITEA: Final = _HIDING | {
    *("title", "style", "iframe", "noembed", "noframes", "script", "object", "frameset", "nostyle")
}
_SCOPES: Final = frozenset({"table", "object", "marquee", "select", "textarea", "xmp", "plaintext"})
"""Inside of these, `</details>` ends nothing."""

_STYLES: Final = frozenset({"code", "pre", "del", "s", "strike", "sub", "sup"})
"""Their tags stay, because they change what the text means."""

_GAPS: Final = {
    **dict.fromkeys(("br", "hr", "p", "div", "li", "tr", "dt", "dd", "blockquote"), "\n"),
    **dict.fromkeys(("h1", "h2", "h3", "h4", "h5", "h6", "summary", "details", "table"), "\n"),
    **dict.fromkeys(("td", "th"), " "),
    **dict.fromkeys(("a", "b", "i", "u", "em", "strong", "span", "kbd", "ul", "ol"), ""),
}
"""The white space that replaces each of these tags."""


def text_of(html: str, *, may_be_gitea: bool) -> str:
    """Return the text that a reader of the page sees, with LEFT_OUT for each hidden part."""
    page = _Page(_HIDING_ON_GITEA if may_be_gitea else _HIDING)
    if not may_be_gitea:
        html = _ESCAPED_BY_GITHUB.sub("&lt;", html)
    for part in _PART.finditer(html):
        if part["text"]:
            page.write(unescape(_HUGE_ENTITY.sub("&amp;", part["text"])))
        elif part["name"]:
            page.take_tag(part)
        elif part["unclosed"]:
            page.leave_out()
    return "".join(page.parts)


class _Page:
    """Collects the visible text in `parts`.

    `_open` is the stack of open elements, from the outermost hiding one inwards. To be safe, such
    an element hides everything up to its own end tag, even where a browser would end it earlier.
    """

    def __init__(self, hiding: frozenset[str]) -> None:
        self.parts = [""]
        self._hiding = hiding
        self._open: list[str] = []
        self._types: set[str] = set()
        self._expects_summary = False

    @property
    def _is_shown(self) -> bool:
        """Whether the current text is visible. Of a folded `<details>`, only the summary is."""
        return self._open in ([], ["details", "summary"])

    def write(self, text: str) -> None:
        if self._is_shown:
            self.parts += [text] if text else []
        elif text.strip():
            self._expects_summary = False
            self.leave_out()

    def leave_out(self) -> None:
        if self.parts[-1] != LEFT_OUT:
            self.parts.append(LEFT_OUT)

    def take_tag(self, tag: re.Match[str]) -> None:
        if tag[0] == BLOCK:
            return
        name = tag["name"].lower()
        if self._is_shown:
            self.write(self._spelling(name, tag))
        if tag["end"]:
            self._close(name)
        elif self._nests(name, tag["attributes"]):
            self._open.append(name)
        self._expects_summary = name == "details" and not tag["end"] and self._open == [name]

    def _close(self, name: str) -> None:
        if self._open[-1:] == [name]:
            self._open.pop()
        elif name == "details" and self._is_shown:
            self._open.clear()

    def _nests(self, name: str, attributes: str) -> bool:
        """Whether this start tag goes on the stack `_open`."""
        if not self._open:
            return name in self._hiding and not (name == "details" and _OPEN.fullmatch(attributes))
        if name == "summary":
            return self._expects_summary
        return name in self._hiding or name in _SCOPES

    def _spelling(self, name: str, tag: re.Match[str]) -> str:
        """Return the text that stands for a tag: the tag itself, white space, or nothing.

        A browser drops the `<int>` of `List<int>`. It is kept here, because its author meant it as
        text.
        """
        if name in _STYLES:
            return f"<{tag['end']}{name}>"
        if name in _GAPS:
            return "" if self.parts[-1].endswith(_GAPS[name]) else _GAPS[name]
        if not _TYPE.match(tag.string, tag.start()):
            return ""
        if len(self._types) < MAX_TYPES:
            self._types.add(tag[0])
        return tag[0] if tag[0] in self._types else LEFT_OUT
