"""Extract the location, sender and addressed users from Mattermost posts.

A post arrives as a JSON string in a websocket frame, or as the fields of an outgoing webhook or
slash command. The latter two do not include the channel type.

The websocket client adds what it asked the server's API to a frame, under the key CONTEXT:
`user_ids` by mentioned name, the `root_author` of a reply, and the `post` that a reaction answers.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from msgspec import Struct

from crewlet.sources import fields
from crewlet.sources.body import Unreadable, decode
from crewlet.sources.chat import ChatAddress, distinct, moment, prose, quoted
from crewlet.sources.fields import Payload
from crewlet.sources.layout import LayoutReader, beyond, merged
from crewlet.sources.quoting import with_attached

UNKNOWN: Final = "unknown"
POSTED: Final = "posted"
REACTED: Final = "reaction_added"
CONTEXT: Final = "crewlet"
OUTGOING: Final = "outgoing_webhook"
COMMAND: Final = "slash_command"

_DIRECT: Final = frozenset({"D", "G", "im", "mpim"})
"""The channel types of direct messages, between two users or in a group."""
_PAIR: Final = frozenset({"D", "im"})
"""The channel types of direct messages between two users."""
_USER_POST_TYPES: Final = frozenset({"", "me", "slack_attachment"})
_BOTS: Final = ("from_bot", "from_webhook", "from_plugin")
_ID: Final = re.compile(r"[a-z0-9]{1,64}")
_NAME: Final = re.compile(r"(?<![A-Za-z0-9_@.-])_{0,3}@([A-Za-z0-9][A-Za-z0-9._-]{0,63})")
_EVERYBODY: Final = frozenset({"channel", "all", "here"})
_LISTED_FILES: Final = 20
_LAYOUTS: Final = ("mm_blocks", "blocks", "cards", "attachments", "app_bindings", "card")
"""The keys of a post's `props` that Mattermost shows."""

_PREVIEW: Final = ("site_name", "title", "description")


class PostReading(Struct, frozen=True, kw_only=True):
    """What was read from a Mattermost post, or from an event about a post.

    - `from_human` is true for a person's message, or their reaction to an agent's post.
    - `fault` says why the post could not be read, and is otherwise empty.
    - `facts` is the post's metadata, such as its channel's name.
    - `forwarded` has the quoted text of each post that this one forwards or links to.
    - `attached` is the text of the blocks and attachments of a person's post.
    - `occurrence` identifies the event, so that duplicates are dropped.
    - `involved` has the author of the thread's first post.
    - `sender_follows` says that the sender becomes a follower of the conversation.
    """

    address: ChatAddress
    sender: str
    addressed: tuple[str, ...] = ()
    from_human: bool = False
    fault: str = ""
    text: str = ""
    facts: Mapping[str, Any]
    forwarded: tuple[str, ...] = ()
    attached: str = ""
    occurrence: str = ""
    involved: tuple[str, ...] = ()
    sender_follows: bool = False


def of_frame(frame: Payload) -> PostReading:
    """Read a websocket frame and the post that it refers to."""
    data = fields.obj(frame, "data")
    post, fault = inner(data, "post")
    reaction, _ = inner(data, "reaction")
    channel = _first_id(
        fields.at(post, "channel_id"),
        fields.at(reaction, "channel_id"),
        fields.at(frame, "broadcast", "channel_id"),
    )
    kind = fields.short(data, "channel_type")
    event = fields.text(frame, "event")
    answered = fields.obj(frame, CONTEXT, "post")
    about_post = bool(post or reaction)
    address = ChatAddress(
        channel=channel if about_post else "",
        message=_first_id(fields.at(post, "id"), fields.at(reaction, "post_id")),
        thread=identifier(post or answered, "root_id"),
        direct=kind in _DIRECT,
    )
    sender = _first_id(
        fields.at(post, "user_id"), fields.at(reaction, "user_id"), fields.at(data, "user_id")
    )
    facts = _frame_facts(frame, data, post, reaction, address)
    if event == REACTED and reaction and answered:
        return _reaction_as_reply(
            address, sender or UNKNOWN, identifier(answered, "user_id"), facts
        )
    from_human = event == POSTED and is_from_human(post)
    root_author = identifier(fields.obj(frame, CONTEXT), "root_author")
    text = fields.text(post, "message")
    reader = LayoutReader()
    layout = _layout(post, reader)
    return PostReading(
        address=address,
        sender=sender or UNKNOWN,
        addressed=_addressed(frame, post, sender) if from_human else (),
        from_human=from_human,
        fault=fault if event == POSTED else "",
        text=merged(text, layout) if _by_bot(post) else text,
        facts=facts,
        forwarded=tuple(_forwarded(post, reader)),
        attached="" if _by_bot(post) else beyond(text, layout),
        occurrence=address.message if event == POSTED else "",
        involved=(root_author,) if root_author else (),
        sender_follows=event == POSTED and _is_message(post),
    )


def _reaction_as_reply(
    address: ChatAddress, sender: str, author: str, facts: Payload
) -> PostReading:
    """Read a reaction to an agent's post like a reply to it."""
    emoji = facts.get("reaction", "")
    return PostReading(
        address=address,
        sender=sender,
        addressed=distinct(filter(None, [author]), sender),
        from_human=True,
        text=f"reacted with :{emoji}: to post {address.message}",
        facts=facts,
        occurrence=f"{address.message}:{sender}:{emoji}:{facts.get('timestamp', '')}",
    )


def body_of(reading: PostReading) -> str:
    """Return the text, the files, forwarded posts, and what a person's post has attached."""
    files = _file_lines(reading.facts.get("files", []), len(reading.facts.get("file_ids", [])))
    parts = [part for part in (reading.text, *files, *reading.forwarded) if part.strip()]
    return with_attached("\n".join(parts), reading.attached)


def _file_lines(named: list[dict[str, Any]], count: int) -> list[str]:
    if count and not named:
        return [f"[{count} file{'s' if count > 1 else ''}]"]
    return [
        f"[file] {file.get('name', 'unnamed')} ({file.get('type', 'unknown type')})"
        for file in named
    ]


def of_post(post: Payload) -> PostReading:
    """Read a post that the server's API has returned."""
    return of_frame({"event": POSTED, "data": {"post": post}})


def _layout(post: Payload, reader: LayoutReader, *more: str) -> str:
    """Return the text of a post's blocks, attachments and link previews, and then `more`."""
    previews = (fields.text(page, key) for page in _embedded(post, "opengraph") for key in _PREVIEW)
    return reader.read([*(fields.at(post, "props", key) for key in _LAYOUTS), *previews, *more])


def _embedded(post: Payload, kind: str) -> list[Payload]:
    embeds = fields.items(post, "metadata", "embeds")
    return [fields.obj(embed, "data") for embed in embeds if fields.text(embed, "type") == kind]


def _forwarded(post: Payload, reader: LayoutReader) -> Iterator[str]:
    """Yield the posts that this one forwards or links to. The server embeds them."""
    for embed in _embedded(post, "permalink"):
        original = fields.obj(embed, "post")
        text = fields.text(original, "message")
        files = _file_lines(_files(original), len(fields.items(original, "file_ids")))
        if shown := with_attached(text, beyond(text, _layout(original, reader, *files))):
            yield quoted(shown, identifier(original, "user_id"))


def of_hook(payload: Payload) -> PostReading:
    """Read an outgoing webhook or slash command. It addresses no user, so it needs a route."""
    sender = identifier(payload, "user_id") or UNKNOWN
    post_id = identifier(payload, "post_id")
    event = COMMAND if is_command(payload) else OUTGOING
    file_ids = [part for part in fields.short(payload, "file_ids").split(",") if part.strip()]
    channel = identifier(payload, "channel_id")
    text = fields.text(payload, "text")
    command = fields.short(payload, "command")
    root_id = identifier(payload, "root_id")
    direct = bool(root_id and _pair(fields.text(payload, "channel_name")))
    facts = {
        "event": event,
        "channel": channel,
        "channel_name": fields.short(payload, "channel_name"),
        "team": fields.short(payload, "team_domain"),
        "sender_name": fields.name(payload, "user_name"),
        "post_id": post_id,
        "root_id": root_id,
        "message_id": post_id,
        "trigger_word": fields.short(payload, "trigger_word"),
        "command": command,
        "timestamp": _time(fields.at(payload, "timestamp")),
        "file_ids": file_ids[:_LISTED_FILES],
    }
    return PostReading(
        address=ChatAddress(channel=channel, message=post_id, thread=root_id, direct=direct),
        sender=sender,
        from_human=True,
        text=f"{command} {text}".strip() if command else text,
        facts=fields.stated(facts),
        occurrence=post_id,
        sender_follows=bool(post_id),
    )


def is_command(payload: Payload) -> bool:
    return fields.text(payload, "command").startswith("/")


def inner(data: Payload, key: str) -> tuple[Payload, str]:
    """Return the object encoded as a JSON string under `key`, and an error text or ''."""
    encoded = fields.at(data, key)
    if isinstance(encoded, dict):
        return encoded, ""
    if not isinstance(encoded, str):
        return {}, f"the frame has no {key}"
    try:
        value = decode({}, encoded.encode("utf-8", "replace"))
    except Unreadable:
        return {}, f"the {key} inside the frame is not readable JSON"
    return (value, "") if isinstance(value, dict) else ({}, f"the {key} is not an object")


def identifier(payload: object, key: str) -> str:
    """Return the valid id under `key`, or ''."""
    return _first_id(fields.at(payload, key))


def _first_id(*values: object) -> str:
    return next((value for value in values if isinstance(value, str) and _ID.fullmatch(value)), "")


def is_from_human(post: Payload) -> bool:
    """Return whether a person wrote the post: not a system message, deleted or from a bot.

    Bots include our own agents, which would otherwise answer each other forever.
    """
    return _is_message(post) and not _by_bot(post)


def _is_message(post: Payload) -> bool:
    is_text = fields.text(post, "type") in _USER_POST_TYPES
    return bool(post) and is_text and not fields.at(post, "delete_at")


def _by_bot(post: Payload) -> bool:
    return any(fields.at(post, "props", key) in (True, "true") for key in _BOTS)


def _addressed(frame: Payload, post: Payload, sender: str) -> tuple[str, ...]:
    """Return the mentioned users, by id where known and else as `@name`, and a direct recipient.

    Current servers list at most the connection's own user in `mentions`. A longer list comes from
    an older server and is complete.
    """
    data = fields.obj(frame, "data")
    ids = fields.obj(frame, CONTEXT, "user_ids")
    names = _server_mentions(data) or []
    if len(names) < 2:
        written = mentioned(fields.text(post, "message"))
        names += [identifier(ids, name.lower()) or f"@{name}" for name in written]
    if fields.text(data, "channel_type") in _PAIR:
        names += _pair(fields.text(data, "channel_name"))
    sender_name = fields.name(data, "sender_name")
    return distinct(names, sender, sender_name, f"@{sender_name}")


def _server_mentions(data: Payload) -> list[str] | None:
    """Return the user ids in the JSON string `mentions`, or None if the server sent none."""
    encoded = fields.at(data, "mentions")
    if not isinstance(encoded, str):
        return None
    try:
        value = decode({}, encoded.encode("utf-8", "replace"))
    except Unreadable:
        return None
    every = value[: fields.MAX_ITEMS] if isinstance(value, list) else []
    return [entry for entry in every if isinstance(entry, str) and _ID.fullmatch(entry)]


def mentioned(text: str) -> tuple[str, ...]:
    """Return the user and group names after `@` outside code."""
    names = (match[1].rstrip("._-") for match in _NAME.finditer(prose(text)))
    return distinct(names, *_EVERYBODY)


def _pair(channel_name: str) -> list[str]:
    """Return both user ids in the name of a direct channel, `A__B`."""
    sides = channel_name.split("__")
    return sides if len(sides) == 2 and all(map(_ID.fullmatch, sides)) else []


def _frame_facts(
    frame: Payload, data: Payload, post: Payload, reaction: Payload, address: ChatAddress
) -> dict[str, Any]:
    text = fields.text(post, "message")
    everybody = {match[1].casefold() for match in _NAME.finditer(prose(text))} & _EVERYBODY
    return fields.stated(
        {
            "event": fields.short(frame, "event"),
            "channel": address.channel,
            "channel_kind": fields.short(data, "channel_type"),
            "channel_name": fields.short(data, "channel_name"),
            "channel_display_name": fields.short(data, "channel_display_name"),
            "team": identifier(data, "team_id"),
            "sender_name": fields.name(data, "sender_name"),
            "post_id": address.message,
            "root_id": address.thread,
            "message_id": address.message,
            "post_type": fields.short(post, "type"),
            "timestamp": _time(fields.at(post or reaction, "create_at")),
            "bot": True if _by_bot(post) else None,
            "everybody": True if everybody else None,
            "file_ids": [name for name in fields.items(post, "file_ids") if isinstance(name, str)][
                :_LISTED_FILES
            ],
            "files": _files(post),
            "reaction": fields.name(reaction, "emoji_name"),
        }
    )


def _files(post: Payload) -> list[dict[str, Any]]:
    files = (
        fields.stated(
            {"name": fields.short(entry, "name"), "type": fields.short(entry, "mime_type")}
        )
        for entry in fields.items(post, "metadata", "files")[:_LISTED_FILES]
    )
    return [file for file in files if file]


def _time(value: object) -> str:
    """Convert milliseconds, or the seconds that older servers send, to RFC 3339."""
    if isinstance(value, str) and value.isascii() and value.isdigit() and len(value) < 20:
        value = int(value)
    if isinstance(value, bool) or not isinstance(value, int) or not 0 < value < 10**14:
        return ""
    return moment(f"{value / 1000 if value >= 10**11 else value:.3f}")
