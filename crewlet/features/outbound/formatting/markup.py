"""Converts Markdown to the markup of Slack and of Jira. No I/O."""

import re
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from typing import ClassVar, Final

from markdown_it.token import Token
from msgspec.structs import replace

from crewlet.features.outbound.formatting import jira_line
from crewlet.features.outbound.formatting.markdown import (
    CODE_BLOCKS,
    MAX_DEPTH,
    ZERO_WIDTH_SPACE,
    parser,
)
from crewlet.features.outbound.formatting.spans import ADDRESS, spans_of, with_names
from crewlet.features.outbound.formatting.splitting import Block, framed

_CELL_BORDER: Final = re.compile(r"(?<!\\)\|")
"""A `|` that is not escaped."""


class Markup(ABC):
    """Converts Markdown to one vendor's markup.

    All text passes through `escaped`, so vendor markup that an agent has written has no effect.
    """

    QUOTE: ClassVar[str]
    RULE: ClassVar[str]
    WIDEST_COLUMN = 40

    def __init__(self, names: Mapping[str, str] | None = None) -> None:
        """`names` maps accounts, in lower case, to people's names."""
        self._names = names or {}

    @abstractmethod
    def escaped(self, text: str) -> str: ...

    @abstractmethod
    def code(self, text: str, language: str) -> Block: ...

    @abstractmethod
    def code_span(self, text: str) -> str: ...

    @abstractmethod
    def link(self, address: str, label: str) -> str: ...

    @abstractmethod
    def inline(self, token: Token, *, bold: bool = False) -> str:
        """Convert the text of a paragraph or cell. `bold` says that all of it is bold already."""

    @abstractmethod
    def heading(self, level: int, text: str) -> str: ...

    @abstractmethod
    def bullet(self, lists: Sequence[Token], number: str) -> str:
        """Return the start of an item in the nested `lists`. `number` is '' for a bullet."""

    @abstractmethod
    def table(self, rows: Sequence[Sequence[Token]]) -> Block: ...

    def blocks(self, text: str) -> Iterator[Block]:
        """Yield the converted blocks. A text that is nested too deeply becomes one code block."""
        tokens = parser(html=False).parse(text)
        lines = text.split("\n")
        if any(token.level >= MAX_DEPTH - 1 for token in tokens):
            yield self.code(text, "")
            return
        # The state of the walk: the lists that are open, the depth of quotes, a bullet that waits
        # for its item's text, and the line breaks that go before the next block.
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
                # Plain text takes the bullet on its first line.
                if block is not None and not block.opening:
                    block = Block(bullet + block.text)
                    bullet = ""
                # Before code or a table, and in an empty item, the bullet has a line of its own.
                if bullet and token.type != "paragraph_open":
                    yield Block(bullet.rstrip(), gap)
                    bullet = ""
                    gap = "\n"
                if block is not None:
                    yield replace(self._quoted(block) if quotes else block, gap=gap)
                    gap = "\n" if lists else "\n\n"

    def _leaf(self, token: Token, rest: Iterator[Token], lines: Sequence[str]) -> Block | None:
        """Convert a block that contains no other blocks. Return None for any other token.

        A heading or a table takes its further tokens from `rest`. `lines` is the source text.
        """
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
                # The parser drops cells beyond the header's columns, so such a table is shown as
                # code.
                is_whole = widest <= len(rows[0])
                return self.table(rows) if is_whole else self.code("\n".join(source), "")
        return None

    def _quoted(self, block: Block) -> Block:
        """Mark each line as a quote. Code and tables are returned unchanged."""
        if block.opening:
            return block
        return Block("\n".join(self.QUOTE + line for line in block.text.split("\n")))

    def _aligned(self, rows: Sequence[Sequence[Token]]) -> list[str]:
        """Return a table as lines of plain text, with the columns padded to equal width."""
        cells = [[self._plain(cell) for cell in row] for row in rows]
        widths = [min(max(map(len, one)), self.WIDEST_COLUMN) for one in zip(*cells, strict=True)]
        return ["  ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in cells]

    def _plain(self, cell: Token) -> str:
        """Return a cell's text without emphasis.

        A cell with a link stays Markdown, to keep its URL.
        """
        spans = list(spans_of(cell, self._names))
        if any(span.type in ("link_open", "image") for span in spans):
            return with_names(cell.content, self._names)
        return "".join(span.markup if span.tag == "s" else span.content for span in spans)


def _rows(tokens: Iterator[Token]) -> list[list[Token]]:
    """Read tokens up to the end of a table, and return the cells of each row."""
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

    def escaped(self, text: str) -> str:
        return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")

    def code(self, text: str, language: str) -> Block:
        return framed("```\n", self.escaped(text), "\n```")

    def inline(self, token: Token, *, bold: bool = False) -> str:
        parts: list[str] = []
        # For each open link: the index in `parts` at which its label begins, and its address.
        links: list[tuple[int, str]] = []
        for span in spans_of(token, self._names):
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
        """Return a link with the escaped `label`, or plain text if `address` is not a URL."""
        if not ADDRESS.match(address):
            return f"{label} ({self.escaped(address)})"
        label = "" if label == self.escaped(address) else label.replace("\n", " ")
        return self.link(address, label)

    def code_span(self, text: str) -> str:
        return f"`{self.escaped(text)}`"

    def link(self, address: str, label: str) -> str:
        return f"<{self.escaped(address)}{label and '|'}{label}>"

    def heading(self, level: int, text: str) -> str:
        return text and f"*{text}*"

    def bullet(self, lists: Sequence[Token], number: str) -> str:
        return "    " * (len(lists) - 1) + (f"{number}. " if number else "\u2022 ")

    def table(self, rows: Sequence[Sequence[Token]]) -> Block:
        head, *body = map(self.escaped, self._aligned(rows))
        return framed(f"```\n{head}\n", "\n".join(body), "\n```")


class Jira(Markup):
    """Jira's wiki markup, which version 2 of its API takes."""

    QUOTE = "bq. "
    RULE = "----"
    LANGUAGES = re.compile("bash|c|css|go|html|java|javascript|json|python|ruby|sql|xml|yaml")

    _BREAKS_TABLE = re.compile(
        r"\\(?:\||\[[^\[\]]*$|\{(?i:adf|anchor|code|color|noformat|panel|quote))"
    )
    """An escaped bar, open bracket or macro, which breaks a table although it is escaped.

    Jira splits a row into cells before it reads escapes.
    """

    def escaped(self, text: str) -> str:
        return jira_line.escaped(text)

    def code(self, text: str, language: str) -> Block:
        """Return a `{code}` or `{noformat}` block.

        Jira shows an error for a language that it does not know. It also ends a block where the
        text has the block's own macro, so the other one is chosen then.
        """
        known = self.LANGUAGES.fullmatch(language)
        if "{code" not in text.lower() and (known or "{noformat" in text.lower()):
            return framed(f"{{code:{language if known else 'none'}}}\n", text, "\n{code}")
        inert = re.sub(r"(?i)\{(?=noformat)", "{" + ZERO_WIDTH_SPACE, text)
        return framed("{noformat}\n", inert, "\n{noformat}")

    def inline(self, token: Token, *, bold: bool = False) -> str:
        return jira_line.line_of(spans_of(token, self._names), bold=bold)

    def code_span(self, text: str) -> str:
        return jira_line.line_of(iter([Token("code_inline", "code", 0, content=text)]), bold=False)

    def link(self, address: str, label: str) -> str:
        return jira_line.link(address, label)

    def heading(self, level: int, text: str) -> str:
        return f"h{level}. {text}"

    def bullet(self, lists: Sequence[Token], number: str) -> str:
        """Return the start of an item.

        Numbers are written as text, because Jira's own count starts again after code or in a new
        post.
        """
        if number and len(lists) == 1:
            return f"{number}. "
        depth = len(lists) - (lists[0].type == "ordered_list_open")
        return f"{'*' * depth} {number and f'{number}. '}"

    def table(self, rows: Sequence[Sequence[Token]]) -> Block:
        head, *body = ([self.inline(cell) or " " for cell in row] for row in rows)
        if any(self._BREAKS_TABLE.search(cell) for row in (head, *body) for cell in row):
            return self.code("\n".join(self._aligned(rows)), "")
        lines = "\n".join(f"|{'|'.join(row)}|" for row in body)
        return framed(f"||{'||'.join(head)}||\n", lines, "")
