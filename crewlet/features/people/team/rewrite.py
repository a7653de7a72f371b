"""Changes a YAML text so that it reads as the wanted data, and touches nothing else. No I/O.

So the comments, the order and the style of a company file survive an edit in the dashboard.

The first pass edits each value that differs. If that changes or removes an anchor, its aliases no
longer read as wanted, and a second pass writes them out. The result is parsed again, and returned
only if it equals the wanted data.

A `Span` is one YAML value and its place in the text. Its `kind` is "table" for a mapping, "items"
for a list, "text" for any scalar, or "alias". A list or mapping is either in flow style (`[a, b]`)
or indented, with one member a line. Here "block" always means a string written with `|` or `>`.
"""

import json
import re
import textwrap
from collections.abc import Iterator, Sequence
from contextlib import suppress
from difflib import SequenceMatcher
from typing import Final

import yaml

from crewlet.company.problems import FileRefused
from crewlet.features.people.team import writing
from crewlet.features.people.team.spans import Data, Span, data_of, line_end, line_start, spans_of

MAX_LINE_CHARS: Final = 100

_BREAK: Final = re.compile(r"\r\n|\r|\n")
_DASH: Final = re.compile(r"(?:\s|#[^\r\n]*|&\S+)*+-")
"""Everything up to a list item's dash: white space, comments and anchors."""
_COMMA: Final = re.compile(r"(?:\s|#[^\r\n]*)*+,")
"""Everything up to the comma after a member of `[...]` or `{...}`."""
_COLON: Final = re.compile(r"\s*:")
_SPACES: Final = re.compile(r"[ \t]*")
_HEADER: Final = re.compile(r"(?:&\S+\s+)?([|>][-+0-9]*)")
"""The start of a block string, such as `|`, `>-` or `&anchor |2`."""

Matching = list[tuple[int | None, Data]]
"""The members of a wanted list or mapping, each with the index of the old member that it replaces.

The index is None for a new member. A member of a mapping is a pair of key and value.
"""


class NotRewritten(Exception):
    """The text has a form in which the change cannot be made."""


def rewritten(text: str, wanted: Data) -> str:
    """Return the text changed to read as `wanted`. Raises NotRewritten."""
    # Long texts are first written as `|` blocks. That fails if a deeply indented comment follows,
    # which the block would swallow. The second try uses quotes, which always work.
    for blocks in (True, False):
        with suppress(yaml.YAMLError, FileRefused, NotRewritten):
            edited = _Editor(text, blocks=blocks).result(wanted)
            if "*" in edited:
                edited = _Editor(edited, blocks=blocks).aliases_written_out(wanted)
            if data_of(edited) == wanted:
                return edited
    raise NotRewritten


class _Editor:
    """Collects edits of one text, and applies them at once.

    An edit is a start, an end, and the new text for that range. `blocks` allows long strings to be
    written as `|` blocks.
    """

    def __init__(self, text: str, *, blocks: bool) -> None:
        self._text = text
        self._blocks = blocks
        self._root = spans_of(text)
        self._break = found[0] if (found := _BREAK.search(text)) else "\n"
        is_json = self._root.flow and all(key.style == '"' for key in self._root.keys)
        self._quote = '"' if is_json else ""
        self._edits: list[tuple[int, int, str]] = []
        # The removed list items by their data, each with the position of its dash.
        self._removed: dict[str, tuple[int, Span]] = {}
        # For each new list item: the index of the edit that is reserved for it, its data, its
        # column, and whether a blank line goes before it.
        self._new_items: list[tuple[int, Data, int, bool]] = []

    def result(self, wanted: Data) -> str:
        """Return the text with each value that differs from `wanted` edited."""
        self._change(self._root, wanted, None, 0, flow=False)
        self._write_new_items()
        return self._apply_edits()

    def aliases_written_out(self, wanted: Data) -> str:
        """Return the text with each alias that no longer reads as wanted replaced by its value."""

        def visit(span: Span, data: Data, flow: bool) -> None:
            if span.data == data:
                return
            if span.kind == "alias":
                self._edit(span.start, span.end, writing.inline(data, flow=flow))
            elif span.kind != "text" and type(span.data) is type(data):
                wanted_members = [data.get(key.data) for key in span.keys] if span.keys else data
                for member, wanted_member in zip(span.values, wanted_members, strict=False):
                    visit(member, wanted_member, span.flow)

        visit(self._root, wanted, False)
        return self._apply_edits()

    def _edit(self, start: int, end: int, new: str = "") -> int:
        """Add an edit, and return its index. Without `new`, it deletes the range."""
        self._edits.append((start, end, new))
        return len(self._edits) - 1

    def _apply_edits(self) -> str:
        """Return the text with all edits applied, in the order of their positions.

        Ranges may overlap, as when two removals take the same comma. Then all that either covers is
        removed, and both new texts are kept. Insertions at one position stay in the order given.
        """
        parts = []
        done = 0  # the old text before this position is copied or replaced
        for start, end, new in sorted(self._edits, key=lambda edit: edit[:2]):
            parts += [self._text[done:start], new]
            done = max(done, end)
        return "".join([*parts, self._text[done:]])

    def _change(
        self, span: Span, wanted: Data, key: Span | None, column: int, *, flow: bool
    ) -> None:
        """Add the edits that turn the value at `span` into `wanted`.

        `key` is the value's key, and `column` the column of that key or of its dash. `flow` says
        that the value is inside `[...]` or `{...}`.
        """
        if span.data == wanted:
            return None
        if span.kind in ("table", "items") and type(span.data) is type(wanted) and wanted:
            matching = _match(span, wanted)
            if not span.flow:
                return self._change_indented(span, matching)
            # In `[a: 1]` and `[a: [1]]`, the inner mapping is in flow style but has no brackets of
            # its own. It cannot take a second key, so it is replaced whole.
            has_brackets = self._text[span.end - 1] in "]}" and (
                not span.keys or span.keys[0].start > span.start
            )
            if has_brackets and any(old_index is not None for old_index, _ in matching):
                return self._change_flow(span, matching)
        if span.kind == "text" and isinstance(wanted, str) and span.data is not None and not flow:
            return self._change_string(span, wanted, column)
        return self._replace(span, wanted, key, column, flow)

    def _replace(self, span: Span, wanted: Data, key: Span | None, column: int, flow: bool) -> None:
        """Write the whole value anew."""
        quote = span.style if span.style in ("'", '"') else self._quote
        new = writing.inline(wanted, flow=flow, quote=quote)
        colon = None if key is None else _COLON.match(self._text, key.end)
        is_indented = span.kind in ("table", "items") and not span.flow
        is_empty = span.kind != "alias" and span.data in (None, [], {})
        if key and colon and is_empty and not flow and isinstance(wanted, dict | list):
            # An empty value gets indented members. Write them under a dummy key, and drop that.
            first, *rest = writing.entry_lines("k", wanted, blocks=self._blocks)
            self._edit(colon.end(), span.end, first.removeprefix("k:"))
            self._add_lines(span.end, writing.indented(rest, column))
        elif colon and (is_indented or span.start == span.end):
            self._edit(colon.end(), span.end, f" {new}")
        else:
            self._edit(span.start, span.end, f" {new}" if span.start == span.end else new)

    def _change_string(self, span: Span, wanted: str, column: int) -> None:
        """Replace a string, keeping its quotes or its block style where that is possible."""
        as_block = self._blocks and writing.fits_block(wanted)
        lines = wanted.split("\n")
        indent = column + writing.INDENT_SPACES
        header = _HEADER.match(self._text, span.start) if span.style in ("|", ">") else None
        if header is None:
            if as_block and len(lines) > 1:
                self._edit(span.start, span.end, "|")
                self._add_lines(span.end, writing.indented(lines, indent))
            else:
                self._edit(span.start, span.end, writing.inline(wanted, quote=span.style))
            return
        header_line_end = line_end(self._text, header.end())
        indicator = header[1].rstrip("0123456789")
        if old_indent := re.compile(r"[\r\n]( +)\S").search(self._text, header_line_end, span.end):
            indent = len(old_indent[1])
        # A folded block (`>`) stays one only if the words are separated by single spaces.
        if indicator[0] == ">" and wanted.split() == wanted.split(" "):
            wrap = textwrap.TextWrapper(max(MAX_LINE_CHARS - indent, 1), break_long_words=False)
            wrap.break_on_hyphens = False
            lines = wrap.wrap(wanted)
        else:
            indicator = indicator.replace(">", "|")
        self._edit(span.start, header.end(), indicator if as_block else writing.inline(wanted))
        self._edit(
            header_line_end,
            span.end,
            self._as_next_lines(writing.indented(lines, indent)) if as_block else "",
        )

    def _as_next_lines(self, lines: Sequence[str]) -> str:
        """Return the lines as a text to insert at the end of a line."""
        return "".join(self._break + line for line in lines)

    def _add_lines(self, after: int, lines: Sequence[str]) -> int:
        """Insert lines below the line of the position `after`, and return the edit's index."""
        at = line_end(self._text, after)
        return self._edit(at, at, self._as_next_lines(lines))

    # -- indented style -------------------------------------------------------------------

    def _change_indented(self, span: Span, matching: Matching) -> None:
        """Edit, add and remove the members of a list or mapping that has one member a line."""
        starts = [key.start for key in span.keys] or list(self._dashes(span))
        column = starts[0] - line_start(self._text, starts[0])
        kept = {old_index for old_index, _ in matching}
        after: int | None = None  # where the latest kept member ends
        for old_index, member in matching:
            key = span.keys[old_index] if span.keys and old_index is not None else None
            if old_index is not None:
                self._change(
                    span.values[old_index], member[1] if key else member, key, column, flow=False
                )
                after = span.values[old_index].end
            elif span.keys:
                lines = writing.entry_lines(*member, blocks=self._blocks)
                self._add_lines(after or span.end, writing.indented(lines, column))
            # Insert at the first item's dash, and not at the start of its line, where the dash of
            # an outer list may be.
            elif after is None:
                lines = writing.indented(writing.item_lines(member, blocks=self._blocks), column)
                new = self._break.join([*lines, " " * column])
                self._edit(starts[0], starts[0], new[column:])
            else:
                spaced = len(starts) > 1 and self._has_gap(span.values[-2].end, starts[-1])
                self._new_items.append((self._add_lines(after, []), member, column, spaced))
        for old_index, value in enumerate(span.values):
            if old_index not in kept:
                self._remove_lines(
                    starts[old_index],
                    value,
                    starts[old_index + 1] if old_index + 1 in kept else None,
                )

    def _dashes(self, span: Span) -> Iterator[int]:
        """Yield the position of each item's dash in an indented list."""
        at = span.start
        for item in span.values:
            if (dash := _DASH.match(self._text, at)) is None:
                raise NotRewritten
            yield dash.end() - 1
            at = item.end

    def _has_gap(self, end: int, start: int) -> bool:
        """Whether there is a blank line between the two positions."""
        return any(not line.strip() for line in _BREAK.split(self._text[end:start])[1:-1])

    def _break_before(self, start: int) -> int:
        """Return the position of the line break before the line that begins at `start`."""
        return max(0, start - (2 if self._text.endswith("\r\n", 0, start) else 1))

    def _remove_lines(self, start: int, value: Span, following: int | None) -> None:
        """Remove the indented member that begins at `start` and ends with `value`.

        `following` is the start of the next member, or None if there is none or it is removed too.
        """
        self._remember_removed(start, value)
        first = line_start(self._text, start)
        last = line_end(self._text, value.end)
        if first and not self._text[first:start].strip():
            self._edit(self._break_before(first), last)
        elif following is not None and not self._text[last:following].strip():
            self._edit(start, following)  # the next key takes its place behind the dash
        else:
            self._edit(start, last)

    def _remember_removed(self, start: int, value: Span) -> None:
        """Note where a removed list item was.

        If it is added elsewhere, `_cut_moved_item` reuses its text.
        """
        if self._text[start] == "-":
            self._removed[_fingerprint(value.data)] = start, value
        elif value.kind == "items" and not value.flow:
            for dash, item in zip(self._dashes(value), value.values, strict=True):
                self._remember_removed(dash, item)

    def _write_new_items(self) -> None:
        """Fill in the edits that were reserved for new list items.

        This runs last, when all removals are known, so that a moved item keeps its text.
        """
        for edit, data, column, spaced in self._new_items:
            lines = self._cut_moved_item(data) or writing.item_lines(data, blocks=self._blocks)
            at = self._edits[edit][0]
            self._edits[edit] = (
                at,
                at,
                self._as_next_lines(([""] if spaced else []) + writing.indented(lines, column)),
            )

    def _cut_moved_item(self, data: Data) -> list[str]:
        """Cut an equal item that was removed elsewhere, and return its lines, or [] if none was.

        The comments above that item move with it: this adds an edit that deletes them in the old
        place, and returns them too.
        """
        if not self._blocks or (found := self._removed.pop(_fingerprint(data), None)) is None:
            return []
        dash, item = found
        first = own = line_start(self._text, dash)
        column = dash - first
        while first and self._text.startswith(
            " " * column + "#", above := line_start(self._text, self._break_before(first))
        ):
            first = above
        self._edit(self._break_before(first), self._break_before(own))
        lines = _BREAK.split(self._text[first : line_end(self._text, item.end)])
        return [line[:column].lstrip() + line[column:] for line in lines]

    # -- flow style -----------------------------------------------------------------------

    def _change_flow(self, span: Span, matching: Matching) -> None:
        """Edit, add and remove the members of a `[...]` or `{...}`."""
        starts = [one.start for one in span.keys or span.values]
        kept = [old_index for old_index, _ in matching if old_index is not None]
        before = self._text[line_start(self._text, starts[-1]) : starts[-1]]
        comma = ", " if before.strip() else f",{self._break}{before}"
        after: int | None = None  # where the latest kept member ends
        for old_index, member in matching:
            key = span.keys[old_index] if span.keys and old_index is not None else None
            if old_index is not None:
                self._change(
                    span.values[old_index], member[1] if key else member, key, 0, flow=True
                )
                after = span.values[old_index].end
                continue
            if span.keys:
                new = writing.pair(*member, quote=self._quote)
            else:
                new = writing.inline(member, flow=True, quote=self._quote)
            if after is None:
                self._edit(starts[kept[0]], starts[kept[0]], new + comma)
            else:
                self._edit(after, after, comma + new)
        for old_index in sorted(set(range(len(starts))) - set(kept)):
            self._remove_member(
                starts[old_index], span.values[old_index].end, span.values[kept[-1]].end
            )

    def _remove_member(self, start: int, end: int, last_kept: int) -> None:
        """Remove a member of `[...]` or `{...}`, and one comma.

        That is the comma after the member. If it has none, it is the comma after the last member
        that stays, which ends at `last_kept`. A line that has nothing else is removed whole.
        """
        own_comma = _COMMA.match(self._text, end)
        if comma := own_comma or _COMMA.match(self._text, last_kept):
            spaces = _SPACES.match(self._text, comma.end())
            assert spaces is not None
            has_comment = self._text.startswith("#", spaces.end())
            self._edit(comma.end() - 1, comma.end() if has_comment else spaces.end())
        first = line_start(self._text, start)
        last = line_end(self._text, end)
        if self._text[first:start].strip() or self._text[end:last].strip(", \t"):
            self._edit(start, end)
        else:
            self._edit(self._break_before(first), last)


def _fingerprint(data: Data) -> str:
    """Return a hashable form of the data, by which equal list items are found."""
    return json.dumps(data, sort_keys=True)


def _match(span: Span, wanted: Data) -> Matching:
    """Match the wanted members to the old ones: by key in a mapping, and by a diff in a list."""
    if isinstance(wanted, dict):
        index = {key.data: old_index for old_index, key in enumerate(span.keys)}
        return [(index.get(key), (key, one)) for key, one in wanted.items()]
    matcher = SequenceMatcher(
        None, [*map(_fingerprint, span.data)], [*map(_fingerprint, wanted)], autojunk=False
    )
    return [
        (old_index + step if old_index + step < old_end else None, one)
        for _, old_index, old_end, new, new_end in matcher.get_opcodes()
        for step, one in enumerate(wanted[new:new_end])
    ]
