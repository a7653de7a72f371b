"""Parse Slack's forms: slash commands, buttons, menus and submitted dialogs."""

from typing import Any, Final

from crewlet.sources import fields
from crewlet.sources.chat import ChatAddress, distinct, moment
from crewlet.sources.fields import Payload
from crewlet.sources.slack.events import UNKNOWN, SlackReading, identifier, is_direct, stamp
from crewlet.sources.slack_text import called, plain

SLASH_COMMAND: Final = "slash_command"
SSL_CHECK: Final = "ssl_check"


def form_type(payload: Payload) -> str:
    """Return the type of a form without JSON: `slash_command`, `ssl_check` or ''."""
    if fields.text(payload, "command").startswith("/"):
        return SLASH_COMMAND
    return SSL_CHECK if fields.text(payload, "ssl_check") else ""


def command(payload: Payload) -> SlackReading:
    """Read a slash command.

    It has no message to start a thread, so it has a conversation only in a direct channel.
    """
    channel = identifier(payload, "channel_id")
    sender = identifier(payload, "user_id") or UNKNOWN
    facts = {
        "event": SLASH_COMMAND,
        "command": fields.short(payload, "command"),
        "channel": channel,
        "channel_name": fields.short(payload, "channel_name"),
        "sender_name": fields.name(payload, "user_name"),
        "team": identifier(payload, "team_id"),
    }
    return SlackReading(
        address=ChatAddress(channel=channel, direct=_direct(channel, payload, "channel_name")),
        sender=sender,
        addressed=distinct(called(fields.text(payload, "text")), sender),
        content=payload,
        facts=fields.stated(facts),
    )


def _direct(channel: str, payload: Payload, *name: str) -> bool:
    """Detect a direct channel by its id, or by its name at the path `name`.

    Forms do not include the channel type. The name of a group message starts with `mpdm-`.
    """
    return is_direct({}, channel) or fields.text(payload, *name).startswith("mpdm-")


def command_text(payload: Payload) -> str:
    """Return the command as it was typed."""
    words = (fields.text(payload, "command"), plain(fields.text(payload, "text")))
    return " ".join(word for word in words if word.strip())


def action(payload: Payload) -> SlackReading:
    """Read a button, menu, shortcut or dialog. It belongs to the conversation of its message."""
    channel = fields.first(
        (identifier(payload, "channel", "id"), identifier(payload, "container", "channel_id"))
    )
    message = fields.obj(payload, "message")
    ts = stamp(message, "ts") or stamp(payload, "container", "message_ts")
    address = ChatAddress(
        channel=channel,
        message=ts,
        thread=stamp(message, "thread_ts") or stamp(payload, "container", "thread_ts"),
        direct=_direct(channel, payload, "channel", "name"),
    )
    facts = {
        "event": fields.short(payload, "type"),
        "channel": channel,
        "channel_name": fields.short(payload, "channel", "name"),
        "ts": ts,
        "thread_ts": address.thread,
        "timestamp": moment(stamp(payload, "action_ts")),
        "sender_name": fields.name(payload, "user", "username")
        or fields.name(payload, "user", "name"),
        "team": identifier(payload, "team", "id"),
        "callback": fields.first(
            (
                fields.short(payload, "callback_id"),
                fields.short(payload, "view", "callback_id"),
            )
        ),
        "actions": [
            entry for entry in map(_action_entry, fields.items(payload, "actions")) if entry
        ],
    }
    return SlackReading(
        address=address,
        sender=identifier(payload, "user", "id") or UNKNOWN,
        from_human=True,
        content=payload,
        facts=fields.stated(facts),
    )


def action_text(payload: Payload) -> str:
    """Return the interaction type, then one line per action with its value."""
    kind = fields.short(payload, "type").replace("_", " ")
    entries = [entry for entry in map(_action_entry, fields.items(payload, "actions")) if entry]
    lines = (": ".join(entry.values()) for entry in entries)
    return "\n".join([kind, *(f"- {line}" for line in lines)])


def _action_entry(entry: object) -> dict[str, Any]:
    """Return the name of one action and the chosen value."""
    name = fields.short(entry, "action_id") or fields.short(entry, "name")
    value = fields.first(
        (
            fields.short(entry, "value"),
            fields.short(entry, "selected_option", "value"),
            fields.short(entry, "selected_user"),
            fields.short(entry, "selected_channel"),
            fields.short(entry, "selected_date"),
        )
    )
    return fields.stated({"action": name, "value": value}) if name else {}
