"""Converts Markdown to the markup of Slack and of Jira. No I/O."""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from typing import ClassVar, Final

from markdown_it.token import Token
from msgspec.structs import replace

from crewlet.features.outbound.markdown import CODE_BLOCKS, MAX_DEPTH, ZERO_WIDTH_SPACE, parser
from crewlet.features.outbound.splitting import Block, framed

_ADDRESS: Final = re.compile(r"https?://|mailto:", re.IGNORECASE)
"""Any other target of a link could be a mention, such as Slack's `!channel`."""

_CELL_BORDER: Final = re.compile(r"(?<!\\)\|")


class Markup(ABC):
    """A vendor's markup. All text passes through `escaped`, so an answer's own markup is inert."""

    STYLES: ClassVar[Mapping[str, str]]
    QUOTE: ClassVar[str]
    RULE: ClassVar[str]

    @abstractmethod
    def escaped(self, text: str) -> str: ...

    @abstractmethod
    def code(self, text: str, language: str) -> Block: ...

    @abstractmethod
    def code_span(self, text: str) -> str: ...

    @abstractmethod
    def link(self, address: str, label: str) -> str: ...

    @abstractmethod
    def heading(self, level: int, text: str) -> str: ...

    @abstractmethod
    def bullet(self, lists: Sequence[Token], number: str) -> str:
        """The start of an item in these nested lists. `number` is empty for a bullet."""

    @abstractmethod
    def table(self, rows: Sequence[Sequence[Token]]) -> Block: ...

    def blocks(self, text: str) -> Iterator[Block]:
        tokens = parser(html=False).parse(text)
        lines = text.split("\n")
        if any(token.level >= MAX_DEPTH - 1 for token in tokens):
            yield self.code(text, "")
            return
        lists: list[Token] = []
        quotes = 0
        bullet = ""
        gap = "\n\n"
        rest = iter(tokens)
        for token in rest:
            if token.type.startswith("blockquote"):
                quotes += token.nesting
            elif token.type.endswith("list_open"):
                lists.append(token)
            elif token.type.endswith("list_close"):
                lists.pop()
                gap = gap if lists else "\n\n"
            elif token.type == "list_item_open":
                bullet = self.bullet(lists, token.info)
            elif (block := self._leaf(token, rest, lines)) is not None or bullet:
                if block is not None and not block.opening:
                    block = Block(bullet + block.text)
                    bullet = ""
                if bullet and token.type != "paragraph_open":
                    yield Block(bullet.rstrip(), gap)
                    bullet = ""
                    gap = "\n"
                if block is not None:
                    yield replace(self._quoted(block) if quotes else block, gap=gap)
                    gap = "\n" if lists else "\n\n"

    def _leaf(self, token: Token, rest: Iterator[Token], lines: Sequence[str]) -> Block | None:
        start, end = token.map or (0, 0)
        if token.type in CODE_BLOCKS:
            return self.code(token.content.removesuffix("\n"), token.info.strip())
        match token.type:
            case "inline":
                return Block(self.inline(token))
            case "heading_open":
                return Block(self.heading(int(token.tag[1]), self.inline(next(rest), bold=True)))
            case "hr":
                return Block(self.RULE)
            case "definition":
                return Block(self.escaped(f"[{token.meta['label']}]: {token.meta['url']}"))
            case "table_open":
                rows = _rows(rest)
                source = lines[start:end]
                widest = max(len(_CELL_BORDER.split(row.strip(" >|"))) for row in source)
                # The parser drops the cells for which the header has no column.
                is_whole = widest <= len(rows[0])
                return self.table(rows) if is_whole else self.code("\n".join(source), "")
        return None

    def _quoted(self, block: Block) -> Block:
        if block.opening:
            return block
        return Block("\n".join(self.QUOTE + line for line in block.text.split("\n")))

    def inline(self, token: Token, *, bold: bool = False) -> str:
        """`bold`: the text is bold already."""
        parts: list[str] = []
        links: list[tuple[int, str]] = []
        for span in token.children or ():
            if span.type == "link_open":
                links.append((len(parts), str(span.attrs["href"])))
            elif span.type == "link_close":
                start, address = links.pop()
                parts[start:] = [self._link(address, "".join(parts[start:]))]
            elif span.type == "image":
                label = self.escaped(span.content)
                parts.append(label if links else self._link(str(span.attrs["src"]), label))
            elif span.nesting:
                parts.append("" if bold and span.tag == "strong" else self.STYLES[span.tag])
            elif span.type == "code_inline":
                parts.append(self.code_span(span.content))
            else:
                parts.append("\n" if span.type.endswith("break") else self.escaped(span.content))
        return "".join(parts)

    def _link(self, address: str, label: str) -> str:
        if not _ADDRESS.match(address):
            return f"{label} ({self.escaped(address)})"
        return self.link(
            address, "" if label == self.escaped(address) else label.replace("\n", " ")
        )


def _rows(tokens: Iterator[Token]) -> list[list[Token]]:
    rows: list[list[Token]] = []
    while (token := next(tokens)).type != "table_close":
        if token.type == "tr_open":
            rows.append([])
        elif token.type == "inline":
            rows[-1].append(token)
    return rows


class Slack(Markup):
    """Slack's mrkdwn. It has no headings, lists or tables, and no escape for its styles."""

    STYLES: ClassVar = {"strong": "*", "em": "_", "s": "~"}
    QUOTE = "> "
    RULE = "\u2014" * 10
    WIDEST_COLUMN = 40

    def escaped(self, text: str) -> str:
        return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")

    def code(self, text: str, language: str) -> Block:
        return framed("```\n", self.escaped(text), "\n```")

    def code_span(self, text: str) -> str:
        return f"`{self.escaped(text)}`"

    def link(self, address: str, label: str) -> str:
        return f"<{self.escaped(address)}{label and '|'}{label}>"

    def heading(self, level: int, text: str) -> str:
        return text and f"*{text}*"

    def bullet(self, lists: Sequence[Token], number: str) -> str:
        return "    " * (len(lists) - 1) + (f"{number}. " if number else "\u2022 ")

    def table(self, rows: Sequence[Sequence[Token]]) -> Block:
        cells = [[_plain(cell) for cell in row] for row in rows]
        widths = [min(max(map(len, one)), self.WIDEST_COLUMN) for one in zip(*cells, strict=True)]
        head, *body = (
            self.escaped("  ".join(map(str.ljust, row, widths)).rstrip()) for row in cells
        )
        return framed(f"```\n{head}\n", "\n".join(body), "\n```")


def _plain(cell: Token) -> str:
    """A cell's text without styles. One with a link keeps its source, and so the address."""
    spans = cell.children or ()
    has_link = any(span.type in ("link_open", "image") for span in spans)
    return cell.content if has_link else "".join(span.content for span in spans)


class Jira(Markup):
    """Jira's wiki markup, which version 2 of its API takes."""

    STYLES: ClassVar = {"strong": "*", "em": "_", "s": "-"}
    QUOTE = "bq. "
    RULE = "----"
    LANGUAGES = re.compile("bash|c|css|go|html|java|javascript|json|python|ruby|sql|xml|yaml")

    _ACTIVE = re.compile(
        r"(?P<url>https?://[\w./:%#?&=+~@-]+)"
        r"|\\+(?=[\\\[{!|*_+^~?-]|\Z)"
        r"|\\\\"
        r"|[\[{!|]"  # mentions, macros, embedded files and cells
        r"|(?<![^\W_])(?:[*_+^~-]|\?(?=\?))(?=\S)"  # the start of a style
    )

    def escaped(self, text: str) -> str:
        def escape(found: re.Match[str]) -> str:
            if found[0][0] == "\\":
                return "&#92;" * len(found[0])
            return found["url"] or f"\\{found[0]}"

        return self._ACTIVE.sub(escape, text)

    def code(self, text: str, language: str) -> Block:
        """Jira shows an error for an unknown language, and ends code at its macro's name."""
        known = self.LANGUAGES.fullmatch(language)
        if "{code" not in text.lower() and (known or "{noformat" in text.lower()):
            return framed(f"{{code:{language if known else 'none'}}}\n", text, "\n{code}")
        inert = re.sub(r"(?i)\{(?=noformat)", "{" + ZERO_WIDTH_SPACE, text)
        return framed("{noformat}\n", inert, "\n{noformat}")

    def code_span(self, text: str) -> str:
        return "{{" + self.escaped(text.strip()).replace("}", "\\}") + "}}"

    def link(self, address: str, label: str) -> str:
        label = label.replace("]", "\\]")
        return f"[{label}{label and '|'}{address.replace('!', '%21')}]"

    def heading(self, level: int, text: str) -> str:
        return f"h{level}. {text}"

    def bullet(self, lists: Sequence[Token], number: str) -> str:
        """Jira starts to count anew after code or a cut, so the numbers are written out."""
        if number and len(lists) == 1:
            return f"{number}. "
        depth = len(lists) - (lists[0].type == "ordered_list_open")
        return f"{'*' * depth} {number and f'{number}. '}"

    def table(self, rows: Sequence[Sequence[Token]]) -> Block:
        head, *body = ([self.inline(cell) or " " for cell in row] for row in rows)
        lines = "\n".join(f"|{'|'.join(row)}|" for row in body)
        return framed(f"||{'||'.join(head)}||\n", lines, "")
