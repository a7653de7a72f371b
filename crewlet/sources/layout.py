"""Read a chat post's layout, its blocks and attachments, as the text that a person sees.

The reader walks the JSON and takes every value except those of known settings, such as ids and
sizes. So a kind of block that it has never seen still gives its text.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from crewlet.sources import fields
from crewlet.sources.fields import Payload

MAX_CHARS: Final = 40_000
"""The limit for one post together with those that it forwards. It is Slack's limit for a text."""

MAX_VALUES: Final = 50_000
MAX_DEPTH: Final = 32

TOO_LONG: Final = "[the rest of the blocks and attachments is left out: too long]"
TOO_DEEP: Final = "[a part is left out: nested too deep]"

_SETTING: Final = re.compile(
    r"""(?:^|[_$])(?:
        ids?|ts|type|subtype|version|schema|team|html|bytes|length|cookie|expiration
      | style|size|width|height|weight|spacing|align|alignment|gap|flow|background|indent|offset
      | border|color|format|settings|config|icon|icon_url|emoji|mrkdwn_in|short|subname
      | confirm|integration|workflow|query|filter|submit|data_source|accessibility_label|fallback
      | (?:thumb|thumbnail|from|original|service|unfurl)_url
    )$""",
    re.VERBOSE,
)
"""Matches the keys whose values a chat does not show as text, by how they end."""

_CAMEL_HUMP: Final = re.compile(r"(?<=[a-z])(?=[A-Z])")
_FIRST: Final = (
    *("pretext", "service_name", "author_name", "header", "title", "subtitle", "label"),
    *("alt_text", "text", "description", "body", "fields"),
)
_ORDER: Final = {key: at for at, key in enumerate(_FIRST, -len(_FIRST))} | {"footer": 1}
"""Sorts an object's keys as a chat shows them: those of _FIRST, all others, then the footer."""

_LINKS: Final = (
    ("author_name", "author_link"),
    ("title", "title_link"),
    ("title", "title_url"),
    ("text", "url"),
    ("title", "url"),
    ("alt_text", "image_url"),
    ("alt_text", "url"),
)
"""Pairs of keys: the one with a link's label, and the one with its URL."""

_MARKS: Final[Mapping[str, str]] = {
    "image_url": "[image]",
    "options": "[options]",
    "initial_option": "[selected]",
    "initial_options": "[selected]",
    "selected_options": "[selected]",
}
_REFERENCES: Final[Mapping[str, tuple[str, str]]] = {
    "user": ("user_id", "<@{}>"),
    "usergroup": ("usergroup_id", "@{}"),
    "channel": ("channel_id", "#{}"),
    "broadcast": ("range", "@{}"),
    "emoji": ("name", ":{}:"),
    "date": ("fallback", "{}"),
    "file": ("external_id", "[file] {}"),
}
"""The elements that a chat shows as a name: the key that has it, and its form."""

_RUNS: Final = frozenset({"rich_text_section", "rich_text_quote", "rich_text_preformatted"})
"""Types whose elements are pieces of one text. They may split a word, so no space is added."""

_STYLE: Final = re.compile(r"[*_~`]")


class LayoutReader:
    """Reads the layouts of one post, within one set of limits.

    `markup` makes a string readable. It also gets the `type` of the string's object."""

    def __init__(self, markup: Callable[[str, str], str] = lambda text, _: text) -> None:
        self._markup = markup
        self._chars_left = MAX_CHARS
        self._values_left = MAX_VALUES

    def read(self, parts: Iterable[object]) -> str:
        """Return the text of blocks and attachments. It says where something is left out."""
        present = [part for part in parts if part]
        if not present:
            return ""
        text = self._value(present, "", 0)
        kept = text[: self._chars_left]
        self._chars_left -= len(kept)
        is_cut = len(kept) < len(text) or self._values_left < 0
        return _lines((kept, TOO_LONG)) if is_cut else kept

    def _counted[T](self, values: Iterable[T]) -> Iterator[T]:
        """Yield values until the post's budget of MAX_VALUES is used up."""
        for value in values:
            self._values_left -= 1
            if self._values_left < 0:
                return
            yield value

    def _value(self, value: object, kind: str, depth: int) -> str:
        """Return the text of any JSON value. `kind` is the `type` of the object around it."""
        if isinstance(value, str):
            return self._markup(value, kind)
        if value is None or isinstance(value, bool):
            return ""
        if not isinstance(value, list | dict):
            return str(value)
        if depth > MAX_DEPTH:
            return TOO_DEEP
        if isinstance(value, dict):
            return self._object(value, depth + 1)
        return _lines(self._each(value, kind, depth))

    def _each(self, values: object, kind: str, depth: int) -> list[str]:
        entries = values if isinstance(values, list) else [values]
        return [self._value(entry, kind, depth + 1) for entry in self._counted(entries)]

    def _object(self, node: Payload, depth: int) -> str:
        """Return the texts of an object's shown keys, in the order of a chat."""
        kind = fields.short(node, "type")
        if name := _reference(node, kind):
            return name
        keys = [key for key in self._counted(node) if _is_shown(key, node)]
        keys.sort(key=lambda key: _ORDER.get(key, 0))
        parts = {key: text for key in keys if (text := self._part(node, key, kind, depth))}
        if not kind and parts.keys() <= {"image_url"}:
            # An attachment without any text, or with only an image, has a summary in `fallback`.
            parts["fallback"] = self._markup(fields.text(node, "fallback"), kind)
        if kind == "text" and parts.keys() == {"text"}:  # it may be the space between two words
            return _decorated(parts["text"], node, kind)
        return _decorated(_joined(parts, kind), node, kind)

    def _part(self, node: Payload, key: str, kind: str, depth: int) -> str:
        """Return the text of one key of an object. Lists, tables and options keep their shape."""
        value = node[key]
        if key == "elements" and kind in _RUNS:
            return "".join(self._each(value, kind, depth))
        if key == "elements" and kind == "rich_text_list":
            return _listed(self._each(value, kind, depth), node)
        if key == "rows" and isinstance(value, list):
            return _lines(_row(self._each(row, kind, depth + 1)) for row in self._counted(value))
        if key.endswith("options") and value:
            return _row(self._each(value, kind, depth))
        return self._value(value, kind, depth)


def _is_shown(key: str, node: Payload) -> bool:
    if key in ("name", "value") and node.get("text") and "title" not in node:
        return False  # what a button or an option sends back to its app
    return not _SETTING.search(_CAMEL_HUMP.sub("_", key[-32:]).lower())


def _reference(node: Payload, kind: str) -> str:
    """Return the name of a user, channel, emoji or file element; '' for any other element."""
    if "mimetype" in node:
        return f"[file] {fields.short(node, 'name')} {fields.short(node, 'permalink')}".strip()
    if kind not in _REFERENCES:
        return ""
    key, form = _REFERENCES[kind]
    name = fields.short(node, key)
    return form.format(name) if name else ""


def _joined(parts: dict[str, str], kind: str) -> str:
    """Put each link beside its label, and a field's value beside its title."""
    for label, link in _LINKS:
        if label in parts and link in parts:
            parts[label] = linked(parts[label], parts.pop(link))
    for label in ("title", "label"):
        if label in parts and "value" in parts:
            parts[label] = f"{parts[label].removesuffix(':')}: {parts.pop('value')}"
    if "image_url" in parts and parts["image_url"] in parts.get("text", "").split():
        del parts["image_url"]
    if kind != "image":  # `_decorated` marks an image as a whole
        parts |= {key: f"{mark} {parts[key]}" for key, mark in _MARKS.items() if key in parts}
    return _lines(dict.fromkeys(parts.values()))


def _decorated(text: str, node: Payload, kind: str) -> str:
    """Add what a person can tell from the look. Some alerts show their state only by a colour."""
    if not text.strip():
        return text
    if kind in ("image", "button"):
        return f"[{kind}] {text}"
    if fields.flag(node, "style", "strike"):
        return f"~{text}~"
    color = fields.name(node, "color") or fields.name(node, "accent_color")
    return f"{text}\n[color: {color}]" if color else text


def _listed(items: list[str], node: Payload) -> str:
    if fields.text(node, "style") != "ordered":
        return _lines(f"- {item}" for item in items)
    first = (fields.number(node, "offset") or 0) + 1
    return _lines(f"{number}. {item}" for number, item in enumerate(items, first))


def _row(cells: Iterable[str]) -> str:
    return " | ".join(cell.replace("\n", " ") for cell in cells)


def _lines(texts: Iterable[str]) -> str:
    return "\n".join(text.strip("\n") for text in texts if text.strip())


def linked(label: str, url: str) -> str:
    """Return `label (url)`, or one of them if the label spells out the address."""
    if url in label.split() or url in (f"mailto:{label}", f"tel:{label}"):
        return label
    return url if label in ("", url.partition("://")[2]) else f"{label} ({url})"


def beyond(text: str, layout: str) -> str:
    """Return the layout without the lines that repeat the post's text.

    A line that repeats only a part of the text is dropped only at the top of the layout, because
    further down it may be a heading. A line that repeats the whole text is dropped anywhere.
    """
    if not layout:
        return ""
    text_phrase = _phrase(text[:MAX_CHARS])
    lines = layout.split("\n")
    # Find the top lines in the text, one after the other. The first that is missing ends the top.
    at = 0
    for index, line in enumerate(lines):
        phrase = _phrase(line)
        if (at := text_phrase.find(phrase, at)) < 0:
            return "\n".join(one for one in lines[index:] if not one or _phrase(one) != text_phrase)
        at += len(phrase) - 1  # its last space is also the first of the next phrase
    return ""


def merged(text: str, layout: str) -> str:
    """Join a bot's text and its layout, without what the one repeats of the other."""
    rest = beyond(text, layout)
    if not rest:
        return text
    return layout if _phrase(text) in _phrase(layout) else f"{text}\n{rest}"


def _phrase(text: str) -> str:
    """Return the words without their style, each between spaces."""
    return " ".join(("", *_STYLE.sub("", text).split(), ""))
