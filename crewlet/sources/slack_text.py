"""Parse Slack's markup: mentions, readable text, blocks and attached files.

A message has a `text` in Slack's markup, and may have a layout: blocks and attachments. The layout
often repeats the text, so `body` adds only what it has `beyond` that.
"""

import re
from collections.abc import Iterator
from typing import Any, Final

from crewlet.sources import fields
from crewlet.sources.chat import distinct, prose, quoted
from crewlet.sources.fields import Payload
from crewlet.sources.layout import MAX_CHARS, LayoutReader, beyond, linked, merged
from crewlet.sources.quoting import with_attached

_ANGLE: Final = re.compile(r"<([^<>|]{1,2000})(?:\|([^<>]{0,2000}))?>")
"""Slack's markup for mentions and links: `<target>` or `<target|label>`."""

_USER: Final = re.compile(r"@([A-Z0-9_]{1,32})")
_TEAM: Final = re.compile(r"!subteam\^([A-Z0-9_]{1,32})")
_EVERYBODY: Final = frozenset({"!here", "!channel", "!everyone"})
_ESCAPES: Final = (("&lt;", "<"), ("&gt;", ">"), ("&amp;", "&"))
_WORD: Final = re.compile(r"[^\W_]+")
_LITERAL: Final = frozenset({"text", "raw_text", "link", "markdown"})
"""The types of elements whose text has neither Slack's markup nor its escapes."""

_FORWARD_FRAME: Final = re.compile(
    r"text|fallback|files|footer|color|(message_)?blocks|(author|channel)_.*"
)
"""The keys of a forwarded message that `_forwarded` reads separately, or that are no content."""

MAX_FILES: Final = 20


def called(text: str) -> Iterator[str]:
    """Yield the mentions outside code in order: member ids, and groups as `subteam:ID`."""
    for match in _ANGLE.finditer(prose(text)):
        if user := _USER.fullmatch(match[1]):
            yield user[1]
        elif team := _TEAM.fullmatch(match[1]):
            yield f"subteam:{team[1]}"


def groups(text: str) -> list[str]:
    """Return the id and, if Slack sent it, the handle of each user group that is mentioned."""
    if "<!subteam^" not in text:
        return []
    names: list[str] = []
    for match in _ANGLE.finditer(prose(text)):
        if team := _TEAM.fullmatch(match[1]):
            names += (team[1], (match[2] or "").removeprefix("@"))
    return list(distinct(filter(None, names)))


def calls_everybody(text: str) -> bool:
    """Return whether the text contains `@here`, `@channel` or `@everyone` outside code."""
    return any(match[1] in _EVERYBODY for match in _ANGLE.finditer(prose(text)))


def plain(text: str) -> str:
    """Replace links, channels and groups with their labels, and undo escapes.

    Members stay `<@U...>`, because a reply mentions them in the same form.
    """
    return _unescaped(_ANGLE.sub(_labelled, text))


def _unescaped(text: str) -> str:
    for escape, character in _ESCAPES:
        text = text.replace(escape, character)
    return text


def _readable(text: str, kind: str = "") -> str:
    """Like `plain`, but every link keeps its address. `kind` is the type of the text's element."""
    if kind in _LITERAL:
        return text
    return _unescaped(text if kind == "plain_text" else _ANGLE.sub(_with_link_address, text))


def _with_link_address(match: re.Match[str]) -> str:
    """Return one `<...>` as text. Unlike in `_labelled`, a link always keeps its address."""
    return _labelled(match) if match[1][0] in "@#!" else linked(match[2] or "", match[1])


def hidden_links(message: Payload) -> list[str]:
    """Return the link addresses that `plain` drops because they end with their label.

    For example, `<https://host/browse/ABC-1|ABC-1>` becomes just `ABC-1` there.
    """
    links = (
        _unescaped(target)
        for target, label in _ANGLE.findall(fields.text(message, "text")[:MAX_CHARS])
        if label and target.partition("://")[2][1:].endswith(label)
    )
    return list(dict.fromkeys(links))


def _labelled(match: re.Match[str]) -> str:
    """Return one `<...>` as text: `<#C1|general>` gives `#general`, and `<!here>` gives `@here`."""
    target = match[1]
    label = match[2] or ""
    if user := _USER.fullmatch(target):
        return f"<@{user[1]}>"
    if target.startswith("#"):
        return f"#{label or target[1:]}"
    if target.startswith("!"):
        return label or "@" + target[1:].partition("^")[0]
    return f"{label} ({target})" if label and not target.endswith(label) else label or target


def by_bot(message: Payload) -> bool:
    """Return whether an app, a webhook or one of our agents posted the message."""
    stated = (fields.at(message, key) for key in ("bot_id", "bot_profile"))
    return fields.text(message, "subtype") == "bot_message" or any(stated)


def body(message: Payload, otherwise: str) -> str:
    """Return the text, files, forwarded messages, blocks and attachments, or `otherwise`.

    In a person's message, the blocks and attachments are quoted."""
    written = fields.text(message, "text")
    text = plain(written)
    reader = LayoutReader(_readable)
    blocks = _without_copies(_entries(message, "blocks"), written)
    attachments = _entries(message, "attachments")
    # Only these may be forwarded messages. Any further attachments are read as layout.
    examined = attachments[: fields.MAX_ITEMS]
    not_forwarded = [entry for entry in examined if not _is_forwarded(entry)]
    layout = reader.read([*blocks, *not_forwarded, *attachments[len(examined) :]])
    added = ""
    if layout and by_bot(message):
        text = _bot_content(_readable(written), layout, has_blocks=bool(blocks))
    elif layout:
        added = beyond(_readable(written), layout)
    forwarded = (_forwarded(entry, reader) for entry in examined if _is_forwarded(entry))
    parts = [part for part in (text, *_file_lines(message), *forwarded) if part.strip()]
    return with_attached("\n".join(parts), added) or otherwise


def _bot_content(text: str, layout: str, *, has_blocks: bool) -> str:
    """Return the content of a bot's message, from its `text` and the text of its `layout`.

    Slack shows blocks in place of the text, which is usually their summary. So the text is dropped
    if the layout has all of its words.
    """
    is_summary = has_blocks and set(_WORD.findall(text)) <= set(_WORD.findall(layout))
    return layout if is_summary and beyond(text, layout) else merged(text, layout)


def _entries(payload: object, *path: str) -> list[Any]:
    """Return the value at the path as a list. A single object becomes a list of one."""
    value = fields.at(payload, *path)
    if isinstance(value, list):
        return value
    return [value] if isinstance(value, dict) else []


def _without_copies(blocks: list[Any], written: str) -> list[Any]:
    """Drop the `rich_text` blocks if they only repeat `written`, the message's text.

    Slack sends every message that a person types in both forms.
    """
    rich = [block for block in blocks if fields.text(block, "type") == "rich_text"]
    if not rich or not written.strip():
        return blocks
    letters = _letters(written)
    at = 0
    for piece in map(_letters, _typed(rich)):
        if (at := letters.find(piece, at)) < 0:
            return blocks
        at += len(piece)
    return [block for block in blocks if fields.text(block, "type") != "rich_text"]


def _typed(rich: list[Any]) -> Iterator[str]:
    """Yield the words and addresses of `rich_text` blocks in order.

    Mentions and emoji are left out, because they have other forms in the message's text.
    """
    stack = rich[::-1]
    while stack:
        node = stack.pop()
        stack += reversed(_entries(node, "elements"))
        if (kind := fields.text(node, "type")) in ("text", "link"):
            yield fields.text(node, "url" if kind == "link" else "text")


def _letters(text: str) -> str:
    """Return only the letters and digits, to compare a text with its `rich_text` copy.

    Escapes are removed first, because a typed `&amp;` is escaped once more in the text than in the
    copy.
    """
    return "".join(_WORD.findall(re.sub(r"&(?:amp;)*+(?:[lg]t;)?", "", text)))


def _is_forwarded(entry: object) -> bool:
    """Detect a forwarded or linked Slack message. Previews of web pages have neither flag."""
    return bool(fields.flag(entry, "is_share") or fields.flag(entry, "is_msg_unfurl"))


def _forwarded(entry: Payload, reader: LayoutReader) -> str:
    """Return a forwarded message as a quotation, with its author and link."""
    author = fields.name(entry, "author_name") or fields.name(entry, "author_id")
    written = fields.text(entry, "text")
    originals = fields.items(entry, "message_blocks")
    blocks = [block for one in originals for block in _entries(one, "message", "blocks")]
    blocks = _without_copies(blocks or _entries(entry, "blocks"), written)
    attachments = [fields.at(one, "message", "attachments") for one in originals]
    content = {key: value for key, value in entry.items() if not _FORWARD_FRAME.fullmatch(key)}
    layout = reader.read([*blocks, content, *attachments])
    text = _readable(written if written or layout else fields.text(entry, "fallback"))
    words = "\n".join(filter(None, (text, *_file_lines(entry))))
    added = "\n".join(filter(None, (beyond(text, layout), reader.read([entry.get("footer")]))))
    return quoted(with_attached(words, added), author, fields.short(entry, "from_url"))


def _file_lines(message: Payload) -> Iterator[str]:
    every = _own_files(message)
    for file in every:
        link = f" {file['url']}" if "url" in file else ""
        yield f"[file] {file.get('name', 'unnamed')} ({file.get('type', 'unknown type')}){link}"
    total = fields.at(message, "files")
    if isinstance(total, list) and len(total) > len(every):
        yield f"[file] and {len(total) - len(every)} more"


def files(message: Payload) -> list[dict[str, Any]]:
    """Return the files of the message and of the messages that it forwards."""
    forwarded = filter(_is_forwarded, fields.items(message, "attachments"))
    return [file for each in (message, *forwarded) for file in _own_files(each)][:MAX_FILES]


def _own_files(message: Payload) -> list[dict[str, Any]]:
    """Return the name, type and link of each file, omitting what Slack did not send."""
    return [
        fields.stated(
            {
                "name": fields.short(entry, "name") or fields.short(entry, "title"),
                "type": fields.short(entry, "mimetype") or fields.short(entry, "filetype"),
                "url": fields.short(entry, "permalink") or fields.short(entry, "url_private"),
            }
        )
        for entry in fields.items(message, "files")[:MAX_FILES]
        if isinstance(entry, dict)
    ]
