"""Parse Slack's markup: mentions, readable text and attached files."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

from crewlet.sources import fields
from crewlet.sources.chat import distinct, prose, quoted
from crewlet.sources.fields import Payload

_ANGLE: Final = re.compile(r"<([^<>|]{1,2000})(?:\|([^<>]{0,2000}))?>")
_USER: Final = re.compile(r"@([A-Z0-9_]{1,32})")
_TEAM: Final = re.compile(r"!subteam\^([A-Z0-9_]{1,32})")
_EVERYBODY: Final = frozenset({"!here", "!channel", "!everyone"})
_ESCAPES: Final = (("&lt;", "<"), ("&gt;", ">"), ("&amp;", "&"))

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
    shown = _ANGLE.sub(_labelled, text)
    for escape, character in _ESCAPES:
        shown = shown.replace(escape, character)
    return shown


def _labelled(match: re.Match[str]) -> str:
    target = match[1]
    label = match[2] or ""
    if user := _USER.fullmatch(target):
        return f"<@{user[1]}>"
    if target.startswith("#"):
        return f"#{label or target[1:]}"
    if target.startswith("!"):
        return label or "@" + target[1:].partition("^")[0]
    return f"{label} ({target})" if label and not target.endswith(label) else label or target


def body(message: Payload, otherwise: str) -> str:
    """Return the text, each file's name, type and link, and forwarded messages, or `otherwise`."""
    attachments = fields.items(message, "attachments")
    text = plain(fields.text(message, "text"))
    if not text.strip():
        attached = (_attached(entry) for entry in attachments if not _is_forwarded(entry))
        text = "\n".join(filter(None, attached))
    forwarded = (_forwarded(entry) for entry in attachments if _is_forwarded(entry))
    parts = [part for part in (text, *_file_lines(message), *forwarded) if part.strip()]
    return "\n".join(parts) or otherwise


def _attached(entry: Payload) -> str:
    return plain(fields.text(entry, "text") or fields.text(entry, "fallback"))


def _is_forwarded(entry: object) -> bool:
    """Detect a forwarded or linked Slack message. Previews of web pages have neither flag."""
    return bool(fields.flag(entry, "is_share") or fields.flag(entry, "is_msg_unfurl"))


def _forwarded(entry: Payload) -> str:
    author = fields.name(entry, "author_name") or fields.name(entry, "author_id")
    text = "\n".join(filter(None, (_attached(entry), *_file_lines(entry))))
    return quoted(text, author, fields.short(entry, "from_url"))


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
