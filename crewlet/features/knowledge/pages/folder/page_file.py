"""Reads and writes one Markdown file: YAML front matter, then the body."""

import json
import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from datetime import date
from typing import Final

import yaml
from msgspec import Struct

from crewlet.common.text_files import OR_NAME_IT, NotText, decoded
from crewlet.company.typos import odd_spaces

ID: Final = "crewlet_id"
KEYS: Final = ("title", ID, "owner", "review_by")
"""The keys of the front matter that crewlet reads. Any others stay in the page's text."""

MAX_FRONT_MATTER_CHARS: Final = 64 * 1024
"""Larger front matter is not parsed: YAML takes seconds for each megabyte."""

_BLOCK: Final = re.compile(
    r"\A(\s*?^---[ \t]*\n)(.*?)(^(?:---|\.\.\.)[ \t\r]*(?:\n|\Z))", re.S | re.M
)
"""Front matter. The groups are its opening line, its YAML and its closing line."""

_OPENING: Final = re.compile(r"\A\s*?^---[ \t]*\n\s*[\w-]+:(?:\s|$)", re.M)
"""The start of front matter: a line `---` and then a key."""

_OWN_KEY: Final = re.compile(
    r"""^[ \t{]*["']?(title|crewlet[ _-]id|owner|review[ _-]by)["']?[ \t]*:""", re.M | re.I
)
"""A line with one of KEYS. Front matter without one is not parsed, and so may be invalid."""

_YAML_ERRORS: Final = (yaml.YAMLError, RecursionError, ValueError, OverflowError)
_DATE: Final = re.compile(r"(\d{4})[-/.](\d\d?)[-/.](\d\d?)(?:[T ]00:00(?::00(?:\.0+)?)?Z?)?")


class BadFile(Exception):
    """A file cannot be imported, because of `problem` in `line`."""

    def __init__(self, line: int, problem: str) -> None:
        super().__init__(problem)
        self.line = line


class PageFile(Struct, frozen=True):
    """A parsed Markdown file.

    - `fields` has the values of crewlet's `KEYS` in the front matter, with '' for null.
    - `lines` has the line number of each of those keys.
    - `body` is the rest of the file, including any other front matter.
    - `warnings` describe likely mistakes that do not stop an import.
    """

    fields: Mapping[str, str]
    lines: Mapping[str, int]
    body: str
    warnings: tuple[str, ...] = ()


def decode(data: bytes, encoding: str = "utf-8") -> str:
    """Return the text of a file. Raises BadFile.

    Windows and old Mac line ends become line feeds, unless the first line with text ends in a bare
    line feed, as it does in each exported file."""
    try:
        text = decoded(data, encoding)
    except NotText as error:
        raise BadFile(error.line, f"{error}, {OR_NAME_IT}") from None
    if "\r" in text.lstrip(" \t\n").partition("\n")[0]:
        return text.replace("\r\n", "\n").replace("\r", "\n")
    return text


def parse(text: str, ignore: Collection[str] = ()) -> PageFile:
    """Split off crewlet's keys of the front matter, except `ignore`. Raises BadFile."""
    block = _BLOCK.match(text)
    if block is None and _OPENING.match(text):
        raise BadFile(1, "the front matter that starts here has no closing line ---")
    if block is None or not _OWN_KEY.search(block[2]):
        return PageFile({}, {}, text)
    first_line = block[1].count("\n") + 1
    fields: dict[str, str] = {}
    lines: dict[str, int] = {}
    other_yaml = ""
    copied_to = 0
    warnings = []
    for key, value in _entries(block[2], first_line):
        name = re.sub(r"[\s-]+", "_", str(key.value).strip().lower())
        if name not in KEYS or name in ignore:
            continue
        line = first_line + block[2].count("\n", 0, key.start_mark.index)
        if name in fields:
            raise BadFile(line, f"{name} is given twice, here and in line {lines[name]}")
        fields[name] = _value(name, value, line)
        lines[name] = line
        # Keep the YAML before this key, and skip the lines of the key and its value.
        other_yaml += block[2][copied_to : block[2].rfind("\n", 0, key.start_mark.index) + 1]
        copied_to = block[2].index("\n", value.end_mark.index - 1) + 1
        is_plain = isinstance(value, yaml.ScalarNode) and value.style is None
        if name == "title" and is_plain and "#" in block[2][value.end_mark.index : copied_to]:
            warnings.append(f"line {line}: # starts a comment; put the title in double quotes")
    other_yaml += block[2][copied_to:]
    kept = block[1] + other_yaml + block[3] if other_yaml.strip() or not fields else ""
    return PageFile(fields, lines, kept + text[block.end() :], tuple(warnings))


def front_matter(text: str) -> tuple[str, list[tuple[yaml.Node, yaml.Node]], str]:
    """Return the YAML, its keys with their values, and the text after it. Raises BadFile."""
    if (block := _BLOCK.match(text)) is None:
        problem = "has no closing line ---" if _OPENING.match(text) else "is missing"
        raise BadFile(1, f"the front matter, between two lines ---, {problem}")
    return block[2], _entries(block[2], block[1].count("\n") + 1), text[block.end() :]


def aliases(body: str) -> list[str]:
    """Return the other names that Obsidian's key `aliases` gives a file."""
    block = _BLOCK.match(body)
    with suppress(BadFile):
        for key, value in _entries(block[2], 1) if block and "alias" in block[2] else ():
            if key.value in ("aliases", "alias"):
                nodes = value.value if isinstance(value, yaml.SequenceNode) else [value]
                return [node.value for node in nodes if isinstance(node, yaml.ScalarNode)]
    return []


def _entries(block: str, first_line: int) -> list[tuple[yaml.Node, yaml.Node]]:
    """Return the keys and values of the front matter as YAML nodes. Raises BadFile.

    They are not converted to Python values, so `title: 2024` and `title: No` stay text.
    """
    if len(block) > MAX_FRONT_MATTER_CHARS:
        raise BadFile(1, f"the front matter has more than {MAX_FRONT_MATTER_CHARS:,} characters")
    try:
        root = yaml.compose(block, Loader=yaml.SafeLoader)
    except yaml.reader.ReaderError as error:
        line = first_line + block.count("\n", 0, error.position)
        character = f"U+{ord(block[error.position]):04X}"
        raise BadFile(line, f"YAML does not allow the character {character}; remove it") from None
    except _YAML_ERRORS as error:
        _blame_odd_space(block, first_line)
        mark = error.problem_mark if isinstance(error, yaml.MarkedYAMLError) else None
        problem = error.problem if isinstance(error, yaml.MarkedYAMLError) else "bad characters"
        raise BadFile(
            first_line + (block.count("\n", 0, mark.index) if mark else 0),
            f"the front matter is not valid YAML ({problem}); indent with spaces, and put a "
            "value that contains : or starts with a symbol in double quotes",
        ) from None
    if not isinstance(root, yaml.MappingNode) or root.flow_style:
        _blame_odd_space(block, first_line)
        raise BadFile(first_line, "the front matter must have one `key: value` on each line")
    return list(root.value)


def _blame_odd_space(block: str, first_line: int) -> None:
    """Raise BadFile if the YAML has an unusual space character, such as a no-break space.

    Such a space changes the structure, so the parser's own error would mislead.
    """
    for mark, problem in odd_spaces(block)[:1]:
        raise BadFile(first_line + mark.line - 1, problem) from None


def _value(name: str, node: yaml.Node, line: int) -> str:
    """Return the value of one of KEYS in its normal form, or '' for null. Raises BadFile."""
    if not isinstance(node, yaml.ScalarNode):
        raise BadFile(line, f"{name} must be one value; put it in double quotes")
    text = "" if node.tag.endswith(":null") else str(node.value).strip()
    if name == "owner":
        return text.removeprefix("@").lower()
    if name != "review_by" or not text:
        return text
    if found := _DATE.fullmatch(text):
        with suppress(ValueError):
            return date(*map(int, found.groups())).isoformat()
    raise BadFile(line, f"review_by is {text[:40]!r}; write a date as YYYY-MM-DD")


def render(fields: Mapping[str, str], body: str) -> str:
    """Return the text from which `parse` gets exactly these fields and this body."""
    own = "".join(f"{name}: {_scalar(name, value)}\n" for name, value in fields.items())
    if body.startswith("---\n"):
        merged = f"---\n{own}{body[4:]}"
        with suppress(BadFile):
            again = parse(merged)
            if (again.fields, again.body) == (fields, body):
                return merged
    return f"---\n{own}---\n{body}"


def _scalar(name: str, value: str) -> str:
    """Write a value without quotes if other programs also read that as the same text."""
    with suppress(BadFile, ValueError):
        [(_, node)] = _entries(f"key: {value}", 1)
        if name == "review_by" or (node.tag, node.value) == ("tag:yaml.org,2002:str", value):
            return value
    quoted = json.dumps(value, ensure_ascii=False)
    return re.sub("[\ufeff\ufffe\uffff]", lambda char: f"\\u{ord(char[0]):04x}", quoted)
