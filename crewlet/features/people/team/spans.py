"""Reads a YAML text as data, and as a tree that knows where each value is written."""

from collections.abc import Iterator
from typing import Any, Final, Literal

import yaml
from msgspec import Struct

from crewlet.company.problems import FileRefused, Report
from crewlet.company.yaml import Items, Node, Text, parser_events, read_yaml

type Data = Any
"""Dicts, lists and texts as typed, with aliases written out. None is a key without a value."""

LOST: Final = object()
"""The value of an alias whose anchor an edit has removed."""


class Span(Struct, kw_only=True):
    """A YAML value, and its place `text[start:end]`, which includes its anchor.

    A `table` is a mapping, `items` a list, and `text` a scalar. `style` is a scalar's quotation
    mark, or `|` or `>`. `flow` says that a collection is written in brackets.
    """

    kind: Literal["text", "table", "items", "alias"]
    start: int
    end: int
    data: Data
    style: str = ""
    flow: bool = False
    keys: list[Span] = []
    values: list[Span] = []


def data_of(text: str) -> dict[str, Data]:
    """Read a text with the reader of company files. Raises FileRefused."""
    report = Report("company.yaml")
    table = read_yaml(text, report)
    if table is None or report:
        raise FileRefused(report.problems)
    return {key.text: _data(node) for key, node in table.entries}


def _data(node: Node) -> Data:
    if isinstance(node, Text):
        return _scalar(node.text, plain=node.plain, block=node.block)
    if isinstance(node, Items):
        return [_data(one) for one in node.items]
    return {key.text: _data(one) for key, one in node.entries}


def _scalar(text: str, *, plain: bool, block: bool) -> str | None:
    return None if plain and not text else text.rstrip("\n") if block else text


def spans_of(text: str) -> Span:
    """Return the span of the top value, with all others inside it. Raises yaml.YAMLError."""
    events = iter(parser_events(text))
    first = next(one for one in events if isinstance(one, yaml.NodeEvent))
    return _span(first, events, text, {})


def _span(event: Any, events: Iterator[Any], text: str, anchors: dict[str, Data]) -> Span:
    """Build the span that begins with `event`, taking its inner events from `events`.

    `anchors` collects the data of each anchor, for the aliases that follow.
    """
    start = event.start_mark.index
    end = event.end_mark.index
    if isinstance(event, yaml.AliasEvent):
        return Span(kind="alias", start=start, end=end, data=anchors.get(event.anchor or "", LOST))
    if isinstance(event, yaml.ScalarEvent):
        span = _text(event, text, start, end)
    else:
        inner = []
        while not isinstance(last := next(events), yaml.CollectionEndEvent):
            inner.append(_span(last, events, text, anchors))
        closing: Any = last
        end = closing.end_mark.index if event.flow_style else inner[-1].end
        span = Span(kind="items", start=start, end=end, data=None, flow=bool(event.flow_style))
        if isinstance(event, yaml.MappingStartEvent):
            span.kind = "table"
            span.keys = inner[::2]
            span.values = inner[1::2]
            span.data = {k.data: v.data for k, v in zip(span.keys, span.values, strict=True)}
        else:
            span.values = inner
            span.data = [one.data for one in inner]
    if event.anchor:
        anchors[event.anchor] = span.data
    return span


def _text(event: yaml.ScalarEvent, text: str, start: int, end: int) -> Span:
    """Build the span of a scalar. That of a block ends with its last line that is not blank."""
    style = event.style or ""
    value = event.value
    if block := style in ("|", ">"):
        end = line_end(text, start + len(text[start:end].rstrip()))
    elif not style and (typed := text[end - len(value) : end]).replace("\t", " ") == value:
        value = typed  # the parser's value has spaces where the text has tabs
    data = _scalar(value, plain=not style, block=block)
    return Span(kind="text", start=start, end=end, data=data, style=style)


def line_start(text: str, index: int) -> int:
    while index and text[index - 1] not in "\r\n":
        index -= 1
    return index


def line_end(text: str, index: int) -> int:
    while index < len(text) and text[index] not in "\r\n":
        index += 1
    return index
