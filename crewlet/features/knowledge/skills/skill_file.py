"""Reads and writes SKILL.md, as https://agentskills.io/specification defines it. No I/O."""

import json
import re
import unicodedata
from collections.abc import Mapping
from typing import Final

import yaml
from msgspec import Struct
from msgspec.structs import replace

from crewlet.features.knowledge.pages.folder.page_file import BadFile, front_matter

MAX_CHARS: Final = 100_000
MAX_NAME: Final = 64
MAX_LENGTHS: Final = {"description": 2048, "compatibility": 500}
"""The most characters of these fields.

The standard allows only 1,024 for a description, but published skills exceed that.
"""

TOOLS: Final = "crewlet-tools"
SEATS: Final = "crewlet-seats"

_METADATA: Final = "metadata"
_STANDARD: Final = ("name", "description", "license", "compatibility", "allowed-tools")
_PROSE: Final = re.compile(
    r"^((?:description|compatibility|license|argument-hint|when_to_use):) (.+)$(?!\n[ \t])", re.M
)
"""A line of the front matter whose value is free text, and does not go on in the next line."""

_CUT_AT_HASH: Final = re.compile(r"""\s*+(?:[^"'|>&*!].*\s)?#""")
"""A value without quotes that YAML would cut at a `#`, taking the rest for a comment."""

_NOT_STRICT: Final = (
    yaml.FlowMappingStartToken,
    yaml.FlowSequenceStartToken,
    yaml.AnchorToken,
    yaml.TagToken,
)
"""The YAML that the standard's validator refuses: `{...}`, `[...]`, anchors and tags."""


class BadSkill(Exception):
    """An invalid skill. The message says what is wrong, and how to correct it."""


class SkillFile(Struct, frozen=True):
    """A parsed SKILL.md.

    `fields` has the standard's keys of the front matter. `metadata` has those below `metadata:`,
    and any others that the standard does not know.
    """

    fields: Mapping[str, str]
    metadata: Mapping[str, str]
    body: str

    @property
    def name(self) -> str:
        return self.fields["name"]

    @property
    def description(self) -> str:
        return " ".join(self.fields["description"].split())

    @property
    def tools(self) -> tuple[str, ...]:
        """The patterns of the tools before whose calls this skill must be read."""
        return _words(self.metadata.get(TOOLS, ""))

    @property
    def seats(self) -> tuple[str, ...]:
        """The handles to which the skill is limited. If empty, it is for all seats."""
        return tuple(one.removeprefix("@").lower() for one in _words(self.metadata.get(SEATS, "")))

    @property
    def is_on_request(self) -> bool:
        """Whether the skill's author wants it used only when a person asks for it."""
        return self.metadata.get("disable-model-invocation", "").lower() in ("true", "yes", "on")

    def is_for(self, handle: str) -> bool:
        return not self.seats or handle in self.seats

    def for_seats(self, *handles: str) -> SkillFile:
        """Return a copy that is limited to these seats. Without handles, it is for all seats."""
        rest = {key: value for key, value in self.metadata.items() if key != SEATS}
        return replace(self, metadata=rest | ({SEATS: " ".join(handles)} if handles else {}))

    def text(self) -> str:
        lines = [f"{key}: {_scalar(value)}" for key, value in self.fields.items()]
        lines += [f"{_METADATA}:"] if self.metadata else []
        lines += [f"  {_scalar(key)}: {_scalar(value)}" for key, value in self.metadata.items()]
        return "\n".join(["---", *lines, "---", self.body])


def parse(text: str) -> SkillFile:
    """Parse and check the text of a SKILL.md. Raises BadSkill."""
    if len(text) > MAX_CHARS:
        fix = "move details into other Markdown files of the skill"
        raise BadSkill(f"it has {len(text):,} characters, and the limit is {MAX_CHARS:,}; {fix}")
    try:
        _, entries, body = front_matter(_with_quotes(text))
    except BadFile as error:
        raise BadSkill(f"line {error.line}: {error}") from None
    top_level = _mapping(entries)
    nested = top_level.pop(_METADATA, None)
    if not isinstance(nested, yaml.MappingNode) and nested is not None and nested.value:
        raise BadSkill("`metadata` must have one `key: value` on each indented line")
    in_metadata = _mapping(nested.value or []) if nested is not None else {}
    _check_own_keys(top_level, in_metadata)
    fields: dict[str, str] = {
        key: _text(key, top_level.pop(key)) for key in _STANDARD if key in top_level
    }
    metadata = {key: _text(key, node) for key, node in (top_level | in_metadata).items()}
    skill = SkillFile(fields, metadata, body)
    _check(skill)
    return skill


def _with_quotes(text: str) -> str:
    """Put quotes around the one-line values of the front matter that YAML would refuse or cut.

    Examples are `Use it for: tests` and `Posts to #news`. Other programs read such a value as plain
    text, so published skills have them.
    """
    is_valid = _is_yaml(text)

    def quoted(entry: re.Match[str]) -> str:
        is_whole = is_valid or _is_yaml(f"---\n{entry[0]}\n---\n")
        # After a licence, `#` does begin a comment.
        is_cut = entry[1] != "license:" and _CUT_AT_HASH.match(entry[2])
        if is_whole and not is_cut:
            return entry[0]
        return f"{entry[1]} {_scalar(entry[2].strip())}"

    end = text.find("\n---", text.find("---"))
    return _PROSE.sub(quoted, text[:end], count=10) + text[end:]


def _is_yaml(text: str) -> bool:
    try:
        front_matter(text)
    except BadFile:
        return False
    return True


def portable(text: str) -> str:
    """Return the text as the standard's validator accepts it; unchanged if it does already."""
    skill = parse(text)
    if _with_quotes(text) != text:
        return skill.text()
    block, entries, _ = front_matter(text)
    is_strict = (
        text.startswith("---")
        and "---" not in block
        and text.partition(block)[2].startswith("---")
        and all(key.value in (*_STANDARD, _METADATA) for key, _ in entries)
        and not any(isinstance(token, _NOT_STRICT) for token in yaml.scan(block))
    )
    return text if is_strict else skill.text()


def check_name(name: str) -> None:
    """Raise BadSkill unless the standard allows this name."""
    words = unicodedata.normalize("NFKC", name).split("-")
    if len(name) > MAX_NAME or name != name.lower() or not all(word.isalnum() for word in words):
        rule = f"up to {MAX_NAME} lower-case letters and digits, with single hyphens between them"
        raise BadSkill(f"{name[:80]!r} is not a name for a skill: use {rule}")


def _check(skill: SkillFile) -> None:
    for key in ("name", "description"):
        if not skill.fields.get(key):
            raise BadSkill(f"the front matter needs a `{key}`")
    check_name(skill.name)
    for key, most in MAX_LENGTHS.items():
        if (length := len(skill.fields.get(key, ""))) > most:
            raise BadSkill(f"`{key}` has {length:,} characters, and the limit is {most:,}")
    for key in (TOOLS, SEATS):
        if key in skill.metadata and not _words(skill.metadata[key]):
            raise BadSkill(f"`{key}` is empty; fill it or remove it")


def _check_own_keys(top: Mapping[str, yaml.Node], metadata: Mapping[str, yaml.Node]) -> None:
    """Raise BadSkill for a key that begins with `crewlet` but is misspelt or misplaced.

    If it were ignored, the skill would silently go to all seats, or apply to no tool.
    """
    other_keys = [key for key in metadata if key not in (TOOLS, SEATS)]
    for key, node in top.items():
        inner = node.value if isinstance(node, yaml.MappingNode) else ()
        other_keys += [key, *(str(one.value) for one, _ in inner)]
    for key in other_keys:
        if key.lower().startswith("crewlet"):
            known = f"`{TOOLS}` and `{SEATS}`, indented below `metadata:`"
            raise BadSkill(f"`{key[:80]}` is not understood; crewlet reads {known}")


def _mapping(entries: list[tuple[yaml.Node, yaml.Node]]) -> dict[str, yaml.Node]:
    found: dict[str, yaml.Node] = {}
    for key, node in entries:
        if not isinstance(key.value, str):
            raise BadSkill("each key of the front matter must be a word")
        if found.setdefault(key.value, node) is not node:
            raise BadSkill(f"`{key.value[:80]}` is given twice")
    return found


def _text(key: str, node: yaml.Node) -> str:
    """Return a value of the front matter as text.

    The standard has only text values, but other programs also write lists and mappings.
    """
    if isinstance(node, yaml.ScalarNode):
        return str(node.value).strip()
    if key in ("name", "description"):
        raise BadSkill(f"`{key}` must be one text; put it in double quotes")
    if all(isinstance(one, yaml.ScalarNode) for one in node.value):
        return " ".join(one.value for one in node.value)
    if key in (TOOLS, SEATS):
        raise BadSkill(f"`{key}` must be a text with names, separated by spaces")
    return str(yaml.serialize(node, allow_unicode=True)).strip()


def _words(text: str) -> tuple[str, ...]:
    return tuple(re.findall(r"[^\s,;]+", text))


def _scalar(value: str) -> str:
    """Write a text as a YAML value.

    `---` is escaped, because the standard's validator ends the front matter there, even inside
    quotes.
    """
    if re.fullmatch(r"[a-z]+(-[a-z]+)+", value):
        return value
    quoted = json.dumps(value, ensure_ascii=False).replace("---", "--\\u002d")
    return "".join(c if c.isprintable() else f"\\U{ord(c):08x}" for c in quoted)
