"""Turns a stranger's Markdown into HTML, so that page.py can find what a browser would show.

HTML inside the Markdown stays as it is. Each visible part becomes text with its original spelling.
"""

import re
from collections.abc import Iterator, Sequence
from html import escape
from typing import Any, Final

from markdown_it.common.utils import normalizeReference
from markdown_it.token import Token

from crewlet.features.landing.forge.shown import ambiguities
from crewlet.features.landing.forge.shown.page import BLOCK, LEFT_OUT
from crewlet.features.landing.forge.shown.parser import MAX_DEPTH, parser
from crewlet.features.outbound.formatting.meter import TooCostlyError

_LABEL: Final = re.compile(r"\[([^\[\]]{1,999})\]:")
"""The start of a link's definition, `[label]: address`."""

_FOOTNOTE: Final = re.compile(r"\[\^[^\[\]\s]{1,999}\]")
_LANGUAGE: Final = re.compile(r" ?[\w+#.-]{1,20}(?![\w-])|")
"""The language after a code fence. It matches '' if there is no short one."""

_FRONT_MATTER: Final = re.compile(
    r"\A\s*+-{3,}+[ \t]*+\n(?=[\s#]*+[^\n:]*+:).*?\n[ \t]*+-{3,}+[ \t]*+(?=\n|\Z)", re.DOTALL
)
_MARKDOWN_TO_GITEA: Final = re.compile(r"(?is)\s*+</(?:pre|script|style|textarea)\b.*\[")
"""An HTML block that Gitea may read as Markdown, and in which a link may then hide text."""

_ATTRIBUTES: Final = re.compile(r"\{(?:[#.]|[\w -]++=).*")
"""Attributes such as `{#id}` at the end of a heading, which Gitea does not show."""


class _AmbiguousBlockError(Exception):
    """The forge may read this block differently, and so all that follows it."""


def as_html(text: str, *, may_be_gitea: bool) -> str:
    """Return the Markdown as HTML. Parts that a forge might hide are replaced by LEFT_OUT.

    With `may_be_gitea`, Gitea's extensions of Markdown count as ways to hide text too.
    """
    text = re.sub(r"\r\n?", "\n", text).replace("\0", "\ufffd")
    if may_be_gitea:
        text = _FRONT_MATTER.sub(f"{LEFT_OUT}\n", text)
    try:
        return _Source(text, may_be_gitea).html().replace("\r", "\n")
    except TooCostlyError:
        return escape(ambiguities.before_markup(text))


class _Source:
    """Converts one Markdown text, block by block.

    `_html` has an entry for each line of the source. It starts as the escaped line, and is replaced
    when its block is converted. A line break inside an HTML tag is kept as a carriage return, so
    that `_paragraph` inserts no list or quotation mark there. `_unparsed` is the text beyond
    `ambiguities.MAX_CHARS`.
    """

    def __init__(self, text: str, may_be_gitea: bool) -> None:
        self._may_be_gitea = may_be_gitea
        start = text[: ambiguities.MAX_CHARS]
        self._unparsed = text[len(start) :]
        self._lines = start.split("\n")
        self._html = [f"{escape(line)}\n" for line in self._lines]
        self._tokens: list[Token] = []
        self._env: dict[str, Any] = {"references": {}}
        self._cited_footnotes: set[str] = set()
        self._used_link_labels: set[str] = set()
        parser().block.parse(start, parser(), self._env, self._tokens)
        for label in _LABEL.findall(text if self._unparsed else ""):
            self._env["references"].setdefault(normalizeReference(label), {"href": "", "title": ""})

    def html(self) -> str:
        rest = self._convert()
        footnotes = "".join(self._take_footnotes())
        return "".join([*self._html, footnotes, BLOCK, escape(rest)])

    def _convert(self) -> str:
        """Convert the blocks up to the first one that a forge may read differently.

        Return the text to show for the rest: its start that can hide nothing, then LEFT_OUT. Return
        '' if the whole text was converted.
        """
        footnote = range(0)
        for index, token in enumerate(self._tokens):
            if token.map is None:
                continue
            start, end = token.map
            if token.type == "footnote_open" and start not in footnote:
                footnote = range(start, end)
            try:
                self._convert_block(index, start, end)
            except _AmbiguousBlockError:
                del self._html[start:]
                rest = "\n".join(self._lines[start:]) + self._unparsed
                return LEFT_OUT if start in footnote else ambiguities.before_markup(rest)
        return self._unparsed and LEFT_OUT

    def _convert_block(self, index: int, start: int, end: int) -> None:
        """Convert the token `index`, on the lines `start:end`. Raises _AmbiguousBlockError."""
        token, parent = self._tokens[index], self._tokens[index - 1]
        if token.level >= MAX_DEPTH - 1:
            raise _AmbiguousBlockError
        is_cut = self._unparsed and end >= len(self._lines) - 1
        if is_cut and token.type in ("inline", "tr_open"):
            raise _AmbiguousBlockError
        match token.type:
            case "fence":
                opening = self._lines[start].removesuffix(token.info)
                language = _LANGUAGE.findall(token.info)[0]
                self._put(start, start + 1, BLOCK + escape(opening + language))
            case "code_block" if parent.type == "table_close" and self._lines[start - 1].strip():
                raise _AmbiguousBlockError  # Gitea takes it for a row
            case "definition" if parent.type == "footnote_open":
                raise _AmbiguousBlockError
            case "definition":
                self._html[start:end] = [""] * (end - start)
            case "html_block" if self._may_be_gitea and _MARKDOWN_TO_GITEA.match(token.content):
                raise _AmbiguousBlockError
            case "html_block":
                self._put(start, end, token.content.removesuffix("\n"))
            case "tr_open":
                self._put(start, end, f"{BLOCK}| {' | '.join(self._cells(index))} |")
            case "inline" if parent.type in ("paragraph_open", "heading_open"):
                self._put(start, end, BLOCK + self._paragraph(token, parent, start, end))

    def _put(self, start: int, end: int, html: str) -> None:
        """Replace the lines `start:end` by `html`, and keep the number of entries."""
        self._html[start:end] = [f"{html}\n", *[""] * (end - start - 1)]

    def _cells(self, index: int) -> Iterator[str]:
        """Yield the cells of the table row that opens at the token `index`.

        The parser has dropped the cells beyond the header's width, as a forge does.
        """
        while (token := self._tokens[index]).type != "tr_close":
            if token.type == "inline":
                yield self._inline(token.content)
            index += 1

    def _paragraph(self, token: Token, parent: Token, start: int, end: int) -> str:
        """Return a paragraph or heading as HTML, with the `#`, `-` or `>` before each line."""
        text = token.content
        if self._may_be_gitea and ambiguities.starts_gitea_block(text):
            raise _AmbiguousBlockError
        if self._may_be_gitea and parent.type == "heading_open" and text.endswith("}"):
            text = _ATTRIBUTES.sub("", text)
        pairs = zip(self._lines[start:end], token.content.split("\n"), strict=False)
        prefixes = (escape(line[: max(0, line.rfind(part))]) for line, part in pairs)

        def with_prefix(found: re.Match[str]) -> str:
            prefix = next(prefixes, "")
            return found[0] if found[0] == "\r" else found[0] + prefix

        return re.sub(r"\A|[\r\n]", with_prefix, self._inline(text))

    def _inline(self, text: str) -> str:
        if ambiguities.is_too_deep(text):
            raise _AmbiguousBlockError
        spans = parser().inline.parse(text, parser(), self._env, [])
        if ambiguities.may_hide(text, spans, may_be_gitea=self._may_be_gitea):
            raise _AmbiguousBlockError
        return "".join(self._render_spans(spans))

    def _render_spans(self, spans: Sequence[Token]) -> Iterator[str]:
        """Yield the HTML for each inline token. A link keeps its Markdown form, as text."""
        endings = []
        for index, span in enumerate(spans):
            match span.type:
                case "html_inline":
                    yield span.content.replace("\n", "\r")
                case "image":
                    yield f"![]{self._address(span, 'src')}"
                case "link_open" if span.markup == "autolink":
                    endings.append("&gt;")
                    yield "&lt;"
                case "link_open":
                    is_empty = spans[index + 1].type == "link_close"
                    endings.append("]" if is_empty else f"]{self._address(span, 'href')}")
                    yield "["
                case "link_close":
                    yield endings.pop()
                case "hardbreak":
                    yield "\\\n"
                case "text_special" if span.info == "escape":
                    yield escape(span.markup)
                case "text":
                    self._cited_footnotes.update(_FOOTNOTE.findall(span.content))
                    yield escape(span.content)
                case _:
                    yield escape(span.content)

    def _address(self, span: Token, key: str) -> str:
        """Return `(address)` for a link or an image, or '' to leave the address out.

        The address of a reference such as `[text][label]` is given only at its first use. Otherwise
        many uses of one long address would make the result far longer than its source.
        """
        address, label = str(span.attrs[key]), span.meta.get("label")
        if label in self._used_link_labels:
            return ""
        if label:
            self._used_link_labels.add(label)
        return "" if re.search(r"\s", address) else f"({escape(address)})"

    def _take_footnotes(self) -> list[str]:
        """Remove all footnotes from `_html`, and return those that a forge shows at the end.

        A forge shows a footnote only if the text cites it, and only the first one of each label.
        """
        footnotes = {}
        for token in reversed(self._tokens):  # an inner one before the one that holds it
            if token.type == "footnote_open" and token.map:
                lines = self._html[slice(*token.map)]
                self._html[slice(*token.map)] = [""] * len(lines)
                footnotes[token.info.lower()] = "".join(lines)
        labels = dict.fromkeys(_FOOTNOTE.findall("".join(self._html)))
        return [footnotes.pop(one.lower(), "") for one in labels if one in self._cited_footnotes]
