"""Parses YAML into text nodes with positions: no implicit types, tags or merge keys.

Common loaders convert `No`, `on`, `007`, `12:30` and dates to other types. Here a scalar stays the
typed text, and each key decides how to convert it. The tree is built from parser events, so depth
and size are limited while it grows. Aliases are shared, but what they add is limited.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Final, NoReturn, Protocol

import msgspec
import yaml
from msgspec import Struct
from yaml.events import CollectionStartEvent, NodeEvent

from crewlet.common.text_files import NotText, decoded
from crewlet.company import typos
from crewlet.company.problems import Location, Report, shown

MAX_BYTES: Final = 7 * 1024 * 1024
"""A revision stores the file as one JSON string in a message of at most 8 MiB. Line breaks, quotes
and other characters that JSON escapes count as their escapes."""

MAX_ALIASED_VALUES: Final = 500_000
"""Most values that aliases may add to a file: 50 for each of 10,000 seats. Keys do not count.
Values that are written out are bounded by the size of the file."""

LIBYAML_ABOVE: Final = 256 * 1024
"""Larger files are parsed by libyaml, if PyYAML has it: its Python parser takes seconds."""

MAX_DEPTH: Final = 50

_TAGGED: Final = (yaml.ScalarEvent, CollectionStartEvent)
_TIGHT_COMMENT: Final = re.compile(r"[ \t]+#\w")
"""A comment without a space after its `#`, which may have been meant as text: `issue #7`."""

_TAB: Final = re.compile(r"((?<![^\r\n]) *\t[ \t]*(?=[^\s#]))|\t")
"""A tab. The group has the white space of a line that a tab indents."""


class Text(Struct, frozen=True):
    """A YAML scalar exactly as typed.

    - `plain` is true if it was not quoted.
    - `block` is true for the styles `>` and `|`.
    - `cut` is true if a plain scalar ends at a comment that looks like a part of it, as in `issue
      #7`.
    """

    text: str
    plain: bool
    location: Location
    block: bool = False
    cut: bool = False


class Items(Struct, frozen=True):
    """A list. If it looks like a text in brackets, `advice` is a hint to add to an error."""

    items: tuple[Node, ...]
    location: Location
    advice: str = ""


class Table(Struct, frozen=True):
    """A mapping with unique text keys, in file order. For `advice`, see `Items`."""

    entries: tuple[tuple[Text, Node], ...]
    location: Location
    advice: str = ""


type Node = Text | Items | Table


class _SizedNode(Struct, frozen=True):
    """A node with its value count and depth after alias expansion."""

    node: Node
    values: int
    depth: int


class _Position(Protocol):
    index: int
    line: int
    column: int


class _Refused(Exception):
    """Parsing cannot continue. The reason is in the report."""


def read_source(path: Path, report: Report) -> bytes | None:
    """Read at most MAX_BYTES + 1 bytes. If reading fails, report it and return None."""
    try:
        with path.open("rb") as file:
            return file.read(MAX_BYTES + 1)
    except OSError as error:
        report.add(Location(), "", f"the file can't be read: {error.strerror or error}")
    except ValueError:
        report.add(Location(), "", "the file can't be read: the path is not valid")
    return None


def read_yaml(source: str | bytes, report: Report, *, may_be_empty: bool = False) -> Table | None:
    """Return the file's top-level mapping. If there is none, report why and return None."""
    text = text_of(source, report)
    return None if text is None else parse_yaml(text, report, may_be_empty=may_be_empty)


def parse_yaml(source: str, report: Report, *, may_be_empty: bool = False) -> Table | None:
    """Like `read_yaml`, for a result of `text_of`."""
    text = source
    try:
        try:
            return _Builder(text, source, report).document(may_be_empty)
        except yaml.MarkedYAMLError:
            # PyYAML refuses some tabs that YAML allows, so try once more without them.
            if (text := _tabs_as_spaces(source)) == source:
                raise
        return _Builder(text, source, report).document(may_be_empty)
    except _Refused:
        return None
    except yaml.MarkedYAMLError as error:
        location, message = typos.explain(
            text,
            error.problem or error.context or "the parser gave up",
            _location(error.problem_mark or error.context_mark),
            _location(error.context_mark or error.problem_mark),
        )
        report.add(location, "", message)
    except yaml.reader.ReaderError as error:
        report.add(
            _location_at(text, error.position), "", _bad_character(ord(text[error.position]))
        )
    except (yaml.YAMLError, ValueError, OverflowError, IndexError, RecursionError) as error:
        # PyYAML's scanner converts escapes and version numbers without checking them first.
        report.add(Location(1, 1), "", f"this is not readable as YAML ({type(error).__name__})")
    return None


def parser_events(text: str) -> list[yaml.Event]:
    """The events of a text as `read_yaml` parses it. Raises yaml.YAMLError."""
    try:
        return list(_events(text))
    except yaml.MarkedYAMLError:
        return list(_events(_tabs_as_spaces(text)))


def blame_odd_spaces(source: str | bytes, report: Report) -> None:
    """If a refused file has spaces that YAML takes for text, report only those.

    They change the structure, so the other errors would mislead.
    """
    text = text_of(source, Report(report.file)) if report else None
    if text and (odd_spaces := typos.odd_spaces(text)):
        report.clear()
        for location, message in odd_spaces:
            report.add(location, "", message)


def text_of(source: str | bytes, report: Report) -> str | None:
    """Return the text of a file. If it has none or is too long, report why and return None."""
    raw = source.encode("utf-8", "surrogatepass") if isinstance(source, str) else source
    if len(raw) > MAX_BYTES:
        report.add(
            Location(), "", f"the file has {len(raw):,} bytes; at most {MAX_BYTES:,} are read"
        )
        return None
    try:
        text = decoded(raw)
    except NotText as error:
        report.add(Location(error.line, error.column), "", str(error))
        return None
    if (stored := len(msgspec.json.encode(text)) - len('""')) > MAX_BYTES:
        message = f"the file takes {stored:,} bytes when stored; at most {MAX_BYTES:,} are allowed"
        report.add(Location(), "", message)
        return None
    return text


def _tabs_as_spaces(text: str) -> str:
    """Replace the tabs that YAML allows between tokens, because PyYAML refuses them.

    Tabs that indent stay, except in JSON. So do those in quoted texts and in blocks.
    """
    if "\t" not in text:
        return text
    is_json = text.lstrip().startswith("{")
    spaced = text.replace("\t", " ") if is_json else _TAB.sub(lambda tab: tab[1] or " ", text)
    parts: list[str] = []
    done = 0
    with suppress(yaml.YAMLError):  # the caller meets the error again, and reports it
        for event in _events(spaced):
            if isinstance(event, yaml.ScalarEvent) and event.style:
                start, end = _span(event)
                if event.style in ">|":  # without the header, and without blank lines at the end
                    end = start + len(text[start:end].rstrip())
                    start = start + len(text[start:end].partition("\n")[0])
                parts += spaced[done:start], text[start:end]
                done = end
    return "".join([*parts, spaced[done:]])


def _events(text: str) -> Iterator[yaml.Event]:
    """Yield the parser's events.

    If libyaml meets an error, the Python parser takes over from there. So an error reads the same
    in a file of any size.
    """
    parsed = 0
    if len(text) > LIBYAML_ABOVE and yaml.__with_libyaml__:
        try:
            for event in yaml.parse(text, Loader=yaml.CSafeLoader):
                yield event
                parsed += 1
            return
        except yaml.YAMLError:
            pass
    yield from islice(yaml.parse(text, Loader=yaml.SafeLoader), parsed, None)


class _Builder:
    """Builds the tree in one pass over the parser's events. MAX_DEPTH bounds the recursion.

    `source` is the text as typed: it may have tabs where `text` has spaces.
    """

    def __init__(self, text: str, source: str, report: Report) -> None:
        self._source = source
        self._had_tabs = text is not source
        self._events = _events(text)
        self._next = self._events.__next__
        self._report = report
        self._anchors: dict[str, _SizedNode] = {}
        self._aliased = 0

    def document(self, may_be_empty: bool) -> Table:
        """Return the file's top-level mapping. Raises _Refused, or an error of PyYAML."""
        top: Node | None = None
        for event in self._events:
            if isinstance(event, yaml.DocumentStartEvent):
                if top is not None:
                    self._refuse(event, "a second document starts here; a file holds one")
                top = self._node(self._next(), 1).node
        if top is None or (isinstance(top, Text) and top.plain and not top.text):
            if may_be_empty:
                return Table((), Location(1, 1))
            self._report.add(Location(1, 1), "", "the file is empty")
            raise _Refused
        if not isinstance(top, Table):
            kind = "a list" if isinstance(top, Items) else "a text"
            hint = typos.missing_space(top.text) if isinstance(top, Text) and top.plain else ""
            message = f"the file must be a mapping (`key: value`), not {kind}{hint}"
            self._report.add(top.location, "", message)
            raise _Refused
        return top

    def _node(self, event: yaml.Event, depth: int) -> _SizedNode:
        if isinstance(event, yaml.AliasEvent):
            return self._alias(event, depth)
        self._check_tag(event)
        if depth > MAX_DEPTH:
            self._refuse(event, f"the nesting is deeper than {MAX_DEPTH} levels")
        if isinstance(event, yaml.ScalarEvent):
            built = _SizedNode(self._value(event), 1, 1)
        elif isinstance(event, yaml.SequenceStartEvent):
            built = self._items(event, depth)
        else:
            built = self._table(event, depth)
        self._remember(event, built)
        return built

    def _value(self, event: yaml.ScalarEvent) -> Text:
        if event.style:
            return Text(event.value, False, _position(event), block=event.style in ">|")
        text = event.value
        end = _span(event)[1]
        # If tabs were replaced for the parser, take the value with its tabs from the source.
        typed = self._source[end - len(text) : end] if self._had_tabs else ""
        text = typed if typed and typed.replace("\t", " ") == text else text
        cut = _TIGHT_COMMENT.match(self._source, end) is not None
        return Text(text, True, _position(event), cut=cut)

    def _advice(self, start: yaml.Event) -> str:
        """Return the end of an error message, for a list or mapping where a text is needed."""
        flow = isinstance(start, CollectionStartEvent) and start.flow_style
        advice = typos.bracket(self._source, _span(start)[0]) if flow else ""
        return advice and f"; {advice}"

    def _remember(self, event: yaml.Event, built: _SizedNode) -> None:
        """Store the node under its anchor (`&name`), if it has one, for later aliases."""
        if isinstance(event, NodeEvent) and event.anchor:
            self._anchors[event.anchor] = built

    def _items(self, start: yaml.Event, depth: int) -> _SizedNode:
        built: list[_SizedNode] = []
        while not isinstance(event := self._next(), yaml.SequenceEndEvent):
            built.append(self._node(event, depth + 1))
        return _sized(
            Items(tuple(each.node for each in built), _position(start), self._advice(start)), built
        )

    def _table(self, start: yaml.Event, depth: int) -> _SizedNode:
        built: list[_SizedNode] = []
        entries: dict[str, tuple[Text, Node]] = {}
        while not isinstance(event := self._next(), yaml.MappingEndEvent):
            key = self._key(event)
            value = self._node(self._next(), depth + 1)
            built.append(value)
            if key.text in entries:
                first = entries[key.text][0].location.line
                self._report.add(
                    key.location,
                    "",
                    f"the key {shown(key.text)} appears twice, first on line {first}",
                )
            else:
                entries[key.text] = (key, value.node)
        return _sized(Table(tuple(entries.values()), _position(start), self._advice(start)), built)

    def _key(self, event: yaml.Event) -> Text:
        if not isinstance(event, yaml.ScalarEvent):
            problem = "a key must be a plain word, not a list, a mapping or an alias"
            self._refuse(event, problem + self._advice(event))
        self._check_tag(event)
        self._remember(event, _SizedNode(_text(event), 1, 1))
        if event.value == "<<" and not event.style:
            self._refuse(event, "merge keys (`<<`) are not supported; write the keys out")
        return _text(event)

    def _alias(self, event: yaml.AliasEvent, depth: int) -> _SizedNode:
        """Return the node that `*name` refers to, unless it makes the tree too large or deep."""
        name = event.anchor or ""
        target = self._anchors.get(name)
        if target is None:
            self._refuse(
                event,
                f"the alias {shown('*' + name)} has no anchor that ended before it; "
                "quote the value if it is text",
            )
        self._aliased += target.values
        if self._aliased > MAX_ALIASED_VALUES:
            self._refuse(event, f"aliases add more than {MAX_ALIASED_VALUES:,} values to the file")
        if depth + target.depth - 1 > MAX_DEPTH:
            self._refuse(event, f"the nesting is deeper than {MAX_DEPTH} levels")
        return target

    def _check_tag(self, event: yaml.Event) -> None:
        tag = event.tag if isinstance(event, _TAGGED) else None
        if tag is not None:
            self._refuse(
                event, f"the tag {shown(tag)} is not supported; quote the value if it is text"
            )

    def _refuse(self, event: yaml.Event, message: str) -> NoReturn:
        self._report.add(_position(event), "", message)
        raise _Refused


def _sized(node: Node, inside: list[_SizedNode]) -> _SizedNode:
    return _SizedNode(
        node,
        1 + sum(each.values for each in inside),
        1 + max((each.depth for each in inside), default=0),
    )


def _text(event: yaml.ScalarEvent) -> Text:
    return Text(event.value, not event.style, _position(event))


def _span(event: yaml.Event) -> tuple[int, int]:
    start: _Position | None = event.start_mark
    end: _Position | None = event.end_mark
    return (start.index, end.index) if start and end else (0, 0)


def _position(event: yaml.Event) -> Location:
    return _location(event.start_mark)


def _location(location: _Position | None) -> Location:
    return Location(location.line + 1, location.column + 1) if location else Location(1, 1)


def _location_at(text: str, index: int) -> Location:
    line = text.count("\n", 0, index) + 1
    return Location(line, index - (text.rfind("\n", 0, index) + 1) + 1)


def _bad_character(code: int) -> str:
    return f"the character U+{code:04X} is not allowed in YAML; escape it or remove it"
