"""Reads a section of a file: refuses unknown keys, expands variables and converts values.

An invalid value is reported and left out. Reading continues, so that one run finds all problems.
"""

import re
import shlex
from collections.abc import Collection, Mapping
from typing import Final

from msgspec import Struct, structs

from crewlet.company import scalars, typos
from crewlet.company.environment import (
    APP_REFERENCE,
    BadVariable,
    Missing,
    Unset,
    expand,
    has_reference,
    referenced,
)
from crewlet.company.key import Key, Section
from crewlet.company.problems import Location, Report, nearest, shown
from crewlet.company.secret import Masked, Secret
from crewlet.company.yaml import Items, Node, Table, Text

_NAME: Final = re.compile(r"[a-z0-9][a-z0-9_-]{0,62}")
_FILTER: Final = re.compile(r"[a-z][a-z0-9_]{0,62}")
Filters = Mapping[str, str]
_LINE: Final = Key(about="")
_TEXT: Final = Key(shape="text", about="")
_CONTAINERS: Final = frozenset(
    {"table", "named", "tables", "lines", "command", "filters", "mapping"}
)


def is_filter(name: str) -> bool:
    """Whether `name` is valid for an event filter or a node label."""
    return _FILTER.fullmatch(name) is not None


class SectionValues:
    """The valid values of one YAML mapping, by the main spelling of each key.

    The getters (`line`, `number`, `record` and so on) return an empty value or the default for a
    key that is missing or invalid.
    - `location`, `path`: where the mapping is, as a position in the file and as in
      `roles[0].contact`.
    - `table`: the name of the section that defines its keys, such as `role`.
    - `locations`: the position of each key's value, even of an invalid one.
    - `typed`: each scalar value as written, before variables are expanded.
    - `texts`: the keys of the shape `text`.
    - `removed`: whether the file gives `none` in place of this named table.
    - `variables`: for a key of the shape `mapping`, the environment variables that its values use.
    """

    def __init__(self, location: Location, path: str, table: str = "") -> None:
        self.location = location
        self.path = path
        self.table = table
        self.values: dict[str, object] = {}
        self.locations: dict[str, Location] = {}
        self.typed: dict[str, str] = {}
        self.texts: set[str] = set()
        self.removed = False
        self.variables: dict[str, Secret] = {}

    def has(self, key: str) -> bool:
        """Whether the key is in the file, even if its value is invalid."""
        return key in self.locations

    def line(self, key: str) -> str:
        value = self.values.get(key, "")
        return value if isinstance(value, str) else ""

    def lines(self, key: str) -> tuple[str, ...]:
        value = self.values.get(key, ())
        return value if isinstance(value, tuple) else ()

    def number(self, key: str, default: float) -> float:
        value = self.values.get(key, default)
        return value if isinstance(value, int | float) else default

    def flag(self, key: str, default: bool = False) -> bool:
        return self.values.get(key, default) is True

    def secret(self, key: str) -> Secret | None:
        value = self.values.get(key)
        return value if isinstance(value, Secret) else None

    def filters(self, key: str) -> Filters:
        value = self.values.get(key)
        return value if isinstance(value, dict) else {}

    def record(self, key: str) -> SectionValues | None:
        value = self.values.get(key)
        return value if isinstance(value, SectionValues) else None

    def block(self, key: str) -> SectionValues:
        """Like `record`, but a missing table is an empty one."""
        return self.record(key) or SectionValues(self.location, self.path)

    def records(self, key: str) -> list[SectionValues]:
        value = self.values.get(key)
        return value if isinstance(value, list) else []

    def named(self, key: str) -> Mapping[str, SectionValues]:
        value = self.values.get(key)
        return value if isinstance(value, _NamedSections) else {}

    def onto[S: Struct](self, defaults: S, **fields: object) -> S:
        """Return a copy of `defaults` in which each key of the file sets the field of that name.

        `fields` override both. A value of the shape `text` is stripped of white space.
        """
        stated = {
            key: self.line(key).strip() if key in self.texts else value
            for key, value in self.values.items()
            if key in defaults.__struct_fields__
        }
        return structs.replace(defaults, **stated | fields)

    def at(self, key: str) -> tuple[Location, str]:
        """Return the position and path of a key's value; the mapping's position if missing."""
        return self.locations.get(key, self.location), joined(self.path, key)

    def written(self, key: str) -> str:
        """Return the value as typed, quoted for a message. Variables are not expanded."""
        return shown(self.typed.get(key, ""))


class _NamedSections(dict[str, SectionValues]):
    """Sections under user-chosen names."""


class SectionReader:
    """Converts YAML nodes to SectionValues according to the key specifications."""

    def __init__(
        self,
        sections: Mapping[str, Section],
        env: Mapping[str, str],
        report: Report,
        apps: Collection[str] = (),
    ) -> None:
        self._apps = apps
        self._sections = sections
        self._env = env
        self._report = report

    def record(self, table: Table, section: str, path: str = "") -> SectionValues:
        """Read `table` by the keys of `section`, and add each problem to the report.

        `path` locates the table in messages, as in `roles[0]`.
        """
        keys = self._sections[section]
        record = SectionValues(table.location, path, section)
        for word, node in table.entries:
            name = _canonical(word.text, keys)
            if name is None:
                self._unknown(word, section, path)
            elif record.has(name):
                self._report.add(
                    word.location,
                    joined(path, word.text),
                    f"this is another spelling of {name!r}, which is also given; keep one",
                )
            else:
                self._entry(record, name, keys[name], node)
        for name, key in keys.items():
            if key.required and not record.has(name):
                self._report.add(
                    table.location, path, f"the key {name!r} is missing" + _example(name, key)
                )
        return record

    def _unknown(self, word: Text, section: str, path: str) -> None:
        """Report an unknown key, with a hint at what was probably meant."""
        keys = self._sections[section]
        known = [*keys, *(each for key in keys.values() for each in key.spellings)]
        hint = nearest(word.text, known) or f"; known here: {', '.join(keys)}"
        if word.text.startswith("-") and word.text[1:] in known:
            hint = typos.DASH
        elif has_reference(word.text):
            hint = "; variables are expanded only in values, not in keys"
        self._report.add(
            word.location,
            joined(path, _segment(word.text)),
            f"unknown key {shown(word.text)}{hint}",
        )

    def _entry(self, record: SectionValues, name: str, key: Key, node: Node) -> None:
        """Store one key's position in `record`, and its value if that is valid."""
        record.locations[name] = node.location
        path = joined(record.path, name)
        if isinstance(node, Text):
            node = node if key.shape == "text" else _trimmed(node)
            record.typed[name] = node.text
            if node.plain and not node.text and key.shape in _CONTAINERS:
                if not key.required:
                    return  # everything below it is commented out
            elif key.shape == "command":
                self._split(record, name, key, node)
                return
        value = self._value(node, key, path)
        if value is not None:
            record.values[name] = value
            if key.shape == "text":
                record.texts.add(name)

    def _value(self, node: Node, key: Key, path: str) -> object | None:
        """Convert a node to the key's shape. None means that there is no usable value."""
        match key.shape, node:
            case "table", Table():
                return self.record(node, key.of, path)
            case "table", Text() if key.choices:
                return self._scalar(node, structs.replace(key, shape="line"), path)
            case "tables", Items():
                return self._tables(node, key, path)
            case "named", Table():
                return self._named(node, key, path)
            case "lines", Items():
                items = tuple(map(_trimmed, node.items))
                return self._lines(Items(items, node.location), path, key.choices)
            case "lines", Text() if key.instead and node.text == key.instead:
                return (key.instead,)
            case "command", Items():
                words = self._lines(node, path)
                return words if len(words) == len(node.items) else None
            case "filters", Table():
                return self._filters(node, path)
            case "mapping", Table() if key.item is not None:
                return self._mapping(node, key.item, path)
            case shape, Text() if shape not in _CONTAINERS:
                return self._scalar(node, key, path)
        hint = self._typo_hint(node, key) or self._example_hint(key, path.rpartition(".")[2])
        self._report.add(
            node.location, path, f"{_wanted(key)} is needed here, not {_kind(node)}{hint}"
        )
        return None

    def _typo_hint(self, node: Node, key: Key) -> str:
        """Return the typing mistake that gave a node its wrong shape, as the end of a message."""
        if key.shape in ("line", "text") and not isinstance(node, Text) and node.advice:
            return node.advice
        first = node.entries[0][0] if isinstance(node, Table) and node.entries else node
        if not isinstance(first, Text) or not first.plain:
            return ""
        if key.shape in ("tables", "lines") and (hint := typos.bad_dash(first.text)):
            return hint
        word, colon, _ = first.text.partition(":")
        return typos.COLON if colon and _canonical(word, self._sections.get(key.of, {})) else ""

    def _example_hint(self, key: Key, name: str) -> str:
        """Return an example of a list or mapping, as the end of a message; or ''."""
        if key.shape in ("lines", "filters", "mapping"):
            return _example(name, key)
        if key.of == "handler":
            return "; write `handler: {command: ./work.sh}` or `handler: {python: work:answer}`"
        if not key.of:
            return ""
        if not (inner := self._smallest_example(key.of)):
            return f"; its keys are {', '.join(self._sections[key.of])}"
        if key.shape == "tables":
            return f"; write each entry like `- {inner}`"
        return f"; for example `{name}: {f'{{NAME: {inner}}}' if key.shape == 'named' else inner}`"

    def _smallest_example(self, section: str) -> str:
        """Return a section's required keys, or else its first, with their examples."""
        keys = {name: key for name, key in self._sections[section].items() if key.example}
        names = [name for name, key in keys.items() if key.required] or list(keys)[:1]
        # `${NAME}` needs quotes inside braces.
        pairs = (f"{name}: {keys[name].example}" for name in names)
        inner = ", ".join(re.sub(r"\$\{\w+\}", r'"\g<0>"', pair) for pair in pairs)
        return f"{{{inner}}}" if inner else ""

    def _tables(self, node: Items, key: Key, path: str) -> list[SectionValues]:
        records = []
        for index, item in enumerate(node.items):
            inner = f"{path}[{index}]"
            if isinstance(item, Table):
                records.append(self.record(item, key.of, inner))
            else:
                hint = self._typo_hint(item, key) or self._example_hint(key, "")
                self._report.add(
                    item.location,
                    inner,
                    f"a mapping of keys is needed here, not {_kind(item)}{hint}",
                )
        return records

    def _named(self, node: Table, key: Key, path: str) -> _NamedSections:
        named = _NamedSections()
        for word, item in node.entries:
            inner = joined(path, _segment(word.text))
            if _NAME.fullmatch(word.text) is None:
                self._report.add(
                    word.location,
                    inner,
                    f"{shown(word.text)} is not a valid name: "
                    "use lower-case letters, digits, '-' and '_'",
                )
            elif isinstance(item, Table):
                named[word.text] = self.record(item, key.of, inner)
            elif key.removable and isinstance(item, Text) and item.text == "none":
                named[word.text] = SectionValues(item.location, inner)
                named[word.text].removed = True
            elif key.removable:
                wanted = "a mapping of keys or `none`"
                self._report.add(
                    item.location, inner, f"{wanted} is needed here, not {_kind(item)}"
                )
            else:
                self._report.add(
                    item.location, inner, f"a mapping of keys is needed here, not {_kind(item)}"
                )
        return named

    def _mapping(self, node: Table, item: Key, path: str) -> SectionValues:
        record = SectionValues(node.location, path)
        for word, value in node.entries:
            self._entry(record, word.text, item, value)
        names = (name for text in record.typed.values() for name in referenced(text))
        known = (name for name in names if name in self._env)
        record.variables = {name: Secret(self._env[name], name) for name in known}
        return record

    def _lines(self, node: Items, path: str, choices: tuple[str, ...] = ()) -> tuple[str, ...]:
        item_key = Key(about="", choices=choices) if choices else _TEXT
        values = [
            self._value(item, item_key, f"{path}[{index}]") for index, item in enumerate(node.items)
        ]
        return tuple(value for value in values if isinstance(value, str))

    def _filters(self, node: Table, path: str) -> Filters:
        filters: dict[str, str] = {}
        for word, value in node.entries:
            inner = joined(path, _segment(word.text))
            if not is_filter(word.text):
                self._report.add(
                    word.location,
                    inner,
                    f"{shown(word.text)} is not a valid name: "
                    "use lower-case letters, digits and '_'",
                )
            elif isinstance(text := self._value(_trimmed(value), _LINE, inner), str):
                filters[word.text] = text
        return filters

    def _split(self, record: SectionValues, name: str, key: Key, node: Text) -> None:
        """Split a command string into words before expansion, so a variable stays one word."""
        path = joined(record.path, name)
        self._warn_of_typing(node, path)
        if fault := _no_value_fault(node):
            self._report.add(node.location, path, fault)
            return
        try:
            words = shlex.split(node.text)
        except ValueError:
            self._report.add(node.location, path, "the command has an unclosed quote; write a list")
            return
        items = tuple(Text(word, False, node.location) for word in words)
        if (value := self._value(Items(items, node.location), key, path)) is not None:
            record.values[name] = value

    def _scalar(self, node: Text, key: Key, path: str) -> object | None:
        """Expand the variables in a scalar and convert it. Return None if either fails."""
        self._warn_of_typing(node, path, free=key.shape in ("line", "text") and not key.choices)
        if (
            key.shape == "line"
            and not node.text.isascii()
            and (doubt := typos.name_doubt(node.text))
        ):
            self._report.warn(node.location, path, doubt)
        fault = _no_value_fault(node)
        if not fault:
            try:
                apps = self._apps if key.takes_app else None
                value = expand(node.text, self._env, secret=key.shape == "secret", apps=apps)
            except Missing as missing:
                if isinstance(missing, Unset) and self._report.skip_unset:
                    self._report.skipped = True
                    return None
                if isinstance(missing, BadVariable):
                    self._report.add_variable(node.location, path, str(missing))
                    return None
                fault = str(missing)
            else:
                converted = _converted(value, node, key)
                if doubt := _doubt(converted, value, node, key):
                    self._report.warn(node.location, path, doubt)
                if not isinstance(converted, _Fault):
                    return converted
                fault = converted.message
        self._report.add(node.location, path, fault)
        return None

    def _warn_of_typing(self, node: Text, path: str, *, free: bool = True) -> None:
        """Warn of a value that a `#` comment cut short, and of doubtful non-ASCII characters.

        The first warning is only for `free` text, because only there may the `#` be meant as part
        of the value.
        """
        if node.cut and free:
            self._report.warn(node.location, path, typos.CUT)
        if node.plain and not node.text.isascii() and (doubt := typos.text_doubt(node.text)):
            self._report.warn(node.location, path, doubt)


def _trimmed[N: Node](node: N) -> N | Text:
    """Drop the line break that YAML adds to the end of a block (`>` or `|`)."""
    if isinstance(node, Text) and node.block:
        return structs.replace(node, text=node.text.rstrip("\n"))
    return node


class _Fault:
    def __init__(self, message: str) -> None:
        self.message = message


def _converted(value: str, node: Text, key: Key) -> object:
    """Return the expanded `value` in the key's shape, or a _Fault that says why it does not fit."""
    match key.shape:
        case "secret":
            return _secret(value, node)
        case "integer" | "number":
            number = scalars.number(value, key)
            return _Fault(_misread(node, scalars.bounds(key))) if number is None else number
        case "flag":
            flag = scalars.flag(value)
            return _Fault(_misread(node, "true or false")) if flag is None else flag
    if key.may_be_empty and not node.text:
        return ""
    fault = scalars.text_fault(value) if key.shape == "text" else scalars.line_fault(value)
    if fault:
        return _Fault(f"the text {shown(node.text)} {fault}" if node.text else "the text is empty")
    if edit := dict(key.removed).get(value):
        return _Fault(f"{shown(value)} is no longer a value of this key; {edit}")
    if key.choices and value not in key.choices:
        return _Fault(_misread(node, " or ".join(key.choices)) + nearest(value, key.choices))
    return value


def _doubt(converted: object, value: str, node: Text, key: Key) -> str:
    """Return a warning for a valid value that is probably a mistake, or ''.

    For example, `10.000` is read as ten, but its writer may mean ten thousand.
    """
    if isinstance(converted, Secret):
        return typos.secret_doubt(value)
    # Without a zero at the end, three decimals are likely meant, as in a price of 3.125.
    if isinstance(converted, float) and node.text.endswith("0"):
        fits = scalars.number(node.text.replace(".", ""), key) is not None
        return typos.thousands_doubt(node.text) if fits else ""
    return ""


def _secret(value: str, node: Text) -> object:
    if not has_reference(node.text):
        return _Fault(
            "a secret must not be written into the file; put it into an environment variable "
            "and write ${NAME} here"
        )
    if APP_REFERENCE.fullmatch(value):
        return Masked(value)
    return Secret(value, referenced(node.text)[0])


def _misread(node: Text, wanted: str) -> str:
    return f"{wanted} is needed here; read as the text {shown(node.text)}"


def _no_value_fault(node: Text) -> str:
    """Return an error message if YAML reads the node as 'no value', or else ''."""
    if not node.plain:
        return ""
    if not node.text:
        return "the key has no value; give it one, or leave the key out"
    if node.text in scalars.NOTHING:
        return (
            f"{node.text} is read as 'no value' by YAML; quote it ('{node.text}') if it is text, "
            "or leave the key out"
        )
    return ""


def _canonical(word: str, keys: Section) -> str | None:
    """Return the main spelling of the key `word`, or None if the section has no such key."""
    if word in keys:
        return word
    return next((name for name, key in keys.items() if word in key.spellings), None)


def _kind(node: Node) -> str:
    if isinstance(node, Items):
        return "a list"
    if isinstance(node, Table):
        return "a mapping"
    if node.plain and not node.text:
        return "nothing"
    # Do not repeat the text: it may be a secret that was indented one level too little.
    return "a text"


def _wanted(key: Key) -> str:
    nouns = {
        "table": "a mapping of keys",
        "named": "a mapping of names",
        "filters": "a mapping of keys",
        "mapping": "a mapping of names",
        "tables": "a list (`- ...`)",
        "lines": "a list (`- ...`)",
        "command": "a list (`- ...`)",
        "integer": scalars.bounds(key),
        "number": scalars.bounds(key),
        "flag": "true or false",
        "secret": "a reference like ${NAME}",
    }
    return nouns.get(key.shape, "text")


def _example(name: str, key: Key) -> str:
    return f"; for example `{name}: {key.example}`" if key.example else ""


def _segment(word: str) -> str:
    """Return a key as a part of a path in a message: quoted, unless it is a short plain word."""
    return word if re.fullmatch(r"[\w-]{1,40}", word) else shown(word)


def joined(path: str, key: str) -> str:
    """Join a path and a key: `roles[0]` and `handle` give `roles[0].handle`."""
    return f"{path}.{key}" if path else key
