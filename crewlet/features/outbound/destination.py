"""Decides where in a conversation a post goes. No I/O."""

from collections.abc import Sequence
from typing import Final
from urllib.parse import urlsplit

from msgspec import Struct

from crewlet.company.sections.answers import ACCOUNTS
from crewlet.events import types
from crewlet.sources.chats import CHATS
from crewlet.sources.native import TRACKER
from crewlet.turns.contract.turn import TurnEvent

_COMMANDS: Final = ("slash_command", "shortcut", "view_submission")
"""The events with which a person asks in a chat, without a message."""


class Destination(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Where a post goes: a conversation at a vendor, and perhaps a thread in it.

    - `item` is the conversation without the vendor, such as `OWNER/REPO#7`, or a chat's channel.
    - `thread` is the thread or comment that is answered.
    - `kind` is `pull` or `discussion` for those at GitHub, and otherwise empty.
    - `internal` marks a comment that only staff may read.
    - `site` is the host in the events' links. It is only compared with the configured server, and
      is never connected to.
    - `asker` is the account that has sent a chat command. It gets a direct message if the seat
      cannot post in the channel.
    """

    vendor: str
    item: str
    thread: str = ""
    kind: str = ""
    internal: bool = False
    site: str = ""
    asker: str = ""


def notifications(events: Sequence[TurnEvent]) -> list[TurnEvent]:
    return [event for event in events if event.type == types.EXTERNAL_NOTIFICATION]


def posts_in(events: Sequence[TurnEvent]) -> list[str]:
    """The ids of the posts of a chat that these events deliver."""
    posts = [event for event in events if not event.metadata.get("reaction")]
    ids = (_last_metadata([post], "ts") or _last_metadata([post], "post_id") for post in posts)
    return list(filter(None, ids))


def destination_of(conversation: str, events: Sequence[TurnEvent] = ()) -> Destination | None:
    """Return where the answer to these events goes, or None if nothing can be posted there.

    `conversation` is a key such as `github:OWNER/REPO#7`. The events say which thread in it is
    answered. If they are in several threads, the answer goes to the conversation itself.
    """
    vendor, _, item = conversation.partition(":")
    events = notifications(events)
    asker = _asker(events)
    if (vendor not in ACCOUNTS and vendor != TRACKER) or not item:
        if not asker:
            return None
        return Destination(
            vendor=events[-1].source, item=_last_metadata(events, "channel"), asker=asker
        )
    if vendor in CHATS:  # only the partition names the thread of a direct channel
        partition = _last_metadata(events, "partition_key").partition(":")[2]
        channel, _, thread = (partition or item).partition(":")
        return Destination(vendor=vendor, item=channel, thread=thread, asker=asker)
    addressed = [event for event in events if event.addressed] or events
    if vendor == "jira":
        internal = any(event.metadata.get("public") is False for event in events)
        return Destination(
            vendor=vendor,
            item=item,
            thread=_last_metadata(addressed, "comment_id"),
            internal=internal,
        )
    threads = {_thread(event) for event in addressed} - {""}
    return Destination(
        vendor=vendor,
        item=item,
        thread=threads.pop() if len(threads) == 1 else "",
        kind=next(filter(None, map(_kind, events)), ""),
        internal=any(map(_is_internal_note, events)),
        site=_host(_last_metadata(events, "url")),
    )


def _asker(events: Sequence[TurnEvent]) -> str:
    """Return the sender, if all events are commands of one account."""
    senders = {event.sender for event in events}
    are_commands = all(one.source in CHATS and one.event_type in _COMMANDS for one in events)
    return senders.pop() if are_commands and len(senders) == 1 else ""


def _thread(event: TurnEvent) -> str:
    """Return the id of the review thread or discussion that the event's comment is in, or ''."""
    if event.metadata.get("event") in ("pull_request_review_comment", "discussion_comment"):
        return _last_metadata([event], "in_reply_to") or _last_metadata([event], "comment_id")
    return _last_metadata([event], "discussion")


def _kind(event: TurnEvent) -> str:
    if event.metadata.get("event") in ("discussion", "discussion_comment"):
        return "discussion"
    return "pull" if event.metadata.get("is_pull_request") is True else ""


def _is_internal_note(event: TurnEvent) -> bool:
    return event.metadata.get("event") == "note" and event.metadata.get("confidential") is True


def _last_metadata(events: Sequence[TurnEvent], key: str) -> str:
    """Return the metadata `key` of the last event that has it, as text, or ''."""
    values = (event.metadata.get(key) for event in reversed(events))
    return next((str(value) for value in values if value and isinstance(value, str | int)), "")


def _host(url: str) -> str:
    try:
        return urlsplit(url).hostname or ""
    except ValueError:
        return ""
