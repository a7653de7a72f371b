"""Build a notification from a vendor's parsed fields, with the rules common to all vendors.

The sender is removed from the addressed names. The verdict is `wake` if a name remains, and
`follow` requires a conversation.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from msgspec import Struct, field

from crewlet.sources.notification import Notification, Skip, Verdict
from crewlet.sources.skip_reasons import PARSER_REFUSED

UNKNOWN: Final = "unknown"
"""The sender if the payload names none (a deleted account, a push by a merge queue)."""

MAX_DESCRIPTION: Final = 65_536
"""Characters. GitHub allows an issue as many."""

_KIND_OF: Final[Mapping[type, str]] = {
    list: "an array",
    str: "a text",
    int: "a number",
    float: "a number",
    bool: "true or false",
    type(None): "null",
}


class VendorReading(Struct, frozen=True, kw_only=True):
    """What a vendor's parser has extracted from one payload. `compose` makes a Notification of it.

    - `identity` names the conversation, such as `OWNER/REPO#7`. It is '' if the payload names none.
    - `sender` lists all names of the acting user, the display name first.
    - `addressed` are the users that the event is meant for. It may include the sender.
    - `notify_followers` says to wake the conversation's followers, even if it addresses no user.
    - `lookup` says that the event belongs to a conversation that the payload does not name.
    - `superseded` says that a later event of the conversation makes the `body` stale.
    - `occurrence` is the same in all deliveries of one event, so that duplicates can be dropped.
    - `happening` describes the event in one sentence. It stands in for an empty or stale `body`.
    - `previous_identity` is the conversation's `identity` before it was renamed.
    - `involved`, `aliases` and `description` are as in Notification.

    `compose` puts the source, such as `github:`, before both identities and the `occurrence`.
    """

    event_type: str
    identity: str = ""
    sender: tuple[str, ...] = ()
    addressed: tuple[str, ...] = ()
    notify_followers: bool = False
    lookup: bool = False
    superseded: bool = False
    occurrence: str = ""
    subject: str = ""
    body: str = ""
    happening: str = ""
    metadata: Mapping[str, Any] = field(default_factory=dict)
    involved: tuple[str, ...] = ()
    aliases: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    previous_identity: str = ""
    description: str = ""


def compose(source: str, reading: VendorReading) -> Notification:
    """Build the notification for the extracted fields."""
    sender_names = {name.casefold() for name in reading.sender}
    others = tuple(
        name for name in each_once(reading.addressed) if name.casefold() not in sender_names
    )
    key = f"{source}:{reading.identity}" if reading.identity else ""
    verdict = _verdict(reading, others, key)
    aliases = {reading.sender[0]: reading.sender[1:]} if len(reading.sender) > 1 else {}
    return Notification(
        source=source,
        event_type=reading.event_type,
        verdict=verdict,
        partition_key=key,
        conversation_identity=key,
        sender=next(iter(reading.sender), UNKNOWN),
        addressed=others,
        subject=reading.subject,
        body=reading.body or reading.happening,
        lead=reading.happening if reading.superseded else "",
        occurrence=f"{source}:{reading.occurrence}" if reading.occurrence else "",
        metadata=reading.metadata,
        involved=each_once(reading.involved),
        sender_follows=verdict != "nothing",
        aliases={**aliases, **reading.aliases},
        previous_identity=f"{source}:{reading.previous_identity}"
        if reading.previous_identity
        else "",
        description=bounded(reading.description),
    )


def bounded(description: str, limit: int = MAX_DESCRIPTION) -> str:
    """Cut a text after `limit` characters, so that its event fits a message, and say so."""
    if (more := len(description) - limit) > 0:
        return f"{description[:limit]} [{more} more characters]"
    return description


def each_once(names: Iterable[str]) -> tuple[str, ...]:
    """Return the distinct, non-empty names in order, ignoring case."""
    by_folded: dict[str, str] = {}
    for name in names:
        if name:
            by_folded.setdefault(name.casefold(), name)
    return tuple(by_folded.values())


def kind_of(payload: object) -> str:
    """Describe the type of a payload that is not a non-empty object, for error texts."""
    return "an empty object" if payload == {} else _KIND_OF.get(type(payload), "something else")


def refused(source: str, event_type: str, detail: str) -> Skip:
    """Return the skip for a payload that decodes but is not a valid delivery."""
    return Skip(source=source, event_type=event_type, reason=PARSER_REFUSED, detail=detail)


def _verdict(reading: VendorReading, others: tuple[str, ...], key: str) -> Verdict:
    """Return what the router should do with the event.

    `others` are the addressed names without the sender, and `key` is the conversation or ''.
    """
    if reading.lookup and not key:
        return "lookup"
    if others:
        return "wake"
    return "follow" if key and reading.notify_followers else "nothing"
