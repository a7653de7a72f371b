"""Extract the location, sender and addressed users from events of Slack's Events API.

Only messages from people wake seats. Posts of bots, including our own agents, do not, or two agents
would answer each other forever. Joins, topics, deletions and link previews add no text.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

from msgspec import Struct, structs

from crewlet.sources import fields
from crewlet.sources.body import header
from crewlet.sources.chat import ChatAddress, distinct, moment
from crewlet.sources.fields import Payload
from crewlet.sources.slack_text import (
    body,
    by_bot,
    called,
    calls_everybody,
    files,
    groups,
    hidden_links,
)

USER_TEXT_SUBTYPES: Final = frozenset({"", "file_share", "thread_broadcast", "me_message"})
"""Message subtypes that contain a user's text. All other subtypes are notices."""

MESSAGE_EVENTS: Final = frozenset({"message", "app_mention"})
UNKNOWN: Final = "unknown"

CHANNEL_KIND: Final = ":channel-kind"
THREAD: Final = ":thread"
ANSWER: Final = ":answer"
CONTEXT: Final = (CHANNEL_KIND, THREAD, ANSWER)
"""Pseudo-headers that the node adds: the `channel_type` of an event without one, the thread of a
reaction's message, and whether a reaction is a person's answer to an agent."""

_BOT_SUBTYPE: Final = "bot_message"
_ONE_TO_ONE_TYPES: Final = frozenset({"im", "app_home"})
_GROUP_MESSAGE_TYPE: Final = "mpim"
_ID: Final = re.compile(r"[A-Za-z0-9_-]{1,64}")
_STAMP: Final = re.compile(r"[0-9]{1,20}(\.[0-9]{1,12})?")


class SlackReading(Struct, frozen=True, kw_only=True):
    """What was read from one Slack event.

    - `address` has the event's channel, thread and message.
    - `from_human` is true for a person's message or edit.
    - `content` is the event's message, and `facts` is its metadata.
    - `occurrence` identifies the event, so that duplicates are dropped. It is equal for all apps
      that receive the event, and for the `message` and the `app_mention` of one post.
    - `involved` has the author of the thread.
    - `sender_follows` says that the sender becomes a follower of the conversation.
    """

    address: ChatAddress
    sender: str
    addressed: tuple[str, ...] = ()
    from_human: bool = False
    content: Payload
    facts: Mapping[str, Any]
    occurrence: str = ""
    involved: tuple[str, ...] = ()
    sender_follows: bool = False


def read(
    event: Payload, envelope: Payload, headers: Mapping[str, str] | None = None
) -> SlackReading:
    """Read the event inside an `event_callback`. `headers` may have the node's CONTEXT."""
    headers = headers or {}
    if channel_kind := header(headers, CHANNEL_KIND):
        event = {"channel_type": channel_kind, **event}
    kind = fields.text(event, "type")
    subtype = fields.text(event, "subtype")
    if kind in MESSAGE_EVENTS and subtype == "message_changed":
        reading = _edited(event)
    elif kind in MESSAGE_EVENTS and subtype == "message_deleted":
        reading = _deleted(event)
    elif kind in MESSAGE_EVENTS:
        return _message(event, envelope, subtype)
    elif kind == "reaction_added" and header(headers, ANSWER):
        reading = _reaction_as_reply(event, header(headers, THREAD))
    else:
        reading = _other(event)
    # A new message has its id as `occurrence`. For any other event, one is made from its fields.
    at = stamp(event, "event_ts")
    address = reading.address
    parts = (address.channel, address.message, kind, subtype, reading.sender, at)
    return structs.replace(reading, occurrence=":".join(parts) if at else "")


def identifier(payload: object, *path: str) -> str:
    """Return the valid Slack id at `path`, or ''."""
    value = fields.text(payload, *path)
    return value if _ID.fullmatch(value) else ""


def stamp(payload: object, *path: str) -> str:
    """Return the valid `ts` value at `path`, or ''. Slack uses it as the message id."""
    value = fields.text(payload, *path)
    return value if _STAMP.fullmatch(value) else ""


def is_direct(event: Payload, channel: str) -> bool:
    """Detect a direct or group message by its channel type, else by the channel id."""
    kind = fields.text(event, "channel_type")
    return kind == _GROUP_MESSAGE_TYPE or _is_one_to_one(kind, channel)


def _is_one_to_one(kind: str, channel: str) -> bool:
    return kind in _ONE_TO_ONE_TYPES or (not kind and channel.startswith("D"))


def _message(event: Payload, envelope: Payload, subtype: str) -> SlackReading:
    """Read a new message. It addresses those it mentions, and a direct message's recipient."""
    text = fields.text(event, "text")
    sender = _sender(event)
    channel = identifier(event, "channel")
    # `called` yields the ids of the users and groups that the text mentions.
    names = list(called(text)) if subtype in USER_TEXT_SUBTYPES or subtype == _BOT_SUBTYPE else []
    if subtype in USER_TEXT_SUBTYPES and _is_one_to_one(
        fields.text(event, "channel_type"), channel
    ):
        names += _receiver(envelope, sender)
    facts = _facts(event, event)
    return SlackReading(
        address=_address(event, event),
        sender=sender,
        addressed=distinct(names, sender),
        from_human=subtype in USER_TEXT_SUBTYPES and not by_bot(event),
        content=event,
        facts=facts,
        occurrence=facts.get("message_id", ""),
        involved=_thread_author(event),
        sender_follows=subtype in USER_TEXT_SUBTYPES or subtype == _BOT_SUBTYPE,
    )


def _edited(event: Payload) -> SlackReading:
    """Read an edit. It counts only if the text changed, because a link preview is an edit too."""
    after = fields.obj(event, "message")
    before = fields.obj(event, "previous_message")
    sender = _sender(after)
    old = fields.at(before, "text")
    new = fields.text(after, "text")
    is_message = fields.text(after, "subtype") in USER_TEXT_SUBTYPES and not by_bot(after)
    from_human = is_message and isinstance(old, str) and old != new and bool(new.strip())
    mentioned_before = set(called(old)) if isinstance(old, str) else set()
    added = (name for name in called(new) if name not in mentioned_before) if from_human else ()
    return SlackReading(
        address=_address(event, after),
        sender=sender,
        addressed=distinct(added, sender),
        from_human=from_human,
        content=after,
        facts={**_facts(event, after), "edited": True},
        involved=_thread_author(after),
    )


def _thread_author(message: Payload) -> tuple[str, ...]:
    """Return who wrote the thread's first message. A reply sent to the channel has it in `root`."""
    author = identifier(message, "parent_user_id") or identifier(message, "root", "user")
    return (author,) if author else ()


def _reaction_as_reply(event: Payload, thread: str) -> SlackReading:
    """Read a reaction to an agent's message like a reply to it."""
    reading = _other(event)
    author = identifier(event, "item_user")
    emoji = fields.name(event, "reaction")
    message = reading.address.message
    return structs.replace(
        reading,
        address=structs.replace(reading.address, thread=thread),
        addressed=distinct(filter(None, [author]), reading.sender),
        from_human=True,
        content={"text": f"reacted with :{emoji}: to message {message} of <@{author}>"},
        facts=fields.stated({**reading.facts, "thread_ts": thread}),
    )


def _deleted(event: Payload) -> SlackReading:
    gone = fields.obj(event, "previous_message")
    address = _address(event, {**gone, "ts": stamp(event, "deleted_ts") or stamp(gone, "ts")})
    return SlackReading(
        address=address, sender=_sender(gone), content={}, facts=_facts(event, gone)
    )


def _other(event: Payload) -> SlackReading:
    """Read an event without text: a reaction, an opened thread, a file or a membership change."""
    item = fields.obj(event, "item")
    opened = fields.obj(event, "assistant_thread")
    channel = fields.first(
        (
            identifier(item, "channel"),
            identifier(opened, "channel_id"),
            identifier(event, "channel"),
            identifier(event, "channel", "id"),
        )
    )
    address = ChatAddress(
        channel=channel,
        message=stamp(item, "ts"),
        thread=stamp(opened, "thread_ts"),
        direct=is_direct(event, channel),
    )
    sender = _sender(event)
    if sender == UNKNOWN:
        sender = identifier(opened, "user_id") or UNKNOWN
    return SlackReading(address=address, sender=sender, content={}, facts=_facts(event, item))


def _address(event: Payload, message: Payload) -> ChatAddress:
    channel = identifier(event, "channel")
    return ChatAddress(
        channel=channel,
        message=stamp(message, "ts"),
        thread=stamp(message, "thread_ts"),
        direct=is_direct(event, channel),
    )


def _sender(message: Payload) -> str:
    return fields.first(
        (
            identifier(message, "user"),
            identifier(message, "user", "id"),
            identifier(message, "bot_id"),
            UNKNOWN,
        )
    )


def _receiver(envelope: Payload, sender: str) -> list[str]:
    """Return the recipient of a direct message among the accounts that the event is for.

    With user tokens, the sender can be one of them. A bot comes before a person.
    """
    accounts = fields.items(envelope, "authorizations")
    bots = [entry for entry in accounts if fields.flag(entry, "is_bot")]
    named = [identifier(entry, "user_id") for entry in (*bots, *accounts)]
    users = fields.items(envelope, "authed_users")
    named += [user for user in users if isinstance(user, str) and _ID.fullmatch(user)]
    return [user_id for user_id in named if user_id and user_id != sender][:1]


def _facts(event: Payload, message: Payload) -> dict[str, Any]:
    """Return the metadata that routes filter on and handlers read."""
    channel = identifier(event, "channel")
    ts = stamp(message, "ts")
    return fields.stated(
        {
            "event": fields.short(event, "type"),
            "subtype": fields.short(event, "subtype"),
            "channel": channel or identifier(event, "item", "channel"),
            "channel_kind": fields.short(event, "channel_type"),
            "ts": ts,
            "thread_ts": stamp(message, "thread_ts"),
            "message_id": f"{channel}:{ts}" if channel and ts else "",
            "timestamp": moment(ts) or moment(stamp(event, "event_ts")),
            "team": identifier(event, "team"),
            "bot": True if by_bot(message) else None,
            "everybody": True if calls_everybody(fields.text(message, "text")) else None,
            "groups": groups(fields.text(message, "text")),
            "files": files(message),
            "links": hidden_links(message),
            "reaction": fields.name(event, "reaction"),
            "item_user": identifier(event, "item_user"),
        }
    )


def said_in(reading: SlackReading) -> tuple[str, str]:
    """Return the subject and body. An event without text is described by its type."""
    address = reading.address
    event = str(reading.facts.get("subtype") or reading.facts.get("event", ""))
    happened = event.replace("_", " ")
    otherwise = f"{happened} in {address.channel}" if address.channel else happened
    if not reading.content:
        return otherwise, otherwise
    return subject(reading), body(reading.content, otherwise)


def subject(reading: SlackReading) -> str:
    """Return the message's location as its subject, because chat threads have no titles."""
    kind = "direct message" if reading.address.direct else "message"
    return f"{kind} in {reading.address.channel}" if reading.address.channel else kind
